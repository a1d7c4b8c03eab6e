/*
 * Counters of core and driver as Prometheus text.
 */
#include "gossip/core/counters.h"
#include "gossip/core/gossip.h"
#include "gossip/net/net_impl.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"

#include <stdio.h>

/* ---- See the header ---- */

enum { PEERS_MAX = 2 * GOSSIP_MEMBERS_MAX };

static struct traffic *find(const struct traffic *table, uint64_t id)
{
    struct traffic *found = NULL;
    HASH_FIND(hh, table, &id, sizeof(id), found);
    return found;
}

void traffic_count(struct traffic **table, uint64_t id, enum traffic_way way, size_t len)
{
    struct traffic *peer = find(*table, id);
    if (peer == NULL) {
        if (HASH_COUNT(*table) >= PEERS_MAX) {
            return;
        }
        peer = mem_new(sizeof(*peer));
        peer->id = id;
        HASH_ADD(hh, *table, id, sizeof(peer->id), peer);
    }
    peer->bytes[way] += len;
}

uint64_t traffic_of(const struct traffic *table, uint64_t id, enum traffic_way way)
{
    const struct traffic *peer = find(table, id);
    return peer != NULL ? peer->bytes[way] : 0;
}

void traffic_clear(struct traffic **table)
{
    struct traffic *peer, *next;
    HASH_ITER (hh, *table, peer, next) {
        HASH_DEL(*table, peer);
        mem_free(peer);
    }
}

/* ---- all metrics ---- */

static void put_core(const struct gossip_net *net, struct buf *out)
{
    static const char *const helps[] = {
#define X(name, help) help,
        CORE_COUNTERS(X)
#undef X
    };
    const struct gossip_counter *counters = NULL;
    size_t count = gossip_counters(net->core, &counters);
    for (size_t i = 0; i < count; i++) {
        char name[128];
        (void)snprintf(name, sizeof(name), "skein_gossip_%s_total", counters[i].name);
        text_counter(out, name, helps[i], counters[i].value);
    }
}

static void put_dropped(const struct gossip_net *net, struct buf *out)
{
    static const char name[] = "skein_gossip_datagrams_dropped_total";
    const struct net_counters *counters = &net->counters;
    text_family(out, name, "counter", "Incoming gossip datagrams that were dropped.");
    for (int i = SEAL_OK + 1; i < SEAL_RESULT_COUNT; i++) {
        if (i != SEAL_CONTROL) {
            text_sample(out, name, TEXT_LABELS("reason", seal_result_name((enum seal_result)i)),
                        counters->dropped[i]);
        }
    }
    text_sample(out, name, TEXT_LABELS("reason", "undecodable"), counters->malformed);
    text_sample(out, name, TEXT_LABELS("reason", "test"), counters->dropped_for_test);
    uint64_t too_big = net->dgram != NULL ? dgram_counters(net->dgram)->received_too_big : 0;
    text_sample(out, name, TEXT_LABELS("reason", "too_big"), too_big);
}

static void put_streams(const struct gossip_net *net, struct buf *out)
{
    static const char *const directions[2] = {"out", "in"};
    static const char opened[] = "skein_gossip_streams_total";
    static const char ended[] = "skein_gossip_streams_ended_total";
    const struct net_counters *counters = &net->counters;
    text_family(out, opened, "counter", "Gossip connections opened.");
    text_sample(out, opened, TEXT_LABELS("direction", "out"), counters->channels_out);
    text_sample(out, opened, TEXT_LABELS("direction", "in"), counters->channels_in);
    text_family(out, ended, "counter", "Gossip connections ended by the peer or by an error.");
    for (int dir = 0; dir < 2; dir++) {
        for (int i = CHANNEL_CLOSED + 1; i < CHANNEL_END_COUNT; i++) {
            text_sample(out, ended,
                        TEXT_LABELS("direction", directions[dir], "reason",
                                    channel_end_name((enum channel_end)i)),
                        counters->ends[dir][i]);
        }
    }
    text_counter(out, "skein_gossip_streams_refused_total",
                 "Gossip connections refused at the connection limit.",
                 counters->channels_in_refused);
    text_gauge(out, "skein_gossip_streams", "Gossip connections that are open or closing.",
               (unsigned)HASH_COUNT(net->links));
}

void gossip_net_metrics(const struct gossip_net *net, struct buf *out)
{
    put_core(net, out);
    put_dropped(net, out);
    put_streams(net, out);
    const struct seal_counters *seal = seal_counters(net->seal);
    text_counter(out, "skein_gossip_challenges_sent_total",
                 "Authentication challenges sent to newly started peers.", seal->challenges);
    text_counter(out, "skein_gossip_proofs_sent_total",
                 "Responses sent to authentication challenges.", seal->proofs);
    text_counter(out, "skein_gossip_notices_sent_total",
                 "Notices sent to peers that use a different cluster key.", seal->notices);
    text_counter(out, "skein_gossip_unencodable_total",
                 "Gossip messages that exceeded the size limit.", net->counters.unencodable);
    if (net->dgram != NULL) {
        text_counter(out, "skein_gossip_send_failures_total",
                     "Gossip datagrams that could not be sent.",
                     dgram_counters(net->dgram)->send_dropped);
    }
}
