/* unit: node_control */
/*
 * DNS responses during a DNS-01 challenge, and the addresses of DNS servers in Settings.
 *
 * The input is read as the response to each type of query about _acme-challenge.a.test or a.test,
 * and to a signed update. Text for logs and status must be printable ASCII.
 */
#include "node/base/mem.h"
#include "node/control/dns/dns_client.h"
#include "proto/validate/acme_dns.h"

#include <string.h>

enum { NOW_S = 1700000000 };

static void check_printable(const char *text)
{
    for (; *text != '\0'; text++) {
        ASSERT(*text >= ' ' && *text <= '~');
    }
}

static void read_query_response(const struct buf *message, const char *name, int type)
{
    struct dns_response response;
    if (!dns_wire_read(message, name, type, &response)) {
        return;
    }
    check_printable(response.alias);
    check_printable(dns_wire_rcode_name(response.rcode));
    ASSERT(response.zone[0] == '\0' || acme_dns_is_within(name, response.zone));
    for (size_t i = 0; type == ns_t_ns && i < json_array_size(response.values); i++) {
        ASSERT(acme_dns_is_name(json_string_value(json_array_get(response.values, i))));
    }
    json_decref(response.values);

    /* Whatever name passes the check can be written. */
    struct buf update;
    buf_init(&update, NS_MAXMSG);
    const struct txt_update change = {.zone = name, .name = response.alias, .value = "v"};
    ASSERT(dns_wire_update(&update, 1, &change) == acme_dns_is_name(response.alias));
    buf_deinit(&update);
}

/* The seed `update` is signed with the secret "secret". */
static void read_update_response(const struct buf *message, const char *secret, bool may_succeed)
{
    const struct tsig_key key = {"key", "hmac-sha256", (const uint8_t *)secret, strlen(secret)};
    const struct tsig_mac request_mac = {.len = 32};
    struct err_info err = {0};
    int rc = dns_wire_read_update(message, &key, &request_mac, NOW_S, &err);
    ASSERT(rc == RC_OK ? may_succeed : err.text[0] != '\0');
    check_printable(err.text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const int types[] = {ns_t_txt, ns_t_ns, ns_t_a, ns_t_aaaa, ns_t_cname, ns_t_soa};
    const struct buf message = {.data = unconst(data), .len = size};
    for (size_t i = 0; i < ARRAY_LEN(types); i++) {
        read_query_response(&message, "_acme-challenge.a.test", types[i]);
        read_query_response(&message, "a.test", types[i]);
    }
    read_update_response(&message, "secret", true);
    read_update_response(&message, "another secret", false);

    char *text = mem_strndup(size > 0 ? (const char *)data : "", size);
    struct acme_dns_server server;
    if (acme_dns_parse_server(text, &server)) {
        ASSERT(server.port != 0);
        check_printable(server.host);
    }
    mem_free(text);
    return 0;
}
