/*
 * Evaluates open TLS connections after their host has changed; see tls_changes.h.
 */
#include "node/proxy/exchange/tls_changes.h"

#include "node/base/host_address.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/log/tls_info.h"
#include "node/proxy/route/local_copy.h"
#include "node/proxy/route/server_name.h"
#include "node/proxy/worker/proxy_int.h"
#include "node/tls/tls_recheck.h"

#include <string.h>

const struct tls_policy *tls_policy_of_host(struct worker *worker, const struct host *host)
{
    const struct proxy_tls *defaults = worker_tls(worker);
    if (host != NULL && host->tls != NULL && host->tls->policy != NULL) {
        return host->tls->policy;
    }
    return defaults != NULL ? defaults->policy : NULL;
}

/* The host that a new handshake of this client would select, or NULL. It is a forwarded host if
 * this node has not loaded its settings. */
static const struct host *find_own_host(struct worker *worker, uint64_t table,
                                        const struct client_tls *tls, const struct addr *local)
{
    char text[ADDR_TEXT_MAX];
    bool by_address = tls->server_name[0] == '\0' && local->sa.sa_family != AF_UNSPEC;
    const struct host *host = server_name_host(&worker->catalog->hosts, table, tls->server_name,
                                               by_address ? host_address_format(local, text) : "");
    const struct host *copy = host_is_forwarded(host) ? host_local_copy(host, table, true) : NULL;
    return copy != NULL ? copy : host;
}

static const struct host *own_host(struct exchange *exchange,
                                   const struct exchange_request *request)
{
    struct addr local = {0};
    if (request->tls->server_name[0] == '\0') {
        exchange->client->ops->local(exchange->client, &local);
    }
    return find_own_host(exchange->worker, request->table, request->tls, &local);
}

/* Whether a new connection for this host would carry no HTTP that this node reads. */
static bool is_relayed(const struct host *host)
{
    return host != NULL && host->tls != NULL && host->tls->passthrough != NULL;
}

static enum reason refuse(struct exchange *exchange)
{
    static const char cause[] = "The host's TLS settings have changed, and need a new handshake";
    access_note(exchange, ACCESS_ITEM_CAUSE, cause, strlen(cause));
    exchange->client->ops->reconnect(exchange->client, true);
    return REASON_CLOSED;
}

static bool has_digest(const struct tls_policy *policy, const uint8_t *digest)
{
    return policy != NULL && memcmp(tls_policy_digest(policy), digest, TLS_DIGEST_BYTES) == 0;
}

static __attribute__((noinline, cold)) enum reason recheck(struct exchange *exchange,
                                                           const struct exchange_request *request,
                                                           const struct tls_policy *policy)
{
    struct client_tls *tls = unconst(request->tls);
    /* A certificate that the client has presented to one host must not open another. */
    const struct host *own = own_host(exchange, request);
    if (policy == NULL || is_relayed(own) ||
        !has_digest(tls_policy_of_host(exchange->worker, own), tls_policy_digest(policy))) {
        return REASON_MISDIRECTED;
    }
    enum tls_fit fit = TLS_UNFIT;
    if (!tls->is_unfit) {
        fit = tls_engine_recheck(tls->engine, policy, request->message.version == HTTP_3);
    }
    if (fit == TLS_UNFIT) {
        tls->is_unfit = true;
        return refuse(exchange);
    }
    memcpy(tls->policy, tls_policy_digest(policy), TLS_DIGEST_BYTES);
    if (fit == TLS_FITS_AFTER_RECONNECT) {
        exchange->client->ops->reconnect(exchange->client, false);
    }
    return REASON_NONE;
}

enum reason tls_changes_check_policy(struct exchange *exchange,
                                     const struct exchange_request *request,
                                     const struct host *host)
{
    const struct tls_policy *policy = tls_policy_of_host(exchange->worker, host);
    return has_digest(policy, request->tls->policy) ? REASON_NONE
                                                    : recheck(exchange, request, policy);
}

bool tls_changes_leave_protocol(struct exchange *exchange, const struct exchange_request *request)
{
    const struct host *own = own_host(exchange, request);
    const struct host_tls *tls = own != NULL ? own->tls : NULL;
    bool is_offered = request->message.version == HTTP_2
                          ? host_offers_http2(tls, worker_defaults(exchange->worker))
                          : tls == NULL || !tls->http3_off;
    if (is_offered || is_relayed(own)) {
        return false;
    }
    exchange->client->ops->reconnect(exchange->client, false);
    return true;
}

enum reason tls_changes_check_relayed(struct exchange *exchange,
                                      const struct exchange_request *request)
{
    return own_host(exchange, request) == exchange->host ? refuse(exchange) : REASON_MISDIRECTED;
}

bool tls_changes_need_handshake(struct worker *worker, uint64_t table, const struct client_tls *tls,
                                const struct addr *local)
{
    const struct host *own = find_own_host(worker, table, tls, local);
    const struct tls_policy *policy = tls_policy_of_host(worker, own);
    if (host_is_forwarded(own)) {
        return false;
    }
    return is_relayed(own) || (policy != NULL && tls_engine_lacks_certificate(tls->engine, policy));
}
