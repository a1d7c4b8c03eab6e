/*
 * Builds names, records and messages with ldns; see dns_records.h.
 */
#include "node/control/dns/dns_records.h"

#include "node/base/ascii.h"
#include "node/base/byte_order.h"
#include "node/base/check.h"
#include "node/base/cidr.h"

#include <string.h>

ldns_rdf *dns_name_new(const char *name)
{
    ldns_rdf *field = ldns_dname_new_frm_str(name);
    ASSERT(field != NULL);
    return field;
}

const char *dns_name_text(const ldns_rdf *name, char out[DNS_NAME_SIZE])
{
    const uint8_t *bytes = ldns_rdf_data(name);
    size_t size = MIN(ldns_rdf_size(name), (size_t)DNS_NAME_SIZE);
    size_t len = 0;
    for (size_t at = 1, next_label = bytes[0] + 1U; at + 1 < size; at++) {
        if (at == next_label) {
            next_label += bytes[at] + 1U;
            out[len++] = '.';
        } else if (bytes[at] == '.' || bytes[at] <= ' ' || bytes[at] > '~') {
            out[len++] = '?';
        } else {
            out[len++] = (char)bytes[at];
        }
    }
    out[len] = '\0';
    return ascii_lower(out, len);
}

ldns_rdf *dns_field_new(ldns_rdf_type type, const void *bytes, size_t len)
{
    ldns_rdf *field = ldns_rdf_new_frm_data(type, len, bytes);
    ASSERT(field != NULL);
    return field;
}

ldns_rdf *dns_text_new(const char *text)
{
    uint8_t bytes[1 + UINT8_MAX];
    bytes[0] = (uint8_t)strnlen(text, UINT8_MAX);
    memcpy(bytes + 1, text, bytes[0]);
    return dns_field_new(LDNS_RDF_TYPE_STR, bytes, bytes[0] + 1U);
}

ldns_rdf *dns_address_new(const struct addr *address)
{
    const struct cidr ip = cidr_of_addr(address);
    return dns_field_new(ip.len == 4 ? LDNS_RDF_TYPE_A : LDNS_RDF_TYPE_AAAA, ip.addr, ip.len);
}

ldns_rr *dns_record_new(ldns_rdf *owner, int type, uint32_t ttl_s, ldns_rdf *field)
{
    ldns_rr *record = ldns_rr_new();
    ASSERT(record != NULL && owner != NULL);
    ldns_rr_set_owner(record, owner);
    ldns_rr_set_type(record, (ldns_rr_type)type);
    ldns_rr_set_class(record, LDNS_RR_CLASS_IN);
    ldns_rr_set_ttl(record, ttl_s);
    if (field != NULL) {
        dns_record_add(record, field);
    }
    return record;
}

void dns_record_add(ldns_rr *record, ldns_rdf *field)
{
    bool is_added = ldns_rr_push_rdf(record, field);
    ASSERT(is_added);
}

void dns_record_add_number(ldns_rr *record, ldns_rdf_type type, uint64_t value, size_t len)
{
    uint8_t bytes[sizeof(value)];
    put_be(bytes, value, len);
    dns_record_add(record, dns_field_new(type, bytes, len));
}

void dns_packet_add(ldns_pkt *packet, ldns_pkt_section section, ldns_rr *record)
{
    bool is_added = ldns_pkt_push_rr(packet, section, record);
    ASSERT(is_added);
}

/* The time that ldns needs to compress a name grows with the cube of its labels: 127 take 14 ms. */
static bool is_cheap_to_compress(const ldns_pkt *packet)
{
    enum { LABELS_MAX = 12 };
    const ldns_rr *question = ldns_rr_list_rr(ldns_pkt_question(packet), 0);
    return question == NULL || ldns_dname_label_count(ldns_rr_owner(question)) <= LABELS_MAX;
}

bool dns_packet_encode(const ldns_pkt *packet, struct buf *out)
{
    ldns_buffer *wire = ldns_buffer_new(LDNS_MIN_BUFLEN);
    ASSERT(wire != NULL);
    ldns_status status = is_cheap_to_compress(packet)
                             ? ldns_pkt2buffer_wire(wire, packet)
                             : ldns_pkt2buffer_wire_compress(wire, packet, NULL);
    bool ok = status == LDNS_STATUS_OK && ldns_buffer_status_ok(wire) &&
              buf_put(out, ldns_buffer_begin(wire), ldns_buffer_position(wire)) == RC_OK;
    ldns_buffer_free(wire);
    return ok;
}
