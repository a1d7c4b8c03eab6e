/*
 * Each round surveys the members that are down and the addresses without a holder on every link.
 * The keeper runs the surveys. A round works on copies, and tells it which hosts to probe next.
 */
#include "node/control/failover/recovery.h"

#include "node/base/capability.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/control/cluster/facts.h"
#include "node/control/failover/vips_int.h"
#include "node/keeper/link/keeper_link.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    LINKS_MAX = 16,
    ADDRESSES_MAX = 32,    /* that are probed; a machine that has another one responds itself */
    SILENCE_MIN_MS = 8000, /* lets the other side of a partition send beacons or release */
    RECENT_MS = 3000,
    ROUND_MS = 500,
    SPREAD_MS = 3000, /* for a fact to reach every member */
    DOUBTS_MAX = 8,
    ID_DIGITS = 16,
    MARGIN_MS = 60000, /* for the sides of a partition to notice it */
};

struct recovery {
    struct machine machine;
    struct link_survey *links[LINKS_MAX];
    size_t link_count;
    uint64_t connected_ms;  /* when this node was last known not to be on a side that must yield */
    uint64_t pair_until_ms; /* the end of the last round with two members */
    uint64_t published_ms;  /* when this node first published an address on a link; 0: never */
    bool withholds;
    char obstacle[VIPS_PROBLEM_MAX];
};

struct recovery_round {
    struct vips *vips;
    struct recovery *recovery;
    struct gossip *core;
    uint64_t now_ms;
    uint64_t silence_ms; /* how long a host must be silent */
    bool has_lost_gateway;
    bool hears_members;
    char doubts[DOUBTS_MAX * ID_DIGITS + 1]; /* the IDs of members that may only be cut off */
};

void recovery_free(struct recovery *recovery)
{
    if (recovery == NULL) {
        return;
    }
    for (size_t i = 0; i < recovery->link_count; i++) {
        mem_free(recovery->links[i]);
    }
    machine_close(&recovery->machine);
    mem_free(recovery);
}

const char *recovery_obstacle(const struct recovery *recovery)
{
    return recovery != NULL && recovery->obstacle[0] != '\0' ? recovery->obstacle : NULL;
}

/* Records the first obstacle of the round, and returns false. */
static bool obstruct(struct recovery *recovery, const char *subject, const char *text)
{
    if (recovery->obstacle[0] == '\0') {
        (void)snprintf(recovery->obstacle, sizeof(recovery->obstacle), "%.80s %s", subject, text);
    }
    return false;
}

/* ---- links ---- */

static struct link_survey *find_link(const struct recovery *recovery, int ifindex)
{
    for (size_t i = 0; i < recovery->link_count; i++) {
        if (recovery->links[i]->ifindex == ifindex) {
            return recovery->links[i];
        }
    }
    return NULL;
}

/* Returns false if the keeper gives no evidence in this round. */
static bool read_links(struct recovery *recovery, const struct vips *vips, uint64_t now_ms)
{
    int refused = 0;
    while (recovery->link_count > 0) {
        mem_free(recovery->links[--recovery->link_count]);
    }
    for (size_t i = 0; i < vips->set.count && recovery->link_count < LINKS_MAX; i++) {
        int ifindex = vips->set.entries[i].ifindex;
        if (ifindex == 0 || ifindex == refused || find_link(recovery, ifindex) != NULL) {
            continue;
        }
        const struct keeper_request request = {.type = KEEPER_SURVEY_READ,
                                               .survey = {ifindex, vips->self, now_ms}};
        struct keeper_response response;
        int rc = keeper_call(&request, -1, &response);
        if (rc == RC_OK) {
            recovery->links[recovery->link_count++] =
                mem_dup(&response.survey, sizeof(response.survey));
        } else if (rc == RC_NOT_FOUND) {
            refused = ifindex;
        } else {
            return false;
        }
    }
    return true;
}

static void probe_link(const struct link_survey *link)
{
    struct keeper_request request = {.type = KEEPER_SURVEY_SEND,
                                     .survey_hosts.ifindex = link->ifindex};
    struct keeper_survey_hosts *hosts = &request.survey_hosts;
    struct keeper_response response;
    for (size_t i = 0; i < link->host_count; i++) {
        if (link->hosts[i].is_wanted) {
            hosts->list[hosts->count].address = link->hosts[i].address;
            hosts->list[hosts->count++].member = link->hosts[i].member;
        }
    }
    if (keeper_call(&request, -1, &response) != RC_OK) {
        log_debug("cannot probe the members that are down", "retry_ms=%d", ROUND_MS);
    }
}

/* Gossip may use another network. The keys have one byte, and the values are text with a port. */
static void publish_addresses(const struct recovery_round *round, struct gossip_now now)
{
    for (size_t i = 0; i < LINKS_MAX; i++) {
        char text[ADDR_TEXT_MAX] = "";
        uint8_t key = (uint8_t)i;
        if (i < round->recovery->link_count &&
            round->recovery->links[i]->source.sa.sa_family != AF_UNSPEC) {
            struct addr address = round->recovery->links[i]->source;
            addr_set_port(&address, 1);
            (void)addr_format(&address, text);
        }
        if (gossip_fact_set(round->core, FACT_VIP, &key, 1, text, strlen(text), now) != RC_OK) {
            return; /* the next round retries */
        }
        if (text[0] != '\0' && round->recovery->published_ms == 0) {
            round->recovery->published_ms = round->now_ms;
        }
    }
}

static bool find_address(const struct recovery_round *round, const struct link_survey *link,
                         const struct gossip_member *member, struct addr *ret_address)
{
    *ret_address = member->addr;
    bool is_found = link_survey_covers(link, &round->recovery->machine, ret_address);
    for (size_t i = 0; i < LINKS_MAX && !is_found; i++) {
        char text[ADDR_TEXT_MAX] = "";
        uint8_t key = (uint8_t)i;
        const void *value = NULL;
        size_t len = 0;
        if (gossip_fact_find(round->core, member->id, FACT_VIP, &key, 1, &value, &len) &&
            len < sizeof(text)) {
            memcpy(text, value, len);
            is_found = addr_parse(text, ret_address, NULL) == RC_OK &&
                       link_survey_covers(link, &round->recovery->machine, ret_address);
        }
    }
    if (is_found) {
        addr_set_port(ret_address, 0);
    }
    return is_found;
}

/* ---- evidence ---- */

/* A node that has just started has not seen the gateway change, and may get no beacons. So the
 * nodes of one side share their doubts, under the key after those of the links. */
static const uint8_t doubts_key = LINKS_MAX;

static void add_doubt(struct recovery_round *round, uint64_t member)
{
    size_t len = strlen(round->doubts);
    (void)snprintf(round->doubts + len, sizeof(round->doubts) - len, "%016" PRIx64, member);
}

static bool is_doubted_by_peer(const struct gossip *core, uint64_t member)
{
    char id[ID_DIGITS + 1];
    (void)snprintf(id, sizeof(id), "%016" PRIx64, member);
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        const struct gossip_member *peer = gossip_member_at(core, i);
        const void *value = NULL;
        size_t len = 0;
        if (peer->state == MEMBER_ALIVE &&
            gossip_fact_find(core, peer->id, FACT_VIP, &doubts_key, 1, &value, &len) &&
            len >= ID_DIGITS && memmem(value, len, id, ID_DIGITS) != NULL) {
            return true;
        }
    }
    return false;
}

static bool is_silent(struct recovery_round *round, struct link_survey *link,
                      const struct addr *address, uint64_t member, const char *name)
{
    const struct link_host *host = link_survey_host(link, address, member);
    if (host == NULL) {
        return obstruct(round->recovery, name, "is not probed, because too many members are down");
    }
    uint64_t silent_ms = round->now_ms - host->silent_since_ms;
    if (host->has_responded && silent_ms < RECENT_MS) {
        if (member != 0) {
            round->hears_members = true;
            add_doubt(round, member);
        }
        return obstruct(round->recovery, name, "still responds on the network, or a proxy does");
    }
    return silent_ms >= round->silence_ms && link->gateway_missed == 0;
}

static bool has_successor(const struct gossip *core, const struct gossip_member *member)
{
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *other = gossip_member_at(core, i);
        if (other->state == MEMBER_ALIVE && addr_compare(&other->addr, &member->addr) == 0) {
            return true;
        }
    }
    return false;
}

/* A member that has not learned this node's address on the link sends it no beacons. */
static bool may_lack_own_address(const struct recovery_round *round, const struct link_survey *link,
                                 const struct gossip_member *member)
{
    const struct recovery *recovery = round->recovery;
    struct addr own = gossip_member_at(round->core, 0)->addr;
    /* One that was down before this process began knew the previous one, or the other nodes. */
    bool was_down = member->heard_ms == 0 && member->state_since_ms < recovery->published_ms;
    return !link_survey_covers(link, &recovery->machine, &own) && !was_down &&
           member->heard_ms < recovery->published_ms + SPREAD_MS;
}

static bool is_gone(struct recovery_round *round, const struct gossip_member *member)
{
    struct recovery *recovery = round->recovery;
    if (has_successor(round->core, member)) {
        return true;
    }
    bool is_absent = true;
    bool has_address = false;
    for (size_t i = 0; i < recovery->link_count; i++) {
        struct link_survey *link = recovery->links[i];
        struct addr address;
        if (!find_address(round, link, member, &address)) {
            continue;
        }
        has_address = true;
        is_absent &= is_silent(round, link, &address, member->id, member->name);
        if (may_lack_own_address(round, link, member)) {
            is_absent =
                obstruct(recovery, member->name,
                         "vanished just after this node began, and may not know its address");
        }
        if (link->gateway_changed_ms > member->heard_ms &&
            link->gateway_changed_ms < member->state_since_ms + MARGIN_MS) {
            round->has_lost_gateway = true;
            add_doubt(round, member->id);
            is_absent = obstruct(recovery, member->name,
                                 "vanished when the gateway changed, so the network may be split");
        }
    }
    if (!has_address) {
        return obstruct(recovery, member->name,
                        "has no known address on the network of a virtual address");
    }
    if (!version_supports(member->version, CAPABILITY_BEACONS)) {
        return obstruct(recovery, member->name, "is older than 0.5");
    }
    if (is_absent && is_doubted_by_peer(round->core, member->id)) {
        return obstruct(recovery, member->name, "may only be cut off, according to another node");
    }
    return is_absent;
}

/* Whether each address that a live member could claim is held by one, or by no host at all. */
static bool are_addresses_free(struct recovery_round *round)
{
    bool are_free = true;
    size_t probed = 0;
    for (size_t i = 0; i < round->vips->set.count; i++) {
        const struct vip_entry *entry = &round->vips->set.entries[i];
        if (entry->anycast || entry->state.holders != 0) {
            continue;
        }
        struct link_survey *link = find_link(round->recovery, entry->ifindex);
        bool can_be_claimed = entry->able;
        for (size_t k = 1; k < gossip_member_count(round->core) && !can_be_claimed; k++) {
            const struct gossip_member *member = gossip_member_at(round->core, k);
            struct vips_told told;
            can_be_claimed = member->state == MEMBER_ALIVE &&
                             vips_told_read(round->vips, entry->key, member->id, &told) &&
                             told.able;
        }
        if (can_be_claimed && link == NULL) {
            are_free = obstruct(round->recovery, entry->id, "is not on a network of this node");
        } else if (can_be_claimed && probed++ < ADDRESSES_MAX) {
            are_free &= is_silent(round, link, &entry->addr, 0, entry->id);
        }
    }
    return are_free;
}

static bool have_links_gateways(struct recovery_round *round)
{
    bool have_gateways = true;
    for (size_t i = 0; i < round->recovery->link_count; i++) {
        const struct link_survey *link = round->recovery->links[i];
        if (!link_survey_has_gateway(link)) {
            round->has_lost_gateway |= link->has_gateway_mac;
            have_gateways = obstruct(round->recovery, "no default gateway",
                                     "responds on the network of a virtual address");
        }
    }
    return have_gateways;
}

/* Returns whether this node is on a side that must yield to the other half. */
static bool survey_members(struct recovery_round *round, uint64_t after_ms, struct gossip_now now)
{
    uint64_t gone[GOSSIP_MEMBERS_MAX];
    size_t gone_count = 0;
    size_t members = vips_census(round->vips).members;
    size_t alive = 0;
    for (size_t i = 0; i < gossip_member_count(round->core); i++) {
        const struct gossip_member *member = gossip_member_at(round->core, i);
        alive += member->state == MEMBER_ALIVE && vips_member_counts(member);
    }
    if (members == 2) {
        round->recovery->pair_until_ms = round->now_ms + ROUND_MS;
    }
    if (alive == members || members <= 2) {
        return false;
    }
    if (2 * alive < members) {
        (void)obstruct(round->recovery, "fewer than half", "of the members are up");
    }
    bool may_forget = have_links_gateways(round);
    for (size_t i = 1; i < gossip_member_count(round->core) && gone_count < ARRAY_LEN(gone); i++) {
        const struct gossip_member *member = gossip_member_at(round->core, i);
        if (member->state != MEMBER_ALIVE && member->state != MEMBER_LEFT &&
            is_gone(round, member)) {
            gone[gone_count++] = member->id;
        }
    }
    if (are_addresses_free(round) && may_forget) {
        gossip_forget_gone(round->core, after_ms, gone, gone_count, round->recovery->pair_until_ms,
                           now);
    }
    return members % 2 == 0 && 2 * alive <= members && round->has_lost_gateway &&
           !round->hears_members;
}

/* ---- rounds ---- */

static void follow_side(const struct recovery_round *round, bool must_yield)
{
    struct recovery *recovery = round->recovery;
    if (!must_yield) {
        recovery->connected_ms = round->now_ms;
    }
    uint64_t margin_ms = MIN(round->silence_ms * 7 / 8, (uint64_t)MARGIN_MS);
    bool withholds = round->now_ms - recovery->connected_ms >= round->silence_ms - margin_ms;
    if (withholds && !recovery->withholds) {
        log_warn("releasing virtual addresses: the gateway and half of the members are lost",
                 "held=%zu", vips_held(round->vips));
    }
    round->vips->world_changed |= withholds != recovery->withholds;
    recovery->withholds = withholds;
}

static void on_machine_change(void *arg UNUSED, const struct netlink_change *change UNUSED,
                              const struct netlink_link *before UNUSED)
{
}

void recovery_run(struct vips *vips, uint64_t after_ms, struct gossip_now now)
{
    if (after_ms == 0 || vips->thread == NULL) {
        recovery_free(vips->recovery);
        vips->recovery = NULL;
        return;
    }
    if (vips->recovery == NULL) {
        vips->recovery = mem_new(sizeof(*vips->recovery));
        if (machine_open(&vips->recovery->machine, true, NULL) != RC_OK) {
            MEM_FREE(vips->recovery);
            return;
        }
    }
    struct recovery *recovery = vips->recovery;
    struct recovery_round round = {
        .vips = vips,
        .recovery = recovery,
        .core = vips->control->core,
        .now_ms = now.mono_ms,
        .silence_ms = MAX(after_ms, (uint64_t)SILENCE_MIN_MS),
    };
    machine_read(&recovery->machine, on_machine_change, NULL);
    if (machine_refresh(&recovery->machine, NULL) != RC_OK ||
        !read_links(recovery, vips, now.mono_ms)) {
        return;
    }
    recovery->obstacle[0] = '\0';
    publish_addresses(&round, now);
    follow_side(&round, recovery->link_count > 0 && survey_members(&round, after_ms, now));
    if (gossip_fact_set(round.core, FACT_VIP, &doubts_key, 1, round.doubts, strlen(round.doubts),
                        now) != RC_OK) {
        log_debug("cannot publish which members may be cut off", "retry_ms=%d", ROUND_MS);
    }
    for (size_t i = 0; i < recovery->link_count; i++) {
        probe_link(recovery->links[i]);
    }
}

void recovery_withhold(struct vips *vips, struct beat_world *world)
{
    if (vips->recovery == NULL || !vips->recovery->withholds) {
        return;
    }
    struct claim_vip *claims = unconst(world->claim.vips);
    size_t kept = 0;
    for (size_t i = 0; i < world->claim.vip_count; i++) {
        if (claims[i].quorum == CLAIM_QUORUM_NONE) {
            world->addresses[kept] = world->addresses[i];
            claims[kept++] = claims[i];
            continue;
        }
        /* The heartbeat thread no longer reports on it. */
        struct claim_view *view = &vips_set_find(&vips->set, claims[i].key)->view;
        vips->facts_changed |= view->problem != CLAIM_NO_MAJORITY;
        vips->world_changed |= view->holds;
        *view =
            (struct claim_view){.key = view->key, .term = view->term, .problem = CLAIM_NO_MAJORITY};
    }
    world->claim.vip_count = kept;
}
