/*
 * Keeps the forwarded headers of trusted proxies, drops those of other peers, and notes who sends
 * them.
 */
#include "node/proxy/exchange/forwarded_headers.h"

#include "node/base/log.h"
#include "node/http/forwarded.h"
#include "node/http/fwd_client.h"
#include "node/http/header_alias.h"
#include "node/proxy/exchange/client_address.h"
#include "node/proxy/exchange/proxy_forwarded.h"
#include "node/proxy/route/catalog.h"
#include "node/proxy/route/policy.h"
#include "node/proxy/worker/proxy_int.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

enum { SAMPLE_MS = 10, SAMPLE_COUNT_MAX = 1000, LOG_MS = 60000 };

/* ---- likely proxies: the frequent items of a stream, after Misra and Gries ---- */

static struct {
    pthread_mutex_t lock;
    struct addr peers[LIKELY_PROXIES_MAX];
    uint32_t counts[LIKELY_PROXIES_MAX]; /* 0: the slot is free */
} senders = {.lock = PTHREAD_MUTEX_INITIALIZER};

static void count_sender(const struct addr *peer)
{
    size_t vacant = LIKELY_PROXIES_MAX;
    for (size_t i = 0; i < LIKELY_PROXIES_MAX; i++) {
        if (senders.counts[i] == 0) {
            vacant = i;
        } else if (addr_compare(&senders.peers[i], peer) == 0) {
            senders.counts[i] += senders.counts[i] < SAMPLE_COUNT_MAX;
            return;
        }
    }
    if (vacant < LIKELY_PROXIES_MAX) {
        senders.peers[vacant] = *peer;
        senders.counts[vacant] = 1;
        return;
    }
    for (size_t i = 0; i < LIKELY_PROXIES_MAX; i++) {
        senders.counts[i]--;
    }
}

static void sample_sender(const struct exchange *exchange, const struct addr *client)
{
    static thread_local uint64_t next_ms;
    uint64_t now_ms = worker_now(exchange->worker);
    if (now_ms < next_ms || exchange->trace != nullptr ||
        pthread_mutex_trylock(&senders.lock) != 0) {
        return;
    }
    next_ms = now_ms + SAMPLE_MS;
    struct addr peer = addr_unmapped(client);
    addr_set_port(&peer, 0);
    count_sender(&peer);
    pthread_mutex_unlock(&senders.lock);
}

static int compare_peers(const void *a, const void *b)
{
    return addr_compare(a, b);
}

size_t proxy_likely_proxies(struct addr ret_peers[LIKELY_PROXIES_MAX])
{
    size_t count = 0;
    pthread_mutex_lock(&senders.lock);
    for (size_t i = 0; i < LIKELY_PROXIES_MAX; i++) {
        if (senders.counts[i] != 0) {
            ret_peers[count++] = senders.peers[i];
        }
    }
    pthread_mutex_unlock(&senders.lock);
    qsort(ret_peers, count, sizeof(*ret_peers), compare_peers);
    return count;
}

/* ---- the decision ---- */

static enum reason keep(const struct http_message *request, enum fwd_policy policy,
                        struct buf *added, struct h1_out *out)
{
    if (!fwd_is_proxied(request->head)) {
        return REASON_NONE;
    }
    if (fwd_put_trusted(added, out->peer, policy, request->head, request->bytes) != RC_OK) {
        return REASON_HEADERS_TOO_BIG;
    }
    out->drop |= fwd_drop_trusted(policy);
    out->peer = nullptr;
    return REASON_NONE;
}

static bool names_client(const struct exchange *exchange, const char *value, size_t len)
{
    struct addr named;
    if (addr_parse_ip(value, len, &named) != RC_OK) {
        return false;
    }
    const struct cidr both[] = {cidr_of_addr(&named), cidr_of_addr(&exchange->client_addr)};
    return cidr_compare(&both[0], &both[1]) == 0;
}

/* Most proxies write one header with the address, and pass a client's others on unchanged. */
static void drop_other_addresses(const struct exchange *exchange,
                                 const struct http_message *request,
                                 const struct fwd_source *source)
{
    struct h1_head *head = request->head;
    bool has_chain = (head->present & (H1_BIT(H1_X_FORWARDED_FOR) | H1_BIT(H1_FORWARDED))) != 0;
    if ((head->present & H1_BIT(H1_PROXY_CLAIM)) == 0 || (source == nullptr && !has_chain)) {
        return;
    }
    for (uint32_t i = 0; i < head->field_count; i++) {
        struct h1_field *field = &head->fields[i];
        const char *name = request->bytes + field->name.off;
        if (field->id != H1_PROXY_CLAIM ||
            header_alias_claim(name, field->name.len) != HEADER_CLAIM_ADDRESS) {
            continue;
        }
        bool is_source = source != nullptr && strlen(source->header) == field->name.len &&
                         strncasecmp(name, source->header, field->name.len) == 0;
        field->drop |= !is_source &&
                       !names_client(exchange, request->bytes + field->value.off, field->value.len);
    }
}

static void log_dropped(const struct exchange *exchange, const struct addr *peer)
{
    static thread_local uint64_t next_ms;
    uint64_t now_ms = worker_now(exchange->worker);
    if (now_ms >= next_ms && exchange->trace == nullptr) {
        next_ms = now_ms + LOG_MS;
        char text[ADDR_TEXT_MAX];
        log_info("dropped the forwarded headers of a peer that is not in trustedProxies",
                 "route=%s peer=%s", exchange->rule->route->name, addr_format_ip(peer, text));
    }
}

static void drop(const struct exchange *exchange, const struct exchange_request *request)
{
    struct h1_head *head = request->message.head;
    const struct fwd_source *source = client_address_source(exchange);
    if (source != nullptr) {
        h1_drop_named(head, request->message.bytes, source->header, strlen(source->header));
    }
    if ((head->present & FWD_CLAIMS) == 0) {
        return;
    }
    for (uint32_t i = 0; i < head->field_count; i++) {
        head->fields[i].drop |= (H1_BIT(head->fields[i].id) & FWD_CLAIMS) != 0;
    }
    log_dropped(exchange, request->client);
}

enum reason forwarded_headers_decide(const struct exchange *exchange,
                                     const struct exchange_request *request,
                                     const struct policy_base *base, struct buf *added,
                                     struct h1_out *out)
{
    const struct rule *rule = exchange->rule;
    if (rule->forwarded_set ? rule->appends_for_proxies
                            : worker_defaults(exchange->worker)->appends_for_proxies) {
        const struct fwd_source *source = client_address_source(exchange);
        if (exchange->peer_trusted ||
            (source != nullptr && cidr_set_has(source->trusted, request->client))) {
            drop_other_addresses(exchange, &request->message, source);
            return keep(&request->message, FWD_APPEND, added, out);
        }
        drop(exchange, request);
    } else if (out->policy == FWD_APPEND || out->policy == FWD_IF_NONE) {
        if (exchange->peer_trusted) {
            return keep(&request->message, out->policy, added, out);
        }
        if (base != nullptr && base->trusted != nullptr) {
            out->policy = FWD_REPLACE;
        } else if ((request->message.head->present & H1_BIT(H1_X_FORWARDED_FOR)) != 0) {
            sample_sender(exchange, request->client);
        }
    }
    return REASON_NONE;
}
