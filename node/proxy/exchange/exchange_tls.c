/*
 * Schemes, misdirected requests and client certificates; see exchange_tls.h.
 */
#include "node/proxy/exchange/exchange_tls.h"

#include "node/base/mem.h"
#include "node/proxy/api/proxy_explain.h"
#include "node/proxy/exchange/exchange_int.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/identity.h"
#include "node/proxy/exchange/tls_changes.h"
#include "node/proxy/exchange/tls_client.h"
#include "node/proxy/route/local_copy.h"
#include "node/proxy/worker/proxy_int.h"

/* The same over TLS: host, path and query are kept, the port is that of the TLS listener. */
static enum reason redirect_to_tls(struct exchange *exchange,
                                   const struct exchange_request *request,
                                   struct exchange_answer *answer)
{
    struct buf *lines = &exchange->worker->lines;
    buf_reset(lines);
    identity_strip_query(exchange, &request->message);
    size_t mark = http_fields_open(lines, "Location");
    h1_put_https_url(lines, request->message.head, request->message.bytes,
                     https_port_for(exchange, request));
    http_fields_close(lines, mark);
    if (lines->full) {
        return REASON_URI_TOO_LONG;
    }
    answer->fields = http_fields_of(lines);
    answer->status = exchange->rule->redirect_status;
    return REASON_REDIRECT;
}

/* Nobody has shown one here, however plain requests are meant to be treated. */
static enum reason without_certificate(const struct rule *rule)
{
    bool required = rule->client_cert != NULL && rule->client_cert->required;
    return required ? REASON_CLIENT_CERTIFICATE : REASON_NONE;
}

static enum reason check_plain(struct exchange *exchange, const struct exchange_request *request,
                               struct exchange_answer *answer)
{
    const struct rule *rule = exchange->rule;
    if (rule->termination == PROXY_PLAIN) {
        return REASON_NONE;
    }
    if (rule->is_offloaded && request->peer->port_len == 3 &&
        memcmp(request->peer->port, "443", 3) == 0) {
        exchange->secure = true;
    }
    if (exchange->secure && rule->termination != PROXY_PASSTHROUGH) {
        return without_certificate(rule); /* a trusted proxy had it over TLS */
    }
    if (rule->insecure == PROXY_INSECURE_REDIRECT) {
        FILTER_STEP(exchange, "tls.insecure is Redirect");
        return redirect_to_tls(exchange, request, answer);
    }
    bool allowed = rule->insecure == PROXY_INSECURE_ALLOW && rule->termination != PROXY_PASSTHROUGH;
    if (allowed) {
        return without_certificate(rule);
    }
    FILTER_STEP(exchange, "tls.insecure is Deny: plain requests find no route");
    FILTER_CAUSE(exchange, "the route is there for TLS only");
    return REASON_NO_ROUTE;
}

/* ---- certificates of clients ---- */

bool exchange_passes_mtls(const struct exchange *exchange, const struct exchange_request *request,
                          const struct rule *rule)
{
    /* The handshake has not used the CA of a misdirected rule. */
    if (rule->client_cert == NULL || request->tls == NULL || rule->misdirected) {
        return without_certificate(rule) == REASON_NONE;
    }
    return exchange->trace != NULL || tls_client_is_allowed(exchange->worker, request->tls,
                                                            rule->client_cert, rule->route->name);
}

bool exchange_host_has_mtls(const struct exchange *exchange)
{
    if (UNLIKELY(exchange->trace != NULL)) {
        return exchange->trace->host_has_mtls;
    }
    const struct tls_policy *policy = tls_policy_of_host(exchange->worker, exchange->host);
    return policy != NULL && tls_policy_asks_for_certificate(policy);
}

/* A browser reuses another host's connection if the certificate covers both. */
static bool lacks_protocol(struct exchange *exchange, const struct exchange_request *request)
{
    const struct host_tls *own = exchange->host->tls;
    if (request->message.version == HTTP_2 &&
        !host_offers_http2(own, worker_defaults(exchange->worker))) {
        return !tls_changes_leave_protocol(exchange, request) &&
               request->tls->server_name[0] != '\0';
    }
    return UNLIKELY(request->message.version == HTTP_3) && own != NULL && own->http3_off &&
           !tls_changes_leave_protocol(exchange, request);
}

/* Groups of different sets ignore each other, so no tenant can put another's hosts in a group. */
__attribute__((noinline)) static bool is_in_other_group(const struct exchange *exchange,
                                                        const struct exchange_request *request)
{
    const char *server_name = request->tls->server_name;
    const struct host *named =
        server_name[0] != '\0'
            ? hosts_find_tls(&exchange->worker->catalog->hosts, request->table, server_name)
            : NULL;
    if (host_is_forwarded(named)) {
        named = host_local_copy(named, request->table, true);
    }
    const struct host_tls *own = exchange->host->tls;
    return named != NULL && named->tls != NULL && named->tls->group_set == own->group_set &&
           named->tls->group_name != own->group_name;
}

enum reason exchange_check_scheme(struct exchange *exchange, const struct exchange_request *request,
                                  struct exchange_answer *answer)
{
    const struct rule *rule = exchange->rule;
    if (request->tls == NULL) {
        return check_plain(exchange, request, answer);
    }
    exchange->secure = true;
    if (rule->termination == PROXY_PLAIN) {
        FILTER_STEP(exchange, "the route has no TLS (tls.termination is None)");
        FILTER_CAUSE(exchange, "the route is there for plain HTTP only");
        return REASON_NO_ROUTE;
    }
    if (rule->termination == PROXY_PASSTHROUGH && exchange->trace == NULL) {
        return tls_changes_check_relayed(exchange, request);
    }
    if (rule->termination == PROXY_PASSTHROUGH || rule->misdirected) {
        FILTER_CAUSE(exchange, "the route's TLS policy is not that of its host");
        return REASON_MISDIRECTED;
    }
    if (UNLIKELY(exchange->trace != NULL)) { /* a dry run has no handshake to check */
        if (rule->client_cert != NULL) {
            FILTER_STEP(exchange, "the result assumes a certificate that tls.clientAuth accepts%s",
                        rule->client_cert->required ? "" : ", or none");
        }
        return REASON_NONE;
    }
    enum reason reason = tls_changes_check_policy(exchange, request, exchange->host);
    if (reason != REASON_NONE) {
        return reason;
    }
    if (lacks_protocol(exchange, request) ||
        (UNLIKELY(rule->in_connection_group) && is_in_other_group(exchange, request))) {
        return REASON_MISDIRECTED;
    }
    return rule->client_cert == NULL || tls_client_is_allowed(exchange->worker, request->tls,
                                                              rule->client_cert, rule->route->name)
               ? REASON_NONE
               : REASON_CLIENT_CERTIFICATE;
}

/* ---- what the endpoint learns ---- */

static void put_peer(struct buf *lines, const struct client_tls *tls)
{
    struct tls_peer peer;
    http_fields_add(lines, "X-SSL", "1");
    if (!tls_engine_peer(tls->engine, &peer)) {
        return;
    }
    char *subject = tls_engine_peer_name(tls->engine, TLS_PEER_SUBJECT);
    char *issuer = tls_engine_peer_name(tls->engine, TLS_PEER_ISSUER);
    http_fields_add(lines, "X-SSL-Client-Verify", "0");
    http_fields_add(lines, "X-SSL-Client-DN", subject);
    http_fields_add(lines, "X-SSL-Client-CN", peer.common_name);
    http_fields_add(lines, "X-SSL-Issuer", issuer);
    http_fields_add(lines, "X-SSL-Client-Serial", peer.serial);
    http_fields_add(lines, "X-SSL-Client-SHA256", peer.fingerprint);
    http_fields_add(lines, "X-SSL-Client-NotBefore", peer.not_before);
    http_fields_add(lines, "X-SSL-Client-NotAfter", peer.not_after);
    mem_free(subject);
    mem_free(issuer);
    size_t mark = http_fields_open(lines, "X-SSL-Client-DER");
    (void)tls_engine_peer_der(tls->engine, lines);
    http_fields_close(lines, mark);
}

void exchange_tell_tls(struct exchange *exchange, const struct exchange_request *request,
                       struct buf *lines)
{
    const struct client_cert *wanted = exchange->rule->client_cert;
    identity_strip_head(exchange, &request->message, true);
    if (wanted == NULL || !wanted->tell || request->tls == NULL || exchange->trace != NULL) {
        return;
    }
    put_peer(lines, request->tls);
}
