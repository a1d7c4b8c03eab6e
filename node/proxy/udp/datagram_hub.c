/*
 * Creates the state for datagrams between nodes, publishes its keys and reports its counters.
 */
#include "node/proxy/udp/datagram_hub.h"

#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/proxy/udp/datagram_nodes.h"

struct hub_secrets {
    struct qsbr_node retired;
    uint64_t serial; /* from 1 */
    struct datagram_secrets secrets;
};

static void hub_secrets_free(struct qsbr_node *node)
{
    struct hub_secrets *secrets = CONTAINER_OF(node, struct hub_secrets, retired);
    crypto_wipe(secrets, sizeof(*secrets));
    mem_free(secrets);
}

static void publish_secrets(struct proxy *proxy, const uint8_t *keys, size_t count)
{
    struct hub_secrets *old = proxy->hub->secrets;
    struct hub_secrets *next = mem_new(sizeof(*next));
    next->serial = old != NULL ? old->serial + 1 : 1;
    datagram_secrets_init(&next->secrets, old != NULL ? &old->secrets : NULL, keys, count);
    proxy->hub->secrets = next;
    if (old != NULL) {
        qsbr_defer(&proxy->catalog.qsbr, &old->retired, hub_secrets_free);
    }
}

void datagram_hub_update_keys(struct proxy *proxy)
{
    const struct hop_ring *ring = proxy->hop_keys;
    if (proxy->hub != NULL && ring != NULL && ring->keys.count != 0) {
        publish_secrets(proxy, (const uint8_t *)ring->keys.keys, ring->keys.count);
    }
}

void datagram_hub_init(struct proxy *proxy, envelope_handler on_envelope)
{
    struct datagram_hub *hub = mem_new(sizeof(*hub));
    hub->tag = datagram_node_tag(proxy->node_name);
    hub->on_envelope = on_envelope;
    hub->replays = envelope_replays_new();
    rng_secret(hub->hash_key, sizeof(hub->hash_key));
    proxy->hub = hub;
    datagram_hub_update_keys(proxy);
    if (hub->secrets == NULL) {
        uint8_t key[HOP_KEY_BYTES];
        rng_secret(key, sizeof(key));
        publish_secrets(proxy, key, 1);
        crypto_wipe(key, sizeof(key));
    }
    for (size_t i = 0; i < proxy->worker_count; i++) {
        struct datagram_hop *hop = mem_lines(sizeof(*hop));
        hop->worker = proxy->workers[i];
        hop->generation = (uint32_t)(rng_secret_u64() >> 40);
        proxy->workers[i]->datagram_hop = hop;
    }
}

void datagram_hub_deinit(struct proxy *proxy)
{
    for (size_t i = 0; i < proxy->worker_count; i++) {
        struct datagram_hop *hop = proxy->workers[i]->datagram_hop;
        datagram_keys_free(hop->keys);
        mem_free(hop->buffers);
        mem_free(hop->outbox);
        MEM_FREE(proxy->workers[i]->datagram_hop);
    }
    struct hub_secrets *secrets = proxy->hub->secrets;
    hub_secrets_free(&secrets->retired);
    mem_free(proxy->hub->nodes);
    mem_free(proxy->hub->replays);
    mem_free(proxy->hub->problem);
    MEM_FREE(proxy->hub);
}

struct datagram_keys *datagram_hub_keys(struct worker *worker)
{
    struct datagram_hop *hop = worker->datagram_hop;
    worker_online(worker);
    const struct hub_secrets *secrets = worker->proxy->hub->secrets;
    if (UNLIKELY(hop->keys_serial != secrets->serial)) {
        datagram_keys_free(hop->keys);
        hop->keys = datagram_keys_new(&secrets->secrets);
        hop->keys_serial = secrets->serial;
    }
    return hop->keys;
}

void hub_count_refusal(struct worker *worker, int rc)
{
    if (rc == RC_AUTH) {
        hub_count(worker, HUB_UNAUTHENTICATED);
    } else {
        hub_count(worker, rc == RC_TIMEOUT ? HUB_EXPIRED : HUB_MALFORMED);
    }
}

void datagram_hub_metrics(const struct proxy *proxy, struct buf *out)
{
    static const struct {
        const char *metric;
        const char *labels;
        const char *help;
    } rows[] = {
#define X(name, metric, labels, help) {metric, labels, help},
        HUB_STAT_TABLE(X)
#undef X
    };
    static const struct buf no_labels;
    for (size_t row = 0; row < ARRAY_LEN(rows); row++) {
        uint64_t sum = 0;
        for (size_t i = 0; i < proxy->worker_count; i++) {
            sum += counter_read(&proxy->workers[i]->datagram_hop->stats[row]);
        }
        if (rows[row].help[0] != '\0') {
            text_family(out, rows[row].metric, "counter", rows[row].help);
        }
        text_series(out, rows[row].metric, &no_labels, rows[row].labels, sum);
    }
}
