/*
 * Decides which of the holder's ports are spread.
 *
 * A node must serve the built-in listeners to get a share. Any other port stays with the holder
 * while one node cannot serve it, so that one route cannot stop the sharing of all others.
 */
#include "node/vip/steering/share.h"

#include "node/vip/steering/steer_probe.h"

#include <string.h>

static bool is_same_port(struct steer_port a, struct steer_port b)
{
    return a.number == b.number && a.protocol == b.protocol && a.more == b.more;
}

struct bucket_set share_ports_among(const struct share_table *table,
                                    const struct steer_spread *list)
{
    struct bucket_set found = {0};
    for (size_t i = 0; i < table->port_count; i++) {
        for (size_t k = 0; k < list->port_count; k++) {
            if (steer_port_covers(list->ports[(i + k) % list->port_count], table->ports[i].port)) {
                bucket_set_add(&found, i);
                break;
            }
        }
    }
    return found;
}

uint64_t share_required_digest(const struct share_offer *offer)
{
    struct steer_spread required = offer->spread;
    required.port_count = offer->required_ports;
    required.is_by_client = false; /* the holder decides that */
    return share_ports_digest(&required);
}

bool share_ports_cover(const struct share_table *table, const struct bucket_set *ports)
{
    struct bucket_set both = share_ports_among(table, &table->spread);
    bucket_set_merge(&both, ports);
    return memcmp(&both, ports, sizeof(both)) == 0;
}

bool share_ports_update(struct sharing *share, struct share_table *next, uint64_t now_ms)
{
    const struct share_table *old = &share->table;
    const struct steer_spread *own = &share->local.offer.spread;
    bool is_same = own->port_count == old->port_count;
    for (size_t i = 0; is_same && i < own->port_count; i++) {
        is_same = is_same_port(own->ports[i], old->ports[i].port);
    }
    if (is_same) {
        return false;
    }
    next->port_count = own->port_count;
    for (size_t i = 0; i < own->port_count; i++) {
        next->ports[i] = (struct share_port){.port = own->ports[i], .state = SHARE_PROBING};
        for (size_t k = 0; k < old->port_count; k++) {
            /* A range that grows or shrinks stays spread, so that its UDP flows do not move. */
            if (steer_port_covers(old->ports[k].port, own->ports[i]) ||
                steer_port_covers(own->ports[i], old->ports[k].port)) {
                next->ports[i] = old->ports[k];
                next->ports[i].port = own->ports[i];
            }
        }
    }
    for (size_t i = 0; i < SHARE_ROWS_MAX; i++) {
        struct share_peer *peer = &share->peers[i];
        peer->passed = peer->failed = peer->report.open = (struct bucket_set){0};
    }
    share->ports_ms = now_ms;
    return true;
}

/* SHARE_PROBING stands for no evidence. Nodes open a port at slightly different times. */
static enum share_state judge_at(const struct sharing *share, const struct share_peer *peer,
                                 size_t index, uint64_t now_ms)
{
    bool is_spread = share->table.ports[index].state == SHARE_ACTIVE;
    bool is_new = !is_spread && now_ms < share->ports_ms + STEER_PROBE_VALID_MS;
    if (!bucket_set_has(&peer->report.open, index)) {
        bool is_brief = is_spread && now_ms < peer->open_ms + SHARE_PATIENCE_MS;
        return is_new || is_brief ? SHARE_PROBING : SHARE_OTHER_PORTS;
    }
    if (bucket_set_has(&peer->passed, index)) {
        return SHARE_ACTIVE;
    }
    return bucket_set_has(&peer->failed, index) && !is_new ? SHARE_PORT_BLOCKED : SHARE_PROBING;
}

struct steer_spread share_ports_judge(const struct sharing *share, struct share_table *next,
                                      uint64_t now_ms)
{
    const struct share_peer *peers[SHARE_ROWS_MAX];
    size_t count = 0;
    for (size_t i = 0; i < SHARE_ROWS_MAX; i++) {
        const struct share_row *row = share_table_find(next, share->peers[i].id);
        if (row != NULL && row->id != share->self && row->state <= SHARE_PROBING) {
            peers[count++] = &share->peers[i];
        }
    }
    struct steer_spread spread = {.seed = next->spread.seed,
                                  .is_by_client = share->local.offer.spread.is_by_client};
    for (size_t i = 0; i < next->port_count; i++) {
        struct share_port verdict = {.port = next->ports[i].port, .state = SHARE_ACTIVE};
        for (size_t k = 0; i >= share->local.offer.required_ports && k < count; k++) {
            enum share_state state = judge_at(share, peers[k], i, now_ms);
            if (state > verdict.state) {
                verdict.state = state;
                bool is_own = state == SHARE_PORT_BLOCKED && bucket_set_has(&share->filtered, i);
                verdict.node = is_own ? share->self : peers[k]->id;
            }
        }
        if (verdict.state != SHARE_PROBING) {
            next->ports[i] = verdict;
        }
        if (next->ports[i].state == SHARE_ACTIVE) {
            spread.ports[spread.port_count++] = verdict.port;
        }
    }
    if (spread.port_count == 0 && next->port_count > 0) {
        /* Rules without any port answer no probes. */
        spread.ports[spread.port_count++] = (struct steer_port){0, IPPROTO_TCP, 0};
    }
    return spread;
}
