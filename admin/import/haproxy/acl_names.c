/*
 * Checks the samples of ACLs and set-var lines, which no translator reads if no rule uses them.
 */
#include "admin/import/haproxy/rules.h"

/* The names of HAProxy 1.5 to 3.3 as shell patterns. A family of rare names is one pattern. */
static const char fetches[] =
    "*.timer.* 51d.* accept_date acl act_conn always_false always_true avg_queue base base32 "
    "base32+src baseq bc[._]* be_* bin bool bs.* bytes_in bytes_out capture.req.hdr "
    "capture.req.method capture.req.uri capture.req.ver capture.res.hdr capture.res.ver connslots "
    "cook cook_cnt cook_val cookie cpu_* cur_* da-csv-fetch date date_us distcc_body distcc_param "
    "dst dst_conn dst_is_local dst_port dump_all_vars env fc[._]* fcgi.docroot fcgi.index fe_* "
    "fs.* hdr hdr_cnt hdr_ip hdr_val hostname http_auth http_auth_bearer http_auth_group "
    "http_auth_pass http_auth_type http_auth_user http_first_req int internal.* ipv4 ipv6 last_* "
    "lat_* lua.* meth method nbproc nbsrv path pathq payload payload_lv pid prio_class "
    "prio_offset proc query queue quic_enabled rand rdp_cookie rdp_cookie_cnt rep_ssl_hello_type "
    "req.body req.body_len req.body_param req.body_size req.bytes_in req.bytes_out req.cook "
    "req.cook_cnt req.cook_names req.cook_val req.fhdr req.fhdr_cnt req.hdr req.hdr_cnt "
    "req.hdr_ip req.hdr_names req.hdr_val req.hdrs req.hdrs_bin req.len req.payload "
    "req.payload_lv req.proto_http req.rdp_cookie req.rdp_cookie_cnt req.ssl_* req.ver req_len "
    "req_proto_http req_rdp_cookie req_rdp_cookie_cnt req_ssl_hello_type req_ssl_sni req_ssl_ver "
    "req_ver request_date res.body res.body_len res.body_size res.bytes_in res.bytes_out "
    "res.cache_hit res.cache_name res.comp res.comp_algo res.cook res.cook_cnt res.cook_names "
    "res.cook_val res.fhdr res.fhdr_cnt res.hdr res.hdr_cnt res.hdr_ip res.hdr_names res.hdr_val "
    "res.hdrs res.hdrs_bin res.len res.payload res.payload_lv res.ssl_hello_type res.ver resp_ver "
    "sc[012]_* sc_* scook scook_cnt scook_val server_status set-cookie shdr shdr_cnt shdr_ip "
    "shdr_val so_id so_name spoe.engine-id src src_* srv_* ssl_[cfs]_* ssl_bc* ssl_fc ssl_fc_* "
    "status stopping str table_avl table_cnt term_events tgroup thread txn.* unique-id uptime url "
    "url32 url32+src url_ip url_param url_port urlp urlp_val uuid var wait_end waiting_entity "
    "wurfl-* ";

static const char converters[] =
    "51d.single add add_item aes_* and b64dec base2 base64 be2dec be2hex bool bytes capture-req "
    "capture-res concat cpl crc32 crc32c cut_crlf da-csv-conv date debug digest div djb2 eth.* "
    "even fe_exists field fix_* has_ctl hex hex2i hmac host_only htonl http_date iif in_table "
    "ip.* ipmask json json_query jwt_* language le2dec length lower ltime ltrim lua.* map* mod "
    "mqtt_* ms_ltime ms_utime mul nbsrv neg not odd or param port_only protobuf regsub reverse "
    "reverse_dom rfc7239_* rtrim sdbm secure_memcmp set-var sha1 sha2 srv_is_up srv_queue strcmp "
    "sub table_* tcp.* ub64dec ub64enc ungrpc unset-var upper url_dec url_enc us_ltime us_utime "
    "utime when word wt6 x509_v_err_str xor xxh3 xxh32 xxh64 ";

/* The method that a keyword such as path_beg names, or "". */
static const char *method_of(struct config *config, const char *keyword)
{
    const char *suffix = strrchr(keyword, '_');
    return suffix != NULL && among(suffix + 1, "beg end sub reg dir dom len") &&
                   among(hap_between(config, keyword, "", suffix),
                         "base cook hdr path scook shdr url urlp")
               ? suffix + 1
               : "";
}

static bool is_variable(const char *name)
{
    static const char *const scopes[] = {"proc.",  "sess.",  "txn.",  "req.",  "res.",
                                         "check.", "psess.", "ptxn.", "preq.", "pres."};
    bool scoped = false;
    for (size_t i = 0; i < ARRAY_LEN(scopes); i++) {
        scoped |= after(name, scopes[i]) != NULL;
    }
    return scoped && strchr(name, '-') == NULL;
}

/* `method` is NULL outside an ACL. */
static const char *expression_error(struct config *config, const char *text, const char **method)
{
    struct list calls = hap_sample(config, text);
    if (calls.count == 0) {
        return hap_printf(config, "has the malformed sample expression \"%s\"", text);
    }
    for (size_t i = 0; i < calls.count && hap_spend(config, 64); i++) {
        const struct call *call = calls.items[i];
        const char *own = i == 0 && method != NULL ? method_of(config, call->name) : "";
        if (*own != '\0') {
            *method = calls.count == 1 ? own : "";
        } else if (!draft_is_listed(call->name, i == 0 ? fetches : converters)) {
            return hap_printf(config, "has the unknown %s %s", i == 0 ? "fetch" : "converter",
                              call->name);
        } else if (among(call->name, "var set-var") && !is_variable(call_arg(call, 0))) {
            return "has a variable name without a scope such as txn., or with a dash";
        }
    }
    return NULL;
}

static const char *acl_error(struct config *config, const struct line *line, size_t at, size_t end)
{
    if (at >= end) {
        return "has no fetch";
    }
    const char *method = "";
    const char *error = expression_error(config, word(line, at++), &method);
    while (error == NULL && at < end && *word(line, at) == '-') {
        const char *flag = word(line, at++);
        if (same(flag, "--")) {
            break;
        }
        method = same(flag, "-m") ? word(line, at) : method;
        at += among(flag, "-f -m -u");
        if (!among(flag, "-f -m -u -i -n -M")) {
            error = hap_printf(config, "has the unknown flag %s", flag);
        } else if (same(flag, "-m") &&
                   !among(method, "str beg end sub reg regm found int dir dom len bool ip bin")) {
            error = hap_printf(config, "has the unknown match method \"%s\"", method);
        }
    }
    for (; error == NULL && at < end && same(method, "reg"); at++) {
        if (hap_group_count(config, word(line, at)) < 0) {
            error = "has a regular expression that is invalid or too long";
        }
    }
    return error;
}

static const char *assignment_error(struct config *config, const struct line *line, size_t at)
{
    struct list calls = hap_sample(config, word(line, at));
    const struct call *call = calls.count == 1 ? calls.items[0] : NULL;
    if (call == NULL || !among(call->name, "set-var set-var-fmt") ||
        !is_variable(call_arg(call, 0))) {
        return "has a variable name without a scope such as txn., or with a dash";
    }
    if (hap_position(line, at + 1, "if unless") != at + 2) {
        return "must set a variable to exactly one value";
    }
    return same(call->name, "set-var") ? expression_error(config, word(line, at + 1), NULL) : NULL;
}

const char *hap_sample_error(struct config *config, const struct line *line)
{
    if (same(word(line, 0), "acl")) {
        return line->variable ? NULL : acl_error(config, line, 2, line->words.count);
    }
    if (line->variable || !among(word(line, 0), "http-request http-response http-after-response "
                                                "tcp-request tcp-response redirect")) {
        return NULL;
    }
    size_t at = after(word(line, 0), "tcp-") != NULL ? 2 : 1;
    const char *error =
        after(word(line, at), "set-var") != NULL ? assignment_error(config, line, at) : NULL;
    at = hap_position(line, hap_position(line, at, "if unless"), "{ !{");
    while (error == NULL && at < line->words.count) {
        size_t end = hap_position(line, at, "}");
        error = acl_error(config, line, at + 1, end);
        at = hap_position(line, end, "{ !{");
    }
    return error;
}
