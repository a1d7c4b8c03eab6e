/*
 * The authoritative responses of the zones; see dns_respond.h.
 */
#include "node/control/dns/dns_respond.h"

#include "node/base/byte_order.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/control/dns/dns_records.h"

#include <string.h>

enum {
    PLAIN_UDP_MAX = 512,
    QUESTION_TAIL = 4,    /* the type and the class */
    OPT_HEAD = 11,        /* an OPT record without options */
    EXTENDED_BADVERS = 1, /* the upper bits of RCODE 16 */
    /* No secondary server reads these. They are within the ranges of RFC 1912. */
    SOA_REFRESH_S = 14400,
    SOA_RETRY_S = 3600,
    SOA_EXPIRE_S = 1209600,
    SOA_MINIMUM_S = 300,
};

/*
 * Whether the query has one question without compression, and at most an OPT record. ldns gets
 * nothing else, because it follows 65,535 compression pointers and leaks a second TSIG record.
 */
static bool is_plain_query(const uint8_t *bytes, size_t len)
{
    if (len > DNS_QUERY_MAX || LDNS_QDCOUNT(bytes) != 1 || LDNS_ANCOUNT(bytes) != 0 ||
        LDNS_NSCOUNT(bytes) != 0 || LDNS_ARCOUNT(bytes) > 1) {
        return false;
    }
    size_t at = LDNS_HEADER_SIZE;
    while (at < len && bytes[at] != 0 && bytes[at] <= LDNS_MAX_LABELLEN) {
        at += bytes[at] + 1U;
    }
    if (at + 1 + QUESTION_TAIL > len || bytes[at] != 0) {
        return false;
    }
    at += 1 + QUESTION_TAIL;
    return LDNS_ARCOUNT(bytes) == 0 ||
           (at + OPT_HEAD <= len && bytes[at] == 0 && get_be16(bytes + at + 1) == LDNS_RR_TYPE_OPT);
}

static void add_soa(ldns_pkt *response, ldns_pkt_section section, const struct dns_zone *zone)
{
    char *mailbox = mem_printf("hostmaster.%s", zone->name);
    const char *primary = zone->server_count > 0 ? zone->servers[0] : zone->name;
    ldns_rr *record = dns_record_new(dns_name_new(zone->name), LDNS_RR_TYPE_SOA, zone->ttl_s,
                                     dns_name_new(primary));
    dns_record_add(record, dns_name_new(mailbox));
    dns_record_add_number(record, LDNS_RDF_TYPE_INT32, zone->serial, sizeof(uint32_t));
    const uint32_t periods[] = {SOA_REFRESH_S, SOA_RETRY_S, SOA_EXPIRE_S,
                                MAX(zone->ttl_s, (uint32_t)SOA_MINIMUM_S)};
    for (size_t i = 0; i < ARRAY_LEN(periods); i++) {
        dns_record_add_number(record, LDNS_RDF_TYPE_PERIOD, periods[i], sizeof(uint32_t));
    }
    dns_packet_add(response, section, record);
    mem_free(mailbox);
}

struct question {
    const ldns_rdf *owner; /* in the client's case */
    char name[DNS_NAME_SIZE];
    ldns_rr_type type;
};

static void add_answer(ldns_pkt *response, const struct question *question, ldns_rr_type type,
                       uint32_t ttl_s, ldns_rdf *field)
{
    dns_packet_add(response, LDNS_SECTION_ANSWER,
                   dns_record_new(ldns_rdf_clone(question->owner), (int)type, ttl_s, field));
}

/* Adds a random selection in a random order, because most clients use the first address. */
static void add_addresses(ldns_pkt *response, const struct question *question,
                          const struct dns_host *host, ldns_rr_type type, struct rng *rng)
{
    const struct addr *chosen[DNS_ANSWER_MAX] = {0};
    size_t seen = 0;
    for (size_t i = 0; host != NULL && i < host->address_count; i++) {
        if (host->addresses[i].sa.sa_family != (type == LDNS_RR_TYPE_A ? AF_INET : AF_INET6)) {
            continue;
        }
        size_t slot = (size_t)rng_below(rng, seen + 1);
        if (seen < DNS_ANSWER_MAX) {
            chosen[seen] = chosen[slot];
        }
        if (slot < DNS_ANSWER_MAX) {
            chosen[slot] = &host->addresses[i];
        }
        seen++;
    }
    for (size_t i = 0; i < MIN(seen, (size_t)DNS_ANSWER_MAX); i++) {
        add_answer(response, question, type, host->ttl_s, dns_address_new(chosen[i]));
    }
}

static void add_texts(ldns_pkt *response, const struct question *question,
                      const struct dns_zone *zone)
{
    for (size_t i = 0; i < zone->text_count && ldns_pkt_ancount(response) < DNS_TEXTS_MAX; i++) {
        if (strcmp(zone->texts[i].name, question->name) == 0) {
            add_answer(response, question, LDNS_RR_TYPE_TXT, 0, dns_text_new(zone->texts[i].value));
        }
    }
}

static void add_answers(ldns_pkt *response, const struct question *question,
                        const struct dns_zone *zone, struct rng *rng)
{
    const struct dns_host *host = dns_zone_find_host(zone, question->name);
    bool is_apex = strcmp(question->name, zone->name) == 0;
    if (question->type == LDNS_RR_TYPE_A || question->type == LDNS_RR_TYPE_AAAA) {
        add_addresses(response, question, host, question->type, rng);
    } else if (question->type == LDNS_RR_TYPE_ANY) { /* one set of records, as RFC 8482 allows */
        add_addresses(response, question, host, LDNS_RR_TYPE_A, rng);
        if (ldns_pkt_ancount(response) == 0) {
            add_addresses(response, question, host, LDNS_RR_TYPE_AAAA, rng);
        }
    } else if (question->type == LDNS_RR_TYPE_TXT) {
        add_texts(response, question, zone);
    } else if (question->type == LDNS_RR_TYPE_SOA && is_apex) {
        add_soa(response, LDNS_SECTION_ANSWER, zone);
    } else if (question->type == LDNS_RR_TYPE_NS && is_apex) {
        for (size_t i = 0; i < zone->server_count; i++) {
            add_answer(response, question, LDNS_RR_TYPE_NS, DNS_SERVER_TTL_S,
                       dns_name_new(zone->servers[i]));
        }
    }
}

/* A query that arrives over the doubted family shows that this node's link works in it. */
static bool is_withheld(const struct dns_table *table, const struct dns_request *request,
                        ldns_rr_type type)
{
    sa_family_t doubted = table->doubted_family;
    return doubted != AF_UNSPEC && doubted != request->family &&
           (type == LDNS_RR_TYPE_ANY ||
            type == (doubted == AF_INET ? LDNS_RR_TYPE_A : LDNS_RR_TYPE_AAAA));
}

static enum dns_result answer(const struct dns_table *table, const struct dns_request *request,
                              const ldns_pkt *query, ldns_pkt *response, struct rng *rng)
{
    const ldns_rr *asked = ldns_rr_list_rr(ldns_pkt_question(query), 0);
    struct question question = {.owner = ldns_rr_owner(asked), .type = ldns_rr_get_type(asked)};
    ldns_rr *copy = ldns_rr_clone(asked);
    ASSERT(copy != NULL);
    dns_packet_add(response, LDNS_SECTION_QUESTION, copy);
    if (ldns_pkt_edns(query)) {
        ldns_pkt_set_edns_udp_size(response, DNS_QUERY_MAX);
        ldns_pkt_set_edns_do(response, ldns_pkt_edns_do(query));
    }
    if (ldns_pkt_edns_version(query) != 0) {
        ldns_pkt_set_edns_extended_rcode(response, EXTENDED_BADVERS);
        return DNS_RESULT_MALFORMED;
    }
    const struct dns_zone *zone =
        dns_table_find(table, dns_name_text(question.owner, question.name));
    if (zone == NULL || ldns_rr_get_class(asked) != LDNS_RR_CLASS_IN ||
        question.type == LDNS_RR_TYPE_AXFR || question.type == LDNS_RR_TYPE_IXFR) {
        ldns_pkt_set_rcode(response, LDNS_RCODE_REFUSED);
        return DNS_RESULT_REFUSED;
    }
    /* SERVFAIL makes a resolver try another address. One that has only IPv4 may find none, and a
     * failure for AAAA would then delay its clients or fail their whole lookup. */
    bool withholds = is_withheld(table, request, question.type);
    if (withholds && table->doubted_family == AF_INET) {
        ldns_pkt_set_rcode(response, LDNS_RCODE_SERVFAIL);
        return DNS_RESULT_REFUSED;
    }
    ldns_pkt_set_aa(response, true);
    if (!withholds) {
        add_answers(response, &question, zone, rng);
    }
    if (ldns_pkt_ancount(response) > 0) {
        return DNS_RESULT_ANSWERED;
    }
    add_soa(response, LDNS_SECTION_AUTHORITY, zone);
    if (dns_zone_has_name(zone, question.name)) {
        return DNS_RESULT_ANSWERED;
    }
    ldns_pkt_set_rcode(response, LDNS_RCODE_NXDOMAIN);
    return DNS_RESULT_NXDOMAIN;
}

static size_t longest_response(const struct dns_request *request, const ldns_pkt *query)
{
    if (request->is_tcp || query == NULL) {
        return DNS_RESPONSE_MAX;
    }
    size_t accepted = MAX((size_t)ldns_pkt_edns_udp_size(query), (size_t)PLAIN_UDP_MAX);
    size_t allowed = request->len + MIN(request->growth_max, (size_t)DNS_QUERY_MAX);
    return MIN(MIN(accepted, allowed), (size_t)DNS_QUERY_MAX);
}

static void remove_records(ldns_rr_list *list)
{
    while (ldns_rr_list_rr_count(list) > 0) {
        ldns_rr_free(ldns_rr_list_pop_rr(list));
    }
}

static void truncate_response(ldns_pkt *response)
{
    remove_records(ldns_pkt_answer(response));
    remove_records(ldns_pkt_authority(response));
    ldns_pkt_set_ancount(response, 0);
    ldns_pkt_set_nscount(response, 0);
    ldns_pkt_set_tc(response, true);
}

enum dns_result dns_respond(const struct dns_table *table, const struct dns_request *request,
                            struct rng *rng, struct buf *out)
{
    const uint8_t *bytes = request->bytes;
    buf_reset(out);
    if (request->len < LDNS_HEADER_SIZE || LDNS_QR_WIRE(bytes)) {
        return DNS_RESULT_DROPPED;
    }
    ldns_pkt *query = NULL, *response = ldns_pkt_new();
    ASSERT(response != NULL);
    ldns_pkt_set_id(response, LDNS_ID_WIRE(bytes));
    ldns_pkt_set_qr(response, true);
    ldns_pkt_set_opcode(response, (ldns_pkt_opcode)LDNS_OPCODE_WIRE(bytes));
    ldns_pkt_set_rd(response, LDNS_RD_WIRE(bytes) != 0);
    enum dns_result result = DNS_RESULT_MALFORMED;
    if (LDNS_OPCODE_WIRE(bytes) != LDNS_PACKET_QUERY) {
        ldns_pkt_set_rcode(response, LDNS_RCODE_NOTIMPL);
        result = DNS_RESULT_REFUSED;
    } else if (!is_plain_query(bytes, request->len) ||
               ldns_wire2pkt(&query, bytes, request->len) != LDNS_STATUS_OK) {
        ldns_pkt_set_rcode(response, LDNS_RCODE_FORMERR);
    } else {
        result = answer(table, request, query, response, rng);
    }
    bool is_encoded = dns_packet_encode(response, out);
    if (!is_encoded || out->len > longest_response(request, query)) {
        truncate_response(response);
        buf_reset(out);
        result = dns_packet_encode(response, out) ? DNS_RESULT_TRUNCATED : DNS_RESULT_DROPPED;
    }
    ldns_pkt_free(query);
    ldns_pkt_free(response);
    return result;
}
