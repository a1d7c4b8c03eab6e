/*
 * Builds and signs requests, and interprets the responses.
 *
 * ldns encodes and decodes the records. Its TSIG functions are not used: in 1.8 they lack SHA-224
 * and SHA-384, take the algorithm from the response, and leave the secret in freed memory.
 */
#include "node/control/dns/dns_client.h"

#include "node/base/byte_order.h"
#include "node/control/dns/dns_records.h"
#include "node/tls/crypto.h"
#include "proto/validate/acme_dns.h"

#include <inttypes.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <string.h>

enum {
    TIME_BYTES = 6,
    FUDGE_S = 300,
    /* ldns allocates the whole length of a record for each of its strings. */
    RECORD_DATA_MAX = 1024,
    /* A name and its wildcard are validated one after the other at the same record, so the CA must
     * not cache it. */
    TXT_TTL_S = 0,
};

enum tsig_field {
    TSIG_ALGORITHM,
    TSIG_TIME,
    TSIG_FUDGE,
    TSIG_MAC,
    TSIG_ORIGINAL_ID,
    TSIG_ERROR,
    TSIG_OTHER,
    TSIG_FIELDS,
};

/* ---- requests ---- */

static ldns_pkt *new_request(uint16_t id, const char *name, int type)
{
    ldns_pkt *packet = ldns_pkt_new();
    ASSERT(packet != NULL);
    ldns_pkt_set_id(packet, id);
    dns_packet_add(packet, LDNS_SECTION_QUESTION,
                   dns_record_new(dns_name_new(name), type, 0, NULL));
    return packet;
}

bool dns_wire_query(struct buf *out, uint16_t id, const char *name, int type, bool wants_recursion)
{
    if (!acme_dns_is_name(name)) {
        return false;
    }
    ldns_pkt *packet = new_request(id, name, type);
    ldns_pkt_set_rd(packet, wants_recursion);
    bool ok = dns_packet_encode(packet, out);
    ldns_pkt_free(packet);
    return ok;
}

bool dns_wire_update(struct buf *out, uint16_t id, const struct txt_update *update)
{
    size_t len = strlen(update->value);
    if (!acme_dns_is_name(update->zone) || !acme_dns_is_name(update->name) || len == 0 ||
        len > UINT8_MAX) {
        return false;
    }
    ldns_pkt *packet = new_request(id, update->zone, ns_t_soa);
    ldns_pkt_set_opcode(packet, LDNS_PACKET_UPDATE);
    ldns_rr *record = dns_record_new(dns_name_new(update->name), ns_t_txt,
                                     update->adds ? TXT_TTL_S : 0, dns_text_new(update->value));
    ldns_rr_set_class(record, update->adds ? LDNS_RR_CLASS_IN : LDNS_RR_CLASS_NONE);
    dns_packet_add(packet, LDNS_SECTION_AUTHORITY, record);
    bool ok = dns_packet_encode(packet, out);
    ldns_pkt_free(packet);
    return ok;
}

/* ---- TSIG ---- */

static const uint8_t *field_bytes(const ldns_rr *tsig, enum tsig_field field)
{
    return ldns_rdf_data(ldns_rr_rdf(tsig, field));
}

static void put_field(ldns_buffer *out, const ldns_rdf *field)
{
    (void)ldns_rdf2buffer_wire(out, field); /* the buffer keeps its status */
}

static void put_bytes(ldns_buffer *out, const void *bytes, size_t len)
{
    if (ldns_buffer_reserve(out, len)) {
        ldns_buffer_write(out, bytes, len);
    }
}

static ldns_rdf *mac_field_new(const struct tsig_mac *mac)
{
    uint8_t bytes[NS_INT16SZ + TSIG_MAC_MAX];
    put_be16(bytes, (uint16_t)mac->len);
    memcpy(bytes + NS_INT16SZ, mac->bytes, mac->len);
    return dns_field_new(LDNS_RDF_TYPE_INT16_DATA, bytes, NS_INT16SZ + mac->len);
}

/* Computes the MAC of the `len` bytes before the TSIG record (RFC 8945 section 4.3). `request_mac`
 * is NULL for a request. The names are those of our own key, whatever the record has. */
static bool compute_mac(const void *message, size_t len, const struct tsig_key *key,
                        const ldns_rr *tsig, const struct tsig_mac *request_mac,
                        struct tsig_mac *ret_mac)
{
    static const uint8_t class_and_ttl[] = {0, ns_c_any, 0, 0, 0, 0};
    const char *digest = acme_dns_tsig_digest(key->algorithm);
    if (digest == NULL || !acme_dns_is_name(key->name)) {
        return false;
    }
    uint8_t header[NS_HFIXEDSZ];
    memcpy(header, message, sizeof(header));
    memcpy(header, field_bytes(tsig, TSIG_ORIGINAL_ID), NS_INT16SZ);
    ldns_buffer *input = ldns_buffer_new(NS_PACKETSZ);
    ldns_rdf *name = dns_name_new(key->name);
    ldns_rdf *algorithm = dns_name_new(key->algorithm);
    ASSERT(input != NULL);
    if (request_mac != NULL) {
        ldns_rdf *field = mac_field_new(request_mac);
        put_field(input, field);
        ldns_rdf_deep_free(field);
        put_be16(header + LDNS_ARCOUNT_OFF, (uint16_t)(LDNS_ARCOUNT(header) - 1));
    }
    put_bytes(input, header, sizeof(header));
    put_bytes(input, (const uint8_t *)message + sizeof(header), len - sizeof(header));
    put_field(input, name);
    put_bytes(input, class_and_ttl, sizeof(class_and_ttl));
    put_field(input, algorithm);
    put_field(input, ldns_rr_rdf(tsig, TSIG_TIME));
    put_field(input, ldns_rr_rdf(tsig, TSIG_FUDGE));
    put_field(input, ldns_rr_rdf(tsig, TSIG_ERROR));
    put_field(input, ldns_rr_rdf(tsig, TSIG_OTHER));
    bool ok = ldns_buffer_status_ok(input) &&
              EVP_Q_mac(NULL, "HMAC", NULL, digest, NULL, key->secret, key->secret_len,
                        ldns_buffer_begin(input), ldns_buffer_position(input), ret_mac->bytes,
                        TSIG_MAC_MAX, &ret_mac->len) != NULL;
    ERR_clear_error();
    ldns_rdf_deep_free(name);
    ldns_rdf_deep_free(algorithm);
    ldns_buffer_free(input);
    return ok;
}

bool tsig_sign(struct buf *message, const struct tsig_key *key, uint64_t now_s,
               struct tsig_mac *ret_mac)
{
    if (!acme_dns_is_name(key->name) || !acme_dns_is_name(key->algorithm)) {
        return false;
    }
    ldns_rr *tsig =
        dns_record_new(dns_name_new(key->name), ns_t_tsig, 0, dns_name_new(key->algorithm));
    ldns_rr_set_class(tsig, LDNS_RR_CLASS_ANY);
    dns_record_add_number(tsig, LDNS_RDF_TYPE_TSIGTIME, now_s, TIME_BYTES);
    dns_record_add_number(tsig, LDNS_RDF_TYPE_INT16, FUDGE_S, NS_INT16SZ);
    dns_record_add_number(tsig, LDNS_RDF_TYPE_INT16_DATA, 0, NS_INT16SZ); /* the MAC, below */
    dns_record_add_number(tsig, LDNS_RDF_TYPE_INT16, get_be16(message->data), NS_INT16SZ);
    dns_record_add_number(tsig, LDNS_RDF_TYPE_INT16, 0, NS_INT16SZ);
    dns_record_add_number(tsig, LDNS_RDF_TYPE_INT16_DATA, 0, NS_INT16SZ);
    uint8_t *bytes = NULL;
    size_t len = 0;
    bool ok = compute_mac(message->data, message->len, key, tsig, NULL, ret_mac);
    if (ok) {
        ldns_rdf_deep_free(ldns_rr_set_rdf(tsig, mac_field_new(ret_mac), TSIG_MAC));
        ok = ldns_rr2wire(&bytes, tsig, LDNS_SECTION_ADDITIONAL, &len) == LDNS_STATUS_OK &&
             buf_put(message, bytes, len) == RC_OK;
        put_be16(message->data + LDNS_ARCOUNT_OFF, 1);
    }
    LDNS_FREE(bytes);
    ldns_rr_free(tsig);
    return ok;
}

/* ---- responses ---- */

const char *dns_wire_rcode_name(int rcode)
{
    static const char *const names[] = {"NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN",
                                        "NOTIMP",  "REFUSED", "YXDOMAIN", "YXRRSET",
                                        "NXRRSET", "NOTAUTH", "NOTZONE"};
    return rcode >= 0 && (size_t)rcode < ARRAY_LEN(names) ? names[rcode] : "an unknown error";
}

/* Reads a response record by record. ldns_wire2pkt would trust each record's data to end where its
 * length says, and has no limit on memory. */
struct response_reader {
    const uint8_t *bytes;
    size_t len;
    size_t position;
    ldns_pkt_section section;
    size_t left; /* records in this section */
    bool has_failed;
    ldns_rr *record; /* the current one; NULL if it is too long to be of use */
    size_t record_offset;
};

static bool open_response(const struct buf *message, int opcode, struct response_reader *ret_reader)
{
    const uint8_t *bytes = (const uint8_t *)message->data;
    if (message->len < NS_HFIXEDSZ || message->len > NS_MAXMSG || !LDNS_QR_WIRE(bytes) ||
        LDNS_TC_WIRE(bytes) || (int)LDNS_OPCODE_WIRE(bytes) != opcode) {
        return false;
    }
    *ret_reader = (struct response_reader){.bytes = bytes,
                                           .len = message->len,
                                           .position = NS_HFIXEDSZ,
                                           .section = LDNS_SECTION_QUESTION,
                                           .left = LDNS_QDCOUNT(bytes)};
    return true;
}

static bool read_record(struct response_reader *reader)
{
    bool is_question = reader->section == LDNS_SECTION_QUESTION;
    size_t start = reader->position, end = start;
    ldns_rdf *owner = NULL;
    if (ldns_wire2dname(&owner, reader->bytes, reader->len, &end) != LDNS_STATUS_OK) {
        return false;
    }
    ldns_rdf_deep_free(owner);
    end += is_question ? NS_QFIXEDSZ : NS_RRFIXEDSZ;
    size_t data_len = 0;
    if (!is_question && end <= reader->len) {
        data_len = get_be16(reader->bytes + end - NS_INT16SZ);
    }
    reader->record_offset = start;
    reader->position = end + data_len;
    if (reader->position > reader->len) {
        return false;
    }
    ldns_rr *record = NULL;
    if (data_len <= RECORD_DATA_MAX && ldns_wire2rr(&record, reader->bytes, reader->len, &start,
                                                    reader->section) == LDNS_STATUS_OK) {
        if (start == reader->position) {
            reader->record = record;
        } else {
            ldns_rr_free(record);
        }
    }
    return true;
}

/* Returns false after the last record, which stays current. Release that with ldns_rr_free. */
static bool next_record(struct response_reader *reader)
{
    while (reader->left == 0) {
        if (reader->section == LDNS_SECTION_ADDITIONAL) {
            reader->has_failed = reader->position != reader->len;
            return false;
        }
        reader->section++;
        reader->left = get_be16(reader->bytes + LDNS_QDCOUNT_OFF + (size_t)reader->section * 2);
    }
    reader->left--;
    ldns_rr_free(reader->record);
    reader->record = NULL;
    reader->has_failed = !read_record(reader);
    return !reader->has_failed;
}

struct tsig_record {
    uint64_t time_s;
    uint64_t server_time_s;
    uint16_t fudge_s;
    uint16_t error;
};

/* A TSIG record is the last one of its message. */
static bool read_tsig(const struct response_reader *reader, struct tsig_record *ret_tsig)
{
    const ldns_rr *record = reader->record;
    if (record == NULL || LDNS_ARCOUNT(reader->bytes) == 0 ||
        ldns_rr_get_type(record) != LDNS_RR_TYPE_TSIG || ldns_rr_rd_count(record) != TSIG_FIELDS) {
        return false;
    }
    ret_tsig->time_s = ret_tsig->server_time_s = get_be(field_bytes(record, TSIG_TIME), TIME_BYTES);
    ret_tsig->fudge_s = get_be16(field_bytes(record, TSIG_FUDGE));
    ret_tsig->error = get_be16(field_bytes(record, TSIG_ERROR));
    if (get_be16(field_bytes(record, TSIG_OTHER)) == TIME_BYTES) {
        ret_tsig->server_time_s = get_be(field_bytes(record, TSIG_OTHER) + NS_INT16SZ, TIME_BYTES);
    }
    return true;
}

static bool has_valid_mac(const struct response_reader *reader, const struct tsig_key *key,
                          const struct tsig_mac *request_mac)
{
    const uint8_t *mac = field_bytes(reader->record, TSIG_MAC);
    struct tsig_mac expected = {0};
    return compute_mac(reader->bytes, reader->record_offset, key, reader->record, request_mac,
                       &expected) &&
           expected.len == get_be16(mac) &&
           crypto_equal(expected.bytes, mac + NS_INT16SZ, expected.len);
}

static uint64_t distance(uint64_t left, uint64_t right)
{
    return left > right ? left - right : right - left;
}

static int describe_tsig_error(const struct tsig_record *tsig, uint64_t now_s, struct err_info *err)
{
    switch (tsig->error) {
    case ns_r_badkey:
        return err_set(err, RC_AUTH,
                       "BADKEY: the server does not know this keyName and algorithm, or its ACL "
                       "does not allow the key to update this record");
    case ns_r_badsig:
        return err_set(err, RC_AUTH, "BADSIG: the secret is not that of the server's key");
    case ns_r_badtime:
        return err_set(err, RC_AUTH,
                       "BADTIME: the clocks of the node and the server differ by %" PRIu64
                       " seconds",
                       distance(now_s, tsig->server_time_s));
    default:
        return err_set(err, RC_AUTH, "TSIG error %u", tsig->error);
    }
}

static const char *update_error_cause(int rcode)
{
    switch (rcode) {
    case ns_r_refused:
        return ": the server's policy does not allow the key to update this record";
    case ns_r_notauth:
        return ": the server does not know this keyName and algorithm, does not allow this update, "
               "or is not authoritative for the zone";
    case ns_r_notzone:
        return ": the record is outside the zone";
    default:
        return "";
    }
}

/* Only a success needs a valid signature: a forged error causes no more than a retry. */
static int evaluate_update(const struct response_reader *reader, const struct tsig_key *key,
                           const struct tsig_mac *request_mac, uint64_t now_s, struct err_info *err)
{
    struct tsig_record tsig = {0};
    bool is_signed = read_tsig(reader, &tsig);
    int rcode = LDNS_RCODE_WIRE(reader->bytes);
    if (is_signed && tsig.error != 0) {
        return describe_tsig_error(&tsig, now_s, err);
    }
    if (rcode != ns_r_noerror) {
        /* A server that forwards updates reports a lost response as SERVFAIL. */
        return err_set(err, rcode == ns_r_servfail ? RC_INVALID : RC_AUTH, "%s%s",
                       dns_wire_rcode_name(rcode), update_error_cause(rcode));
    }
    if (!is_signed || !has_valid_mac(reader, key, request_mac)) {
        return err_set(err, RC_INVALID, "the response has no valid TSIG signature");
    }
    if (distance(now_s, tsig.time_s) > tsig.fudge_s) {
        return err_set(err, RC_INVALID,
                       "BADTIME: the time of the response differs by %" PRIu64 " seconds",
                       distance(now_s, tsig.time_s));
    }
    return RC_OK;
}

int dns_wire_read_update(const struct buf *message, const struct tsig_key *key,
                         const struct tsig_mac *request_mac, uint64_t now_s, struct err_info *err)
{
    struct response_reader reader = {0};
    bool is_open = open_response(message, ns_o_update, &reader);
    while (is_open && next_record(&reader)) {
        /* Only the last record is of use. */
    }
    int rc = is_open && !reader.has_failed ? evaluate_update(&reader, key, request_mac, now_s, err)
                                           : err_set(err, RC_INVALID, "the response is malformed");
    ldns_rr_free(reader.record);
    return rc;
}

static bool read_address(const ldns_rr *record, struct addr *ret_address)
{
    const ldns_rdf *data = ldns_rr_rdf(record, 0);
    if (ldns_rr_get_type(record) == LDNS_RR_TYPE_A) {
        *ret_address = (struct addr){.in4.sin_family = AF_INET};
        memcpy(&ret_address->in4.sin_addr, ldns_rdf_data(data), NS_INADDRSZ);
        return true;
    }
    if (ldns_rr_get_type(record) == LDNS_RR_TYPE_AAAA) {
        *ret_address = (struct addr){.in6.sin6_family = AF_INET6};
        memcpy(&ret_address->in6.sin6_addr, ldns_rdf_data(data), NS_IN6ADDRSZ);
        return true;
    }
    return false;
}

/* Returns NULL for data that DNS-01 has no use for, such as a TXT record of several strings. */
static json_t *read_value(const ldns_rr *record)
{
    const ldns_rdf *data = ldns_rr_rdf(record, 0);
    char text[DNS_NAME_SIZE];
    struct addr address;
    if (ldns_rr_get_type(record) == LDNS_RR_TYPE_TXT && ldns_rr_rd_count(record) == 1 &&
        memchr(ldns_rdf_data(data), '\0', ldns_rdf_size(data)) == NULL) {
        return json_stringn((const char *)ldns_rdf_data(data) + 1, ldns_rdf_size(data) - 1);
    }
    if (ldns_rr_get_type(record) == LDNS_RR_TYPE_NS &&
        acme_dns_is_name(dns_name_text(data, text))) {
        return json_string(text);
    }
    return read_address(record, &address) ? json_string(addr_format_ip(&address, text)) : NULL;
}

static void read_glue(const ldns_rr *record, const char *owner, struct dns_response *response)
{
    size_t count = MIN(json_array_size(response->values), (size_t)DNS_GLUE_MAX);
    for (size_t i = 0; i < count && response->glue_count < DNS_GLUE_MAX; i++) {
        struct dns_glue *glue = &response->glue[response->glue_count];
        if (strcmp(json_string_value(json_array_get(response->values, i)), owner) == 0 &&
            read_address(record, &glue->address)) {
            glue->server = i;
            response->glue_count++;
        }
    }
}

static void read_resource(const struct response_reader *reader, const char *name, int type,
                          struct dns_response *response)
{
    const ldns_rr *record = reader->record;
    int found = (int)ldns_rr_get_type(record);
    char owner[DNS_NAME_SIZE];
    bool is_at_name = strcmp(dns_name_text(ldns_rr_owner(record), owner), name) == 0;
    bool is_answer = is_at_name && reader->section == LDNS_SECTION_ANSWER;
    bool is_referral = is_at_name && type == ns_t_ns && LDNS_ANCOUNT(reader->bytes) == 0;
    if (reader->section == LDNS_SECTION_ADDITIONAL) {
        if (type == ns_t_ns) {
            read_glue(record, owner, response);
        }
    } else if (found == ns_t_soa && acme_dns_is_name(owner) && acme_dns_is_within(name, owner)) {
        memcpy(response->zone, owner, strlen(owner) + 1);
    } else if (is_answer && found == ns_t_cname) {
        (void)dns_name_text(ldns_rr_rdf(record, 0), response->alias);
    } else if ((is_answer || is_referral) && found == type) {
        (void)json_array_append_new(response->values, read_value(record));
        response->ttl_s = MAX(response->ttl_s, ldns_rr_ttl(record));
    }
}

static bool read_records(struct response_reader *reader, const char *name, int type,
                         struct dns_response *response)
{
    char asked[DNS_NAME_SIZE];
    if (reader->left != 1 || !next_record(reader) || reader->record == NULL ||
        (int)ldns_rr_get_type(reader->record) != type ||
        strcmp(dns_name_text(ldns_rr_owner(reader->record), asked), name) != 0) {
        return false;
    }
    while (next_record(reader)) {
        const ldns_rr *record = reader->record;
        if (record != NULL && ldns_rr_get_class(record) == LDNS_RR_CLASS_IN &&
            ldns_rr_rd_count(record) > 0) {
            read_resource(reader, name, type, response);
        }
    }
    return !reader->has_failed;
}

bool dns_wire_read(const struct buf *message, const char *name, int type,
                   struct dns_response *ret_response)
{
    struct response_reader reader;
    if (!open_response(message, ns_o_query, &reader)) {
        return false;
    }
    *ret_response = (struct dns_response){.rcode = LDNS_RCODE_WIRE(reader.bytes),
                                          .is_authoritative = LDNS_AA_WIRE(reader.bytes) != 0};
    if (ret_response->rcode != ns_r_noerror && ret_response->rcode != ns_r_nxdomain) {
        return true; /* an error may lack the question */
    }
    ret_response->values = json_array();
    bool ok = read_records(&reader, name, type, ret_response);
    ldns_rr_free(reader.record);
    if (!ok) {
        json_decref(ret_response->values);
        ret_response->values = NULL;
    }
    return ok;
}
