/*
 * Out of traffic and back; see drain.h.
 */
#include "node/control/failover/drain.h"

#include "gossip/net/gossip_net.h"
#include "node/base/log.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/membership.h"
#include "node/control/failover/notify.h"
#include "node/control/failover/vips.h"
#include "node/control/ownership/ownership.h"
#include "node/control/ownership/routing_place.h"
#include "node/control/status/status.h"

#include <stdio.h>
#include <string.h>

/*
 * At least so long (node.drainDelay may be longer) before addresses move: a client whose connection
 * is still open then finds it reset by the new owner. Within this time those that ask often have
 * been told to close it.
 */
enum { WIND_DOWN_MS = 500 };

static bool is_said(const struct drain *drain, const char *object_name)
{
    const struct object *object =
        objects_find(drain->control->objects, kind_by_name("Node"), object_name);
    const Skein__NodeSpec *spec =
        object != NULL ? ((const Skein__Node *)(const void *)object->message)->spec : NULL;
    return spec != NULL && spec->drain;
}

bool drain_is_wanted(const struct drain *drain, const struct gossip_member *member)
{
    char id[MEMBER_ID_TEXT_MAX];
    return is_said(drain, member->name) || is_said(drain, status_member_id(member->id, id));
}

static void leave_traffic(struct drain *drain)
{
    ownership_drain(drain->control->ownership);
    gossip_set_ready(drain->control->core, false, gossip_net_now());
    if (drain->control->proxy != NULL) {
        proxy_wind_down(drain->control->proxy, true);
    }
}

static void withdraw(struct drain *drain)
{
    vips_withdraw(drain->control->vips, time_mono_ms() + WIND_DOWN_MS, false);
    uint64_t wait_ms =
        MAX((uint64_t)WIND_DOWN_MS, (uint64_t)drain->control->settings->drain_delay_ms);
    drain->hand_over_ms = time_mono_ms() + (vips_held(drain->control->vips) > 0 ? wait_ms : 0);
    drain_hand_over(drain);
}

void drain_begin(struct drain *drain)
{
    leave_traffic(drain);
    withdraw(drain);
}

void drain_hand_over(struct drain *drain)
{
    if (time_mono_ms() >= drain->hand_over_ms) {
        vips_drain(drain->control->vips);
    }
}

static void come_back(struct drain *drain)
{
    proxy_wind_down(drain->control->proxy, false);
    ownership_undrain(drain->control->ownership);
    gossip_set_ready(drain->control->core, true, gossip_net_now());
}

static void follow_with_addresses(struct drain *drain, const struct fitness_input *input,
                                  const struct fitness_verdict *verdict)
{
    struct vips *vips = drain->control->vips;
    bool was_withdrawn = drain->is_withdrawn;
    drain->is_withdrawn = !verdict->is_ready && !verdict->is_reserve;
    proxy_refuse_standby_probes(drain->control->proxy, verdict->offers_addresses);
    vips_follow_fitness(vips, input, verdict->is_reserve);
    if (!drain->is_withdrawn) {
        vips_undrain(vips);
        return;
    }
    if (!was_withdrawn) {
        withdraw(drain);
    }
    drain_hand_over(drain);
    /* A fault that all nodes share must not take an anycast address off the network. */
    vips_withdraw(vips, time_mono_ms(), !input->is_drained);
}

void drain_follow(struct drain *drain, const struct fitness_input *input,
                  const struct fitness_verdict *verdict, const char *reason)
{
    const char *name = drain->control->settings->node_name;
    if (!verdict->is_ready && !drain->drained) {
        log_info("drained", "node=%s reason=\"%s\"", name, reason);
        notify_say(drain->notify, "STATUS=drained");
        leave_traffic(drain);
    } else if (verdict->is_ready && drain->drained) {
        log_info("back in traffic", "node=%s", name);
        notify_say(drain->notify, "STATUS=serving");
        come_back(drain);
    }
    drain->drained = !verdict->is_ready;
    if (verdict->is_needed && gossip_has_peer_facts(drain->control->core)) {
        ownership_join_now(drain->control->ownership);
    }
    if (drain->drained && (input->faults & (FITNESS_ENDPOINTS | FITNESS_NAMES)) != 0) {
        /* The remaining clients go to the new owners. */
        routing_shards_keep(drain->control->routing, false);
    }
    follow_with_addresses(drain, input, verdict);
}

/* ---- may it be? ---- */

/* Its own word is here before the view follows it. */
static bool is_ready(const struct drain *drain, uint64_t id)
{
    const struct gossip_member *member = member_with_id(drain->control->core, id);
    return member != NULL && member->ready && member->state == MEMBER_ALIVE;
}

/* Does anybody else that serves belong to the shard (NULL: to the cluster)? */
static bool has_another(const struct drain *drain, const struct owner_member *except,
                        const struct shard *shard)
{
    const struct owner_view *view = ownership_view(drain->control->ownership);
    for (size_t i = 0; i < view->count; i++) {
        const struct owner_member *member = &view->members[i];
        if (member != except && member->counts && is_ready(drain, member->id) &&
            (shard == NULL || shard_selects_member(shard, member))) {
            return true;
        }
    }
    return false;
}

static bool stays_in_service(const void *drain, const struct gossip_member *member)
{
    return member->ready && member->state == MEMBER_ALIVE && !drain_is_wanted(drain, member);
}

static int check_others(const struct drain *drain, const struct owner_member *member,
                        struct err_info *err)
{
    if (!has_another(drain, member, NULL)) {
        return err_set(
            err, RC_CONFLICT,
            "%s is the last node in service; start or undrain another node first, or use --force",
            member->name);
    }
    const char *address =
        vips_held_only_by(drain->control->vips, member->id, stays_in_service, drain);
    if (address != NULL) {
        return err_set(err, RC_CONFLICT,
                       "%s is the last holder of VirtualAddress %.200s: its traffic would stop; "
                       "let another node hold it first, or use --force",
                       member->name, address);
    }
    const struct shards *shards = routing_shards(drain->control->routing);
    for (size_t i = 0; i < shards->count; i++) {
        const struct shard *shard = shards->list[i];
        if (shard_selects_member(shard, member) && !has_another(drain, member, shard)) {
            return err_set(err, RC_CONFLICT,
                           "%s is the last node of Shard %.200s: its routes would have no owner; "
                           "add another node to the Shard first, or use --force",
                           member->name, shard->id);
        }
    }
    return RC_OK;
}

int drain_check(const struct drain *drain, const char *text, bool wanted,
                char ret_object[ADMIN_NAME_MAX], struct err_info *err)
{
    const struct gossip *core = drain->control->core;
    /* What was said of a name is taken back by it, however many have it. */
    const struct gossip_member *member =
        !wanted && is_said(drain, text) ? status_find_member(core, text) : NULL;
    int rc = member != NULL ? RC_OK : status_pick_member(core, text, &member, err);
    if (rc != RC_OK) {
        return rc;
    }
    const struct owner_member *owner =
        owner_view_find(ownership_view(drain->control->ownership), member->id);
    if (owner == NULL) {
        return err_set(err, RC_NOT_FOUND, "no member of the cluster is called \"%.64s\"", text);
    }
    char id[MEMBER_ID_TEXT_MAX];
    status_member_id(member->id, id);
    /* What was said of an id holds until it is taken back, whoever has the name by then. */
    bool by_id = wanted ? status_namesake(core, member) != NULL : is_said(drain, id);
    (void)snprintf(ret_object, ADMIN_NAME_MAX, "%s", by_id ? id : member->name);
    return wanted ? check_others(drain, owner, err) : RC_OK;
}
