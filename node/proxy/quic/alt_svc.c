/*
 * Settings.tls.http3: advertises HTTP/3 with Alt-Svc (RFC 7838) to clients that can reach it.
 *
 * The row lies below the header edits, so that they can replace or delete the field, and above the
 * cache, so that no stored response contains it.
 */
#include "node/http/uri.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/quic/proxy_http3.h"
#include "node/proxy/quic/quic_tables.h"
#include "node/proxy/worker/proxy_int.h"

#include <stdio.h>

enum { DEFAULT_PORT = 443, VALUE_BYTES_MAX = 32 };

#define MAX_AGE "86400"

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    Skein__SettingsTls *tls = from->settings->tls;
    *ret_config = tls != NULL && tls->http3 ? tls : NULL;
    return RC_OK;
}

/* QUIC has no PROXY header, so the node drops the datagrams of a load balancer that sends one. */
static bool may_have_proxy_header(const struct filter *filter, const struct quic_table *listener)
{
    const struct exchange *exchange = filter->exchange;
    const struct cidr_set *trusted = exchange->worker->proxy->proxy_trusted;
    if (listener->greeting != PROXY_GREETING_TRUSTED || trusted == NULL) {
        return listener->greeting == PROXY_GREETING_ALWAYS;
    }
    /* A node that relays TLS does not report how the connection reached it. */
    struct addr peer;
    return filter->request->arrival != ARRIVED_DIRECTLY ||
           !exchange->client->ops->peer(exchange->client, &peer) || cidr_set_has(trusted, &peer);
}

static bool client_can_reach_quic(const struct filter *filter)
{
    const struct exchange *exchange = filter->exchange;
    const struct exchange_request *request = filter->request;
    if (request->tls == NULL || exchange->trace != NULL || crash_is_blocked(QUIC_CRASH_SUBJECT) ||
        (exchange->peer_trusted && fwd_is_proxied(request->message.head))) {
        return false;
    }
    if (request->message.version == HTTP_3) {
        return true;
    }
    const struct quic_table *listener = quic_tables_find(exchange->worker, request->table);
    return listener != NULL && !may_have_proxy_header(filter, listener);
}

/* Only the authority names the public port, which a load balancer or NAT may have translated.
 * Returns 0 if it is invalid. */
static uint16_t public_port(const struct http_message *request)
{
    const struct h1_head *head = request->head;
    const char *authority = request->bytes + head->host.off;
    char name[URI_HOST_MAX + 1];
    struct uri_host host = {.port = -1};
    if (memchr(authority, ':', head->host.len) != NULL &&
        uri_host_canon(authority, head->host.len, name, &host) != RC_OK) {
        return 0;
    }
    return host.port < 0 ? DEFAULT_PORT : (uint16_t)host.port;
}

/* Saves the field's value. The hook runs again for a request that has waited for its host. */
static enum reason on_arrival(struct filter *filter)
{
    if (filter_state(filter, NULL) != NULL || !client_can_reach_quic(filter)) {
        return REASON_NONE;
    }
    static const char usual[] = "h3=\":443\"; ma=" MAX_AGE;
    uint16_t port = public_port(&filter->request->message);
    if (port == DEFAULT_PORT) {
        (void)filter_save(filter, usual, sizeof(usual));
    } else if (port != 0) {
        char value[VALUE_BYTES_MAX];
        int len = snprintf(value, sizeof(value), "h3=\":%u\"; ma=" MAX_AGE, (unsigned)port);
        (void)filter_save(filter, value, (size_t)len + 1);
    }
    return REASON_NONE;
}

/* Returns whether it has added the field. */
static bool advertise(struct filter *filter)
{
    static const char name[] = "Alt-Svc";
    const char *value = filter_state(filter, NULL);
    const struct host *host = filter->exchange->host;
    /* A gRPC client has no use for it, and would report it as metadata. */
    if (value == NULL || filter->exchange->grpc || host == NULL || host->tls == NULL ||
        host->tls->http3_off || host->tls->passthrough != NULL) {
        return false;
    }
    http_fields_remove(filter->added, name, strlen(name), false); /* an auth service's */
    http_fields_add(filter->added, name, value);
    return true;
}

static enum reason on_response(struct filter *filter)
{
    if (advertise(filter)) {
        h1_drop_id(filter->response->head, H1_ALT_SVC); /* it names the endpoint's own ports */
    }
    return REASON_NONE;
}

static enum reason on_local_response(struct filter *filter)
{
    if (filter->answer->reason != REASON_MISDIRECTED) { /* RFC 7838 6 */
        (void)advertise(filter);
    }
    return REASON_NONE;
}

FILTER(alt_svc) = {
    .name = "Settings.tls.http3",
    .compile = compile,
    .on = {[FILTER_ARRIVAL] = on_arrival,
           [FILTER_RESPONSE] = on_response,
           [FILTER_LOCAL_RESPONSE] = on_local_response},
};
