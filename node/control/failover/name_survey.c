/*
 * The lookups and peer requests of a name survey.
 *
 * A request is [[name, is SRV], ...]. The peer keeps these names resolved while requests keep
 * coming, and responds immediately with {"resolved": one bit for each name that has an address}.
 */
#include "node/control/failover/name_survey.h"

#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/base/tenant.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/condition.h"
#include "node/control/cluster/membership.h"
#include "node/control/cluster/rpc_json.h"
#include "node/control/failover/endpoint_sample.h"
#include "node/control/module/module.h"
#include "node/control/ownership/ownership.h"
#include "node/control/routing/routing_int.h"
#include "node/net/dns/resolver.h"

#include <stdio.h>
#include <string.h>

static const char METHOD[] = "names";

/* A working resolver denies this name, and no tenant can influence that. */
static const char CANARY[] = "skein.invalid.";

enum {
    LOOKUP_MS = 3000,
    SLOW_MS = 600, /* a lookup that takes longer counts as failed until it ends */
    LINGER_MS = 3000,
    LOOKUPS_MAX = 512, /* for this node and all peers */
    PEERS_PER_ROUND = 8,
    QUICK_ROUNDS = 3,
    QUICK_ROUND_MS = 200,
    ROUND_MS = 900,
    WITNESS_MS = 5000,
    START_WAIT_MS = 2000,
    PAUSE_MS = 10000, /* between samples */
    SCAN_ENDPOINTS_PER_MS = 20,
};

struct surveyed_name {
    char *host;
    struct resolver_watch *watch;
    uint64_t began_ms, until_ms;
    UT_hash_handle hh;
};

/* Sets of names have one bit for each name of the sample. */
struct name_survey {
    struct control *control;
    struct surveyed_name *lookups;
    struct name_sample sample; /* empty between surveys */
    uint32_t working;          /* the last lookup succeeded */
    uint32_t lacking;          /* this node has no address */
    bool is_resolver_down;
    bool is_calling;
    unsigned rounds;
    size_t next_peer;
    uint64_t witness; /* the peer that last had the lacking addresses */
    uint64_t witness_until_ms;
    uint64_t started_ms, sample_due_ms, round_due_ms;
    char reason[200];
};

/* ---- lookups ---- */

static void on_name_changed(void *arg UNUSED)
{
}

/* Keeps the name resolved for a while. In the result, a slow lookup is no longer pending. */
static struct resolver_view poll_name(struct name_survey *self, const char *host, bool is_srv)
{
    struct resolver_view view = {.pending = true};
    struct surveyed_name *name = NULL;
    uint64_t now_ms = time_mono_ms();
    HASH_FIND_STR(self->lookups, host, name);
    if (name == NULL && HASH_COUNT(self->lookups) < LOOKUPS_MAX) {
        name = mem_new(sizeof(*name));
        name->host = mem_strdup(host);
        name->began_ms = now_ms;
        /* Each name counts as a tenant, so that a slow one delays no other. */
        name->watch = (is_srv ? resolver_watch_srv
                              : resolver_watch)(self->control->routing->resolver, tenant_of(host),
                                                host, LOOKUP_MS, UINT64_MAX, on_name_changed, NULL);
        HASH_ADD_KEYPTR(hh, self->lookups, name->host, strlen(host), name);
    }
    if (name != NULL) {
        name->until_ms = now_ms + LINGER_MS;
        resolver_view(name->watch, &view);
        view.pending = view.pending && now_ms < name->began_ms + SLOW_MS;
    }
    return view;
}

static void drop_lookups(struct name_survey *self, uint64_t now_ms)
{
    struct surveyed_name *name, *next;
    HASH_ITER (hh, self->lookups, name, next) {
        if (now_ms > name->until_ms) {
            HASH_DEL(self->lookups, name);
            resolver_unwatch(name->watch);
            mem_free(name->host);
            mem_free(name);
        }
    }
}

/* Returns false while a result is missing. */
static bool poll_sample(struct name_survey *self)
{
    bool is_pending = false;
    self->working = self->lacking = 0;
    for (size_t i = 0; i < self->sample.count; i++) {
        const struct sampled_name *name = &self->sample.names[i];
        struct resolver_view view = poll_name(self, name->host, name->is_srv);
        is_pending |= view.pending;
        self->lacking |= (uint32_t)(view.count == 0 && !view.pending) << i;
        self->working |= (uint32_t)(view.count > 0 && (view.error == NULL || view.is_partial)) << i;
    }
    if (self->lacking != 0) {
        struct resolver_view canary = poll_name(self, CANARY, false);
        is_pending |= canary.pending;
        self->is_resolver_down = !canary.pending && canary.count == 0 && !canary.is_denied;
    }
    return !is_pending;
}

static size_t count_namespaces(const struct name_sample *sample, uint32_t names)
{
    uint32_t spaces = 0;
    for (size_t i = 0; i < sample->count; i++) {
        spaces |= (names >> i & 1) != 0 ? sample->names[i].space : 0;
    }
    return (size_t)__builtin_popcount(spaces);
}

/* One tenant's name server must not be able to take a node away from the other tenants. */
static bool is_fault_of_node(const struct name_survey *self, uint32_t lost_names)
{
    size_t lost = count_namespaces(&self->sample, lost_names);
    size_t working = count_namespaces(&self->sample, self->working);
    return lost > 0 &&
           (self->is_resolver_down ? lost >= working
                                   : working == 0 && lost * 4 >= self->sample.namespaces * 3);
}

/* ---- peers ---- */

static void on_request(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    struct name_survey *self = ctx;
    json_t *names = json_loadb(body, len, 0, NULL);
    json_int_t resolved = 0;
    for (size_t i = 0; i < MIN(json_array_size(names), (size_t)NAME_SAMPLE_MAX); i++) {
        const char *host = NULL;
        int is_srv = 0;
        if (json_unpack(json_array_get(names, i), "[sb]", &host, &is_srv) == 0 &&
            strlen(host) < sizeof(self->sample.names[0].host)) {
            resolved |= (json_int_t)(poll_name(self, host, is_srv != 0).count > 0) << i;
        }
    }
    json_decref(names);
    rpc_json_respond(reply, json_pack("{s:I}", "resolved", resolved));
}

/* A witness also has every address that this node has. */
static void on_responses(void *arg, const struct rpc_result *results, size_t count)
{
    struct name_survey *self = arg;
    uint32_t own = (uint32_t)((UINT64_C(1) << self->sample.count) - 1) & ~self->lacking;
    self->is_calling = false;
    self->rounds++;
    for (size_t i = 0; i < count; i++) {
        json_t *body = rpc_json_response(&results[i]);
        uint32_t resolved = (uint32_t)rpc_json_number(body, "resolved");
        json_decref(body);
        if ((own & ~resolved) == 0 && is_fault_of_node(self, resolved & self->lacking)) {
            self->witness = results[i].member;
            self->witness_until_ms = time_mono_ms() + WITNESS_MS;
            (void)snprintf(self->reason, sizeof(self->reason),
                           "DNS fails on this node: it has no address for %d of %zu sampled "
                           "endpoint names that another node resolves",
                           __builtin_popcount(resolved & self->lacking), self->sample.count);
        }
    }
}

static void ask_peers(struct name_survey *self)
{
    const struct gossip *core = self->control->core;
    const struct owner_view *view = ownership_view(self->control->ownership); /* sorted by id */
    uint64_t members[PEERS_PER_ROUND + 1];
    struct rpc_request call = {.members = members, .method = METHOD, .timeout_ms = SLOW_MS};
    self->next_peer += PEERS_PER_ROUND;
    for (size_t i = 0; i < view->count; i++) {
        const struct gossip_member *member = member_with_id(core, view->members[i].id);
        if (member != NULL && !member->is_self && condition_can_serve(core, member) &&
            ((i + self->next_peer) % view->count < PEERS_PER_ROUND ||
             member->id == self->witness)) {
            members[call.member_count++] = member->id;
        }
    }
    json_t *names = json_array();
    for (size_t i = 0; i < self->sample.count; i++) {
        const struct sampled_name *name = &self->sample.names[i];
        (void)json_array_append_new(names, json_pack("[sb]", name->host, name->is_srv));
    }
    struct err_info err = {0};
    self->is_calling = call.member_count > 0 && rpc_json_call(self->control->net, call, names,
                                                              on_responses, self, &err) == RC_OK;
    self->rounds += !self->is_calling;
    json_decref(names);
}

/* ---- surveys ---- */

static void sample_if_needed(struct name_survey *self, uint64_t now_ms)
{
    struct routing *routing = self->control->routing;
    const struct owner_view *view = ownership_view(self->control->ownership);
    bool is_needed =
        self->started_ms == 0 || self->sample.count > 0 || names_lack_addresses(routing);
    self->started_ms = self->started_ms != 0 ? self->started_ms : now_ms;
    self->sample_due_ms = now_ms + ROUND_MS + endpoints_in_index(routing) / SCAN_ENDPOINTS_PER_MS;
    self->sample.count = 0;
    if (is_needed && view != NULL && view->count > 1) {
        name_sample_take(routing, owner_view_find(view, view->self), &self->sample);
    }
}

const char *name_survey_turn(struct name_survey *self)
{
    uint64_t now_ms = time_mono_ms();
    if (!self->is_calling && !routing_is_flushing(self->control->routing) &&
        now_ms >= self->sample_due_ms + (self->lacking != 0 ? PAUSE_MS : 0)) {
        self->lacking = 0;
        sample_if_needed(self, now_ms);
    }
    if (self->sample.count > 0 && !self->is_calling && now_ms >= self->round_due_ms &&
        poll_sample(self)) {
        self->round_due_ms = now_ms + (self->rounds < QUICK_ROUNDS ? QUICK_ROUND_MS : ROUND_MS);
        if (is_fault_of_node(self, self->lacking)) {
            ask_peers(self);
        } else {
            self->sample.count = self->rounds = 0;
            self->witness_until_ms = 0;
        }
    }
    return now_ms < self->witness_until_ms ? self->reason : NULL;
}

bool name_survey_delays_start(struct name_survey *self)
{
    control_wake(self->control, QUICK_ROUND_MS / 4);
    return name_survey_turn(self) == NULL && self->sample.count > 0 &&
           self->rounds < QUICK_ROUNDS && time_mono_ms() < self->started_ms + START_WAIT_MS;
}

static int name_survey_start(struct control *control, struct err_info *err UNUSED)
{
    control->name_survey = mem_new(sizeof(struct name_survey));
    control->name_survey->control = control;
    rpc_register(control->net, METHOD, on_request, control->name_survey);
    return RC_OK;
}

static void name_survey_tick(void *self, struct control *control UNUSED)
{
    drop_lookups(self, time_mono_ms());
}

static void name_survey_stop(void *self)
{
    drop_lookups(self, UINT64_MAX);
}

MODULE(name_survey) = {
    .start = name_survey_start,
    .tick = name_survey_tick,
    .stop = name_survey_stop,
    .free = mem_free,
};
