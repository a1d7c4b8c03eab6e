/*
 * Tells records, negative responses and failures apart (RFC 2308, section 2). libresolv parses the
 * message: the parsers of c-ares omit the TTLs of SRV records and the authority section.
 */
#include "node/net/dns/resolver_int.h"

#include "node/base/ascii.h"
#include "node/base/byte_order.h"
#include "node/base/mem.h"

#include <resolv.h>
#include <stdlib.h>
#include <string.h>

enum { ALIASES_MAX = 16, SRV_TARGET_OFFSET = 6 };

static const char malformed[] = "the response is malformed";

static enum dns_outcome failure(struct dns_reply *reply, const char *error)
{
    reply->error = error;
    return DNS_FAILED;
}

/* RFC 2181, section 8: a TTL with the highest bit set counts as zero. */
static void lower_ttl(struct dns_records *records, uint32_t ttl_s)
{
    records->ttl_s = ttl_s > INT32_MAX ? 0 : MIN(records->ttl_s, ttl_s);
}

/* Reads the name that fills the record's data from offset on. */
static bool read_target(const ns_msg *message, const ns_rr *rr, int offset, char *out, int size)
{
    return rr->rdlength > offset &&
           dn_expand(ns_msg_base(*message), ns_msg_end(*message), rr->rdata + offset, out, size) ==
               rr->rdlength - offset;
}

static bool is_record_of(const ns_rr *rr, const char *name, int type)
{
    return rr->type == type && rr->rr_class == ns_c_in && strcasecmp(rr->name, name) == 0;
}

static bool add_address(struct dns_records *records, const ns_rr *rr)
{
    struct addr addr = {0};
    if (rr->type == ns_t_a && rr->rdlength == sizeof(addr.in4.sin_addr)) {
        addr.in4.sin_family = AF_INET;
        memcpy(&addr.in4.sin_addr, rr->rdata, rr->rdlength);
    } else if (rr->type == ns_t_aaaa && rr->rdlength == sizeof(addr.in6.sin6_addr)) {
        addr.in6.sin6_family = AF_INET6;
        memcpy(&addr.in6.sin6_addr, rr->rdata, rr->rdlength);
    } else {
        return false;
    }
    records->addrs = mem_grow(records->addrs, records->count + 1, sizeof(addr));
    addr_from_sockaddr(&addr.sa, &records->addrs[records->count++]);
    return true;
}

static bool add_service(struct dns_records *records, const ns_msg *message, const ns_rr *rr)
{
    struct dns_srv record = {0};
    if (!read_target(message, rr, SRV_TARGET_OFFSET, record.target, DNS_NAME_BYTES - 1)) {
        return false;
    }
    record.priority = get_be16(rr->rdata);
    record.weight = get_be16(rr->rdata + 2);
    record.port = get_be16(rr->rdata + 4);
    size_t len = strlen(record.target);
    (void)ascii_lower(record.target, len);
    /* Targets appear in logs and in the Host header of probes. */
    bool is_host =
        len > 0 && strspn(record.target, "abcdefghijklmnopqrstuvwxyz0123456789-_.") == len;
    if (is_host && record.port != 0) {
        record.target[len] = '.';
        records->services = mem_grow(records->services, records->count + 1, sizeof(record));
        records->services[records->count++] = record;
    }
    return true;
}

static int compare_services(const void *a, const void *b)
{
    const struct dns_srv *left = a;
    const struct dns_srv *right = b;
    int order = left->priority - right->priority;
    order = order != 0 ? order : strcmp(left->target, right->target);
    order = order != 0 ? order : left->port - right->port;
    return order != 0 ? order : left->weight - right->weight;
}

/* Moves reply->name to the end of the CNAME chain, whose records may come in any order. */
static const char *follow_aliases(ns_msg *message, struct dns_records *records,
                                  struct dns_reply *reply)
{
    static const char too_long[] = "the CNAME chain is too long";
    ns_rr aliases[ALIASES_MAX + 1];
    size_t count = 0;
    for (int i = 0; i < ns_msg_count(*message, ns_s_an); i++) {
        if (ns_parserr(message, ns_s_an, i, &aliases[count]) != 0) {
            return malformed;
        }
        count += aliases[count].type == ns_t_cname;
        if (count > ALIASES_MAX) {
            return too_long;
        }
    }
    for (size_t step = 0; step <= count; step++) {
        const ns_rr *rr = aliases;
        while (rr < aliases + count && !is_record_of(rr, reply->name, ns_t_cname)) {
            rr++;
        }
        if (rr == aliases + count) {
            return NULL;
        }
        if (!read_target(message, rr, 0, reply->name, sizeof(reply->name))) {
            return malformed;
        }
        lower_ttl(records, rr->ttl);
        reply->has_alias = true;
    }
    return too_long; /* a loop */
}

/* Evaluates a NOERROR response that has no record of the requested type. */
static enum dns_outcome read_negative(ns_msg *message, struct dns_reply *reply)
{
    bool has_soa = false;
    bool has_ns = false;
    for (int i = 0; i < ns_msg_count(*message, ns_s_ns); i++) {
        ns_rr rr;
        if (ns_parserr(message, ns_s_ns, i, &rr) != 0) {
            return failure(reply, malformed);
        }
        has_soa |= rr.type == ns_t_soa;
        has_ns |= rr.type == ns_t_ns;
    }
    if (reply->has_alias) {
        return has_soa ? DNS_NO_DATA : DNS_ALIAS;
    }
    if (ns_msg_count(*message, ns_s_an) > 0) {
        return failure(reply, "the response has only unrelated records");
    }
    if (!has_soa && !ns_msg_getflag(*message, ns_f_aa) &&
        (has_ns || !ns_msg_getflag(*message, ns_f_ra))) {
        return failure(reply, "the name server sent a referral instead of an answer");
    }
    return DNS_NO_DATA;
}

static enum dns_outcome read_records(ns_msg *message, int type, struct dns_records *records,
                                     struct dns_reply *reply)
{
    size_t before = records->count;
    bool is_found = false;
    for (int i = 0; i < ns_msg_count(*message, ns_s_an); i++) {
        ns_rr rr;
        bool is_parsed = ns_parserr(message, ns_s_an, i, &rr) == 0;
        if (is_parsed && !is_record_of(&rr, reply->name, type)) {
            continue;
        }
        if (!is_parsed ||
            !(type == ns_t_srv ? add_service(records, message, &rr) : add_address(records, &rr))) {
            records->count = before;
            return failure(reply, malformed);
        }
        lower_ttl(records, rr.ttl);
        is_found = true;
    }
    if (type == ns_t_srv && records->count > 0) {
        qsort(records->services, records->count, sizeof(*records->services), compare_services);
    }
    return is_found ? DNS_FOUND : read_negative(message, reply);
}

static const char *error_of_rcode(int rcode)
{
    switch (rcode) {
    case ns_r_noerror:
    case ns_r_nxdomain:
        return NULL;
    case ns_r_formerr:
        return "the name server responded with FORMERR";
    case ns_r_servfail:
        return "the name server responded with SERVFAIL";
    case ns_r_refused:
        return "the name server responded with REFUSED";
    default:
        return "the name server responded with an error";
    }
}

static enum dns_outcome read_message(ns_msg *message, int type, struct dns_records *records,
                                     struct dns_reply *reply)
{
    int rcode = ns_msg_getflag(*message, ns_f_rcode);
    ns_rr question;
    if (error_of_rcode(rcode) != NULL) {
        return failure(reply, error_of_rcode(rcode));
    }
    if (ns_msg_getflag(*message, ns_f_tc)) {
        return failure(reply, "the response is truncated");
    }
    if (!ns_msg_getflag(*message, ns_f_qr) || ns_parserr(message, ns_s_qd, 0, &question) != 0) {
        return failure(reply, malformed);
    }
    memcpy(reply->name, question.name, strlen(question.name) + 1);
    const char *error = follow_aliases(message, records, reply);
    if (error != NULL) {
        return failure(reply, error);
    }
    return rcode == ns_r_nxdomain ? DNS_NO_NAME : read_records(message, type, records, reply);
}

void dns_message_read(const uint8_t *bytes, size_t len, int type, struct dns_records *records,
                      struct dns_reply *ret_reply)
{
    ns_msg message;
    *ret_reply = (struct dns_reply){0};
    ret_reply->outcome = len <= NS_MAXMSG && ns_initparse(bytes, (int)len, &message) == 0
                             ? read_message(&message, type, records, ret_reply)
                             : failure(ret_reply, malformed);
}
