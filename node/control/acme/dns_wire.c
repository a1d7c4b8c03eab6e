/*
 * Builds and signs DNS messages, and interprets the responses, which libresolv parses.
 */
#include "node/control/acme/dns01.h"

#include "node/base/ascii.h"
#include "node/base/byte_order.h"
#include "node/tls/crypto.h"
#include "proto/validate/acme_dns.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <inttypes.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <resolv.h>
#include <string.h>
#include <strings.h>

enum {
    FLAG_RECURSION = 0x0100,
    OPCODE_SHIFT = 11,
    ADDITIONAL_COUNT_OFFSET = 10,
    TIME_BYTES = 6,
    FUDGE_S = 300,
    SIGNED_MAX = 2 * NS_MAXMSG,
    /* A name and its wildcard are validated one after the other at the same record, so the CA must
     * not cache it. */
    TXT_TTL_S = 0,
};

/* ---- requests ---- */

static void put_number(struct buf *out, uint64_t value, size_t len)
{
    uint8_t bytes[sizeof(value)];
    put_be(bytes, value, len);
    (void)buf_put(out, bytes, len);
}

static void put_name(struct buf *out, const char *name)
{
    uint8_t bytes[NS_MAXCDNAME];
    int len = acme_dns_is_name(name) ? dn_comp(name, bytes, sizeof(bytes), NULL, NULL) : -1;
    if (len > 0) {
        (void)buf_put(out, bytes, (size_t)len);
    } else {
        out->full = true;
    }
}

/* The header, and the question or the zone of an update. */
static void put_start(struct buf *out, uint16_t id, unsigned flags, unsigned updates,
                      const char *name, int type)
{
    const unsigned header[] = {id, flags, 1, 0, updates, 0};
    for (size_t i = 0; i < ARRAY_LEN(header); i++) {
        put_number(out, header[i], NS_INT16SZ);
    }
    put_name(out, name);
    put_number(out, (uint64_t)type, NS_INT16SZ);
    put_number(out, ns_c_in, NS_INT16SZ);
}

bool dns_wire_query(struct buf *out, uint16_t id, const char *name, int type, bool wants_recursion)
{
    put_start(out, id, wants_recursion ? FLAG_RECURSION : 0, 0, name, type);
    return !out->full;
}

bool dns_wire_update(struct buf *out, uint16_t id, const struct txt_update *update)
{
    size_t len = strlen(update->value);
    put_start(out, id, ns_o_update << OPCODE_SHIFT, 1, update->zone, ns_t_soa);
    put_name(out, update->name);
    put_number(out, ns_t_txt, NS_INT16SZ);
    put_number(out, update->adds ? ns_c_in : ns_c_none, NS_INT16SZ);
    put_number(out, update->adds ? TXT_TTL_S : 0, NS_INT32SZ);
    put_number(out, len + 1, NS_INT16SZ);
    put_number(out, len, 1);
    (void)buf_puts(out, update->value);
    return !out->full && len > 0 && len <= UINT8_MAX;
}

/* ---- TSIG ---- */

struct tsig_record {
    size_t offset; /* in the message */
    uint64_t time_s;
    uint16_t fudge_s;
    const uint8_t *mac;
    uint16_t mac_len;
    uint16_t original_id;
    uint16_t error;
    const uint8_t *other;
    uint16_t other_len;
};

/* Computes the MAC of the message up to its TSIG record (RFC 8945 section 4.3). `request_mac` is
 * NULL for a request. */
static bool compute_mac(const struct buf *message, const struct tsig_key *key,
                        const struct tsig_record *tsig, const struct tsig_mac *request_mac,
                        struct tsig_mac *ret_mac)
{
    const char *digest = acme_dns_tsig_digest(key->algorithm);
    uint16_t additional = get_be16(message->data + ADDITIONAL_COUNT_OFFSET);
    struct buf input;
    buf_init(&input, SIGNED_MAX);
    if (request_mac != NULL) {
        put_number(&input, request_mac->len, NS_INT16SZ);
        (void)buf_put(&input, request_mac->bytes, request_mac->len);
        additional--;
    }
    put_number(&input, tsig->original_id, NS_INT16SZ);
    (void)buf_put(&input, message->data + NS_INT16SZ, ADDITIONAL_COUNT_OFFSET - NS_INT16SZ);
    put_number(&input, additional, NS_INT16SZ);
    (void)buf_put(&input, message->data + NS_HFIXEDSZ, tsig->offset - NS_HFIXEDSZ);
    put_name(&input, key->name);
    put_number(&input, ns_c_any, NS_INT16SZ);
    put_number(&input, 0, NS_INT32SZ);
    put_name(&input, key->algorithm);
    put_number(&input, tsig->time_s, TIME_BYTES);
    put_number(&input, tsig->fudge_s, NS_INT16SZ);
    put_number(&input, tsig->error, NS_INT16SZ);
    put_number(&input, tsig->other_len, NS_INT16SZ);
    if (tsig->other_len > 0) {
        (void)buf_put(&input, tsig->other, tsig->other_len);
    }
    bool ok = digest != NULL && !input.full &&
              EVP_Q_mac(NULL, "HMAC", NULL, digest, NULL, key->secret, key->secret_len,
                        (const uint8_t *)input.data, input.len, ret_mac->bytes, TSIG_MAC_MAX,
                        &ret_mac->len) != NULL;
    ERR_clear_error();
    buf_deinit(&input);
    return ok;
}

bool tsig_sign(struct buf *message, const struct tsig_key *key, uint64_t now_s,
               struct tsig_mac *ret_mac)
{
    const struct tsig_record tsig = {.offset = message->len,
                                     .time_s = now_s,
                                     .fudge_s = FUDGE_S,
                                     .original_id = get_be16(message->data)};
    if (!compute_mac(message, key, &tsig, NULL, ret_mac)) {
        return false;
    }
    put_name(message, key->name);
    put_number(message, ns_t_tsig, NS_INT16SZ);
    put_number(message, ns_c_any, NS_INT16SZ);
    put_number(message, 0, NS_INT32SZ);
    put_number(message, 0, NS_INT16SZ); /* the length, which is set below */
    size_t data_offset = message->len;
    put_name(message, key->algorithm);
    put_number(message, tsig.time_s, TIME_BYTES);
    put_number(message, tsig.fudge_s, NS_INT16SZ);
    put_number(message, ret_mac->len, NS_INT16SZ);
    (void)buf_put(message, ret_mac->bytes, ret_mac->len);
    put_number(message, tsig.original_id, NS_INT16SZ);
    put_number(message, 0, NS_INT32SZ); /* no error and no other data */
    put_be16(message->data + data_offset - NS_INT16SZ, (uint16_t)(message->len - data_offset));
    put_be16(message->data + ADDITIONAL_COUNT_OFFSET, 1);
    return !message->full;
}

static bool read_tsig_data(const ns_rr *record, struct tsig_record *tsig)
{
    enum { BEFORE_MAC = TIME_BYTES + 2 * NS_INT16SZ, AFTER_MAC = 3 * NS_INT16SZ };
    const uint8_t *end = record->rdata + record->rdlength;
    int name_len = dn_skipname(record->rdata, end);
    if (name_len < 0 || record->rdlength < name_len + BEFORE_MAC + AFTER_MAC) {
        return false;
    }
    const uint8_t *at = record->rdata + name_len;
    tsig->time_s = get_be(at, TIME_BYTES);
    tsig->fudge_s = get_be16(at + TIME_BYTES);
    tsig->mac_len = get_be16(at + TIME_BYTES + NS_INT16SZ);
    tsig->mac = at + BEFORE_MAC;
    if (end - tsig->mac < tsig->mac_len + AFTER_MAC) {
        return false;
    }
    at = tsig->mac + tsig->mac_len;
    tsig->original_id = get_be16(at);
    tsig->error = get_be16(at + NS_INT16SZ);
    tsig->other_len = get_be16(at + NS_INT32SZ);
    tsig->other = at + AFTER_MAC;
    return end - tsig->other == tsig->other_len;
}

/* A TSIG record is the last one of its message. Its names need no check, because the MAC is
 * computed with those of our own key. */
static bool find_tsig(ns_msg *message, struct tsig_record *ret_tsig)
{
    int last = ns_msg_count(*message, ns_s_ar) - 1;
    ns_rr record;
    if (last < 0 || ns_parserr(message, ns_s_ar, last, &record) != 0 || record.type != ns_t_tsig) {
        return false;
    }
    ret_tsig->offset = NS_HFIXEDSZ;
    for (ns_sect section = ns_s_qd; section < ns_s_max; section++) {
        int len = ns_skiprr(ns_msg_base(*message) + ret_tsig->offset, ns_msg_end(*message), section,
                            section == ns_s_ar ? last : ns_msg_count(*message, section));
        if (len < 0) {
            return false;
        }
        ret_tsig->offset += (size_t)len;
    }
    return read_tsig_data(&record, ret_tsig);
}

/* ---- responses ---- */

const char *dns_wire_rcode_name(int rcode)
{
    static const char *const names[] = {"NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN",
                                        "NOTIMP",  "REFUSED", "YXDOMAIN", "YXRRSET",
                                        "NXRRSET", "NOTAUTH", "NOTZONE"};
    return rcode >= 0 && (size_t)rcode < ARRAY_LEN(names) ? names[rcode] : "an unknown error";
}

static bool open_response(const struct buf *bytes, int opcode, ns_msg *ret_message)
{
    return bytes->len >= NS_HFIXEDSZ && bytes->len <= NS_MAXMSG &&
           ns_initparse((const uint8_t *)bytes->data, (int)bytes->len, ret_message) == 0 &&
           ns_msg_getflag(*ret_message, ns_f_qr) && !ns_msg_getflag(*ret_message, ns_f_tc) &&
           ns_msg_getflag(*ret_message, ns_f_opcode) == opcode;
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
        return err_set(
            err, RC_AUTH,
            "BADTIME: the clocks of the node and the server differ by %" PRIu64 " seconds",
            distance(now_s, tsig->other_len == TIME_BYTES ? get_be(tsig->other, TIME_BYTES)
                                                          : tsig->time_s));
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
int dns_wire_read_update(const struct buf *message, const struct tsig_key *key,
                         const struct tsig_mac *request_mac, uint64_t now_s, struct err_info *err)
{
    ns_msg parsed;
    if (!open_response(message, ns_o_update, &parsed)) {
        return err_set(err, RC_INVALID, "the response is malformed");
    }
    struct tsig_record tsig = {0};
    bool is_signed = find_tsig(&parsed, &tsig);
    int rcode = ns_msg_getflag(parsed, ns_f_rcode);
    if (is_signed && tsig.error != 0) {
        return describe_tsig_error(&tsig, now_s, err);
    }
    if (rcode != ns_r_noerror) {
        /* A server that forwards updates reports a lost response as SERVFAIL. */
        return err_set(err, rcode == ns_r_servfail ? RC_INVALID : RC_AUTH, "%s%s",
                       dns_wire_rcode_name(rcode), update_error_cause(rcode));
    }
    struct tsig_mac expected = {0};
    if (!is_signed || !compute_mac(message, key, &tsig, request_mac, &expected) ||
        expected.len != tsig.mac_len || !crypto_equal(expected.bytes, tsig.mac, expected.len)) {
        return err_set(err, RC_INVALID, "the response has no valid TSIG signature");
    }
    if (distance(now_s, tsig.time_s) > tsig.fudge_s) {
        return err_set(err, RC_INVALID,
                       "BADTIME: the time of the response differs by %" PRIu64 " seconds",
                       distance(now_s, tsig.time_s));
    }
    return RC_OK;
}

static bool read_name_data(const ns_msg *message, const ns_rr *record, char out[NS_MAXDNAME])
{
    if (record->rdlength == 0 || dn_expand(ns_msg_base(*message), ns_msg_end(*message),
                                           record->rdata, out, NS_MAXDNAME) != record->rdlength) {
        return false;
    }
    ascii_lower(out, strlen(out));
    return true;
}

/* Returns NULL for data that DNS-01 has no use for, such as a TXT record of several strings. */
static json_t *read_value(const ns_msg *message, const ns_rr *record)
{
    char text[NS_MAXDNAME];
    if (record->type == ns_t_txt && record->rdlength > 0 &&
        record->rdata[0] == record->rdlength - 1 &&
        memchr(record->rdata, '\0', record->rdlength) == NULL) {
        return json_stringn((const char *)record->rdata + 1, record->rdata[0]);
    }
    if (record->type == ns_t_ns && read_name_data(message, record, text) &&
        acme_dns_is_name(text)) {
        return json_string(text);
    }
    if ((record->type == ns_t_a && record->rdlength == NS_INADDRSZ) ||
        (record->type == ns_t_aaaa && record->rdlength == NS_IN6ADDRSZ)) {
        int family = record->type == ns_t_a ? AF_INET : AF_INET6;
        return json_string(inet_ntop(family, record->rdata, text, sizeof(text)));
    }
    return NULL;
}

static bool read_section(ns_msg *message, ns_sect section, const char *name, int type,
                         struct dns_response *response)
{
    for (int i = 0; i < ns_msg_count(*message, section); i++) {
        ns_rr record;
        if (ns_parserr(message, section, i, &record) != 0) {
            return false;
        }
        if (record.rr_class != ns_c_in) {
            continue;
        }
        ascii_lower(record.name, strlen(record.name));
        bool is_answer = section == ns_s_an && strcmp(record.name, name) == 0;
        if (record.type == ns_t_soa && acme_dns_is_name(record.name) &&
            acme_dns_is_within(name, record.name)) {
            memcpy(response->zone, record.name, strlen(record.name) + 1);
        } else if (is_answer && record.type == ns_t_cname) {
            if (!read_name_data(message, &record, response->alias)) {
                return false;
            }
        } else if (is_answer && record.type == type) {
            (void)json_array_append_new(response->values, read_value(message, &record));
            response->ttl_s = MAX(response->ttl_s, record.ttl);
        }
    }
    return true;
}

bool dns_wire_read(const struct buf *message, const char *name, int type,
                   struct dns_response *ret_response)
{
    ns_msg parsed;
    ns_rr question;
    if (!open_response(message, ns_o_query, &parsed)) {
        return false;
    }
    *ret_response = (struct dns_response){.rcode = ns_msg_getflag(parsed, ns_f_rcode),
                                          .is_authoritative = ns_msg_getflag(parsed, ns_f_aa)};
    if (ret_response->rcode != ns_r_noerror && ret_response->rcode != ns_r_nxdomain) {
        return true; /* an error may lack the question */
    }
    ret_response->values = json_array();
    if (ns_parserr(&parsed, ns_s_qd, 0, &question) == 0 && question.type == type &&
        strcasecmp(question.name, name) == 0 &&
        read_section(&parsed, ns_s_an, name, type, ret_response) &&
        read_section(&parsed, ns_s_ns, name, type, ret_response)) {
        return true;
    }
    json_decref(ret_response->values);
    ret_response->values = NULL;
    return false;
}
