/*
 * The history of crashes has three sources: this node's files, the datagrams of crashing
 * nodes, and gossip facts. Every node publishes its whole history as facts, so that a node that
 * starts later learns it from any peer. Blocks are a function of the history, the routes and the
 * time, so nodes agree without further messages.
 */
#include "node/control/crash/crash_guard.h"

#include "node/base/byte_order.h"
#include "node/base/capability.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/cluster/facts.h"
#include "node/control/cluster/rpc_json.h"
#include "node/control/config/settings.h"
#include "node/control/crash/crash_handler.h"
#include "node/control/crash/crash_report.h"
#include "node/control/module/findings.h"
#include "node/control/module/module.h"
#include "node/control/status/status.h"
#include "node/proxy/api/proxy.h"
#include "node/proxy/quic/proxy_http3.h"
#include "node/proxy/udp/proxy_udp.h"
#include "node/tls/crypto.h"
#include "node/tls/key_derive.h"
#include "proto/compat/stand_in.h"
#include "proto/validate/port_route.h"

#include <stdio.h>
#include <string.h>

enum {
    BLOCKS_MAX = CRASH_HISTORY_MAX / CRASH_LIMIT,
    RESTART_AGE_MS = 10 * 1000,
    CRASH_SHOWN_MS = 10 * 60 * 1000,
    START_LOOP_MS = 20 * 60 * 1000, /* covers three starts at the longest backoff of Kubernetes */
};

struct block {
    const struct kind *kind;
    char id[OBJECT_ID_MAX + 1];
    uint64_t subject;
    uint64_t until_ms;
    unsigned phases; /* one bit for each phase that is blocked */
};

struct block_list {
    size_t count;
    struct block items[BLOCKS_MAX];
};

struct crash_guard {
    const struct control *control;
    struct crash_key keys[KEY_FILE_KEYS_MAX];
    size_t key_count;
    struct crash_history history;
    struct crash_history published;
    struct block_list *blocks;
    json_t *stand_ins; /* its keys are "KIND ID" */
    void (*apply)(void *ctx, const struct row *row, const struct row *old);
    void *apply_ctx;
    unsigned unexplained;  /* this node's recent crashes that no block may end */
    uint64_t own_crash_ms; /* the latest one; 0: none */
    uint64_t checked_s;    /* when expiry was last checked */
    bool is_restart;
    bool serving;
    bool blocks_stale;
    bool context_stale;
    bool unsaved; /* the history has crashes that its file lacks */
    struct log_limit peer_log;
};

/* ---- from subjects to routes ---- */

static bool is_route(const struct kind *kind)
{
    return kind->descriptor == &skein__route__descriptor || kind_is_port_route(kind);
}

/* Settings stand for HTTP/3, which is blocked by the same rules as a route. */
static bool is_http3(const struct kind *kind)
{
    return kind->descriptor == &skein__settings__descriptor;
}

static uint64_t subject_of(const struct object *route)
{
    if (is_http3(route->kind)) {
        return QUIC_CRASH_SUBJECT;
    }
    bool tcp = route->kind->descriptor == &skein__tcp_route__descriptor;
    uint64_t identity = proxy_route_identity(route->id, tcp);
    return crash_subject(kind_is_udp_route(route->kind) ? udp_route_identity(identity) : identity,
                         CRASH_SERVING);
}

static void each_route(struct objects *objects, bool (*visit)(void *, const struct object *),
                       void *arg)
{
    objects_scan(objects, kind_by_name("Route"), NULL, visit, arg);
    objects_each(objects, kind_by_name("TcpRoute"), NULL, visit, arg);
    objects_each(objects, kind_by_name("UdpRoute"), NULL, visit, arg);
}

struct route_search {
    uint64_t subject;
    const struct object *found;
};

static bool match_subject(void *arg, const struct object *route)
{
    struct route_search *search = arg;
    if (crash_same_route(subject_of(route), search->subject)) {
        search->found = route;
    }
    return search->found == NULL;
}

static char *describe_subject(void *ctx, uint64_t subject)
{
    static const char *const phases[CRASH_PHASE_MASK + 1] = {"", ", while matching",
                                                             ", in a TLS handshake", ""};
    const struct crash_guard *guard = ctx;
    struct route_search search = {.subject = subject};
    if (subject == 0 || subject == QUIC_CRASH_SUBJECT) {
        return mem_strdup(subject == 0 ? "none" : "HTTP/3");
    }
    if (crash_is_object(subject)) {
        const struct object *object = objects_find_subject(guard->control->objects, subject);
        return object == NULL
                   ? mem_strdup("an object that this node does not have in that version")
                   : mem_printf("%s %s, while compiling", object->kind->name, object->id);
    }
    if (crash_is_config(subject)) {
        return mem_strdup("a write that was not stored");
    }
    each_route(guard->control->objects, match_subject, &search);
    return search.found == NULL ? mem_strdup("a route that no longer exists")
                                : mem_printf("%s %s%s", search.found->kind->name, search.found->id,
                                             phases[subject & CRASH_PHASE_MASK]);
}

/* ---- the sources of the history ---- */

static bool add_crash(struct crash_guard *guard, const struct crash *crash)
{
    bool added = crash_history_add(&guard->history, crash, time_wall_ms());
    guard->blocks_stale |= added;
    guard->unsaved |= added;
    return added;
}

static void on_file(void *ctx, const struct crash_report *report, bool is_new)
{
    struct crash_guard *guard = ctx;
    uint64_t crash_ms = report->crashes[0].wall_ms;
    for (size_t i = 0; i < CRASH_LIMIT; i++) {
        (void)add_crash(guard, &report->crashes[i]);
    }
    if (report->signal == CRASH_CAUSE_HANG) {
        return;
    }
    guard->unexplained += (report->crashes[0].subject == 0 || !report->was_serving) &&
                          time_wall_ms() - crash_ms < START_LOOP_MS;
    guard->own_crash_ms = MAX(guard->own_crash_ms, crash_ms);
    guard->is_restart |=
        is_new && report->was_serving && time_wall_ms() - crash_ms < RESTART_AGE_MS;
}

static bool on_datagram(void *ctx, const uint8_t *bytes, size_t len)
{
    struct crash_guard *guard = ctx;
    struct crash_report report;
    if (!crash_datagram_open(guard->keys, guard->key_count, bytes, len, &report)) {
        return false;
    }
    const struct crash *crash = &report.crashes[0];
    if (crash->id == crash_handler_id()) {
        return true; /* the report is meant for a successor of this process */
    }
    for (size_t i = 0; i < CRASH_LIMIT; i++) {
        (void)add_crash(guard, &report.crashes[i]);
    }
    /* Gossip may have brought this crash first, but only the report names the member. */
    uint32_t suppressed = 0;
    if (crash_is_recent(crash, time_wall_ms()) &&
        log_limit_pass(&guard->peer_log, 10, &suppressed)) {
        char member[GOSSIP_NAME_MAX];
        char *route = describe_subject(guard, crash->subject);
        status_node_name(guard->control->core, report.member, member, sizeof(member));
        log_error(report.signal == CRASH_CAUSE_HANG ? "a thread of a member hangs"
                                                    : "a member crashed",
                  "member=%s signal=%s route=\"%s\" more=%u", member,
                  crash_signal_name(report.signal), route, suppressed);
        mem_free(route);
    }
    return true;
}

static void crash_guard_heard(void *guard, uint64_t member, uint16_t topic, const void *key,
                              size_t key_len, const void *value, size_t value_len)
{
    (void)member;
    (void)topic;
    (void)key;
    (void)key_len;
    if (value_len >= CRASH_BYTES) { /* a later version may append fields */
        const struct crash crash = crash_decode(value);
        (void)add_crash(guard, &crash);
    }
}

static bool has_crash(const struct crash_history *history, uint64_t id)
{
    for (size_t i = 0; i < history->count; i++) {
        if (history->items[i].id == id) {
            return true;
        }
    }
    return false;
}

/* The key of a fact is the crash's id. An empty value withdraws the fact. */
static void set_fact(struct crash_guard *guard, const struct crash *crash, size_t value_len)
{
    uint8_t value[CRASH_BYTES];
    crash_encode(crash, value);
    int rc = gossip_fact_set(guard->control->core, FACT_CRASHES, value, sizeof(crash->id), value,
                             value_len, gossip_net_now());
    (void)rc; /* if this node has too many facts, its peers publish the same crash */
}

static void publish_history(struct crash_guard *guard)
{
    for (size_t i = 0; i < guard->published.count; i++) {
        if (!has_crash(&guard->history, guard->published.items[i].id)) {
            set_fact(guard, &guard->published.items[i], 0);
        }
    }
    guard->published = guard->history;
    for (size_t i = 0; i < guard->published.count; i++) {
        set_fact(guard, &guard->published.items[i], CRASH_BYTES);
    }
}

/* ---- blocks ---- */

static const struct block *find_block(const struct block_list *list, const struct kind *kind,
                                      const char *id)
{
    for (size_t i = 0; i < list->count; i++) {
        if (list->items[i].kind == kind && strcmp(list->items[i].id, id) == 0) {
            return &list->items[i];
        }
    }
    return NULL;
}

/* Every block stops the route's requests. It also stops matching or TLS handshakes, which affects
 * other routes of the host, only if one of the latest crashes happened in that phase. */
static bool evaluate_route(void *arg, const struct object *route)
{
    struct crash_guard *guard = arg;
    uint64_t subject = subject_of(route);
    struct crash latest[CRASH_LIMIT];
    if (crash_history_latest(&guard->history, subject, latest, CRASH_LIMIT) < CRASH_LIMIT) {
        return true;
    }
    uint64_t until_ms = crash_blocked_until(&guard->history, subject,
                                            hlc_wall_ms(route->modified_hlc), time_wall_ms());
    if (until_ms != 0 && guard->blocks->count < BLOCKS_MAX) {
        struct block *block = &guard->blocks->items[guard->blocks->count++];
        *block = (struct block){.kind = route->kind, .subject = subject, .until_ms = until_ms};
        (void)snprintf(block->id, sizeof(block->id), "%s", route->id);
        block->phases = 1U << CRASH_SERVING;
        for (size_t i = 0; i < CRASH_LIMIT; i++) {
            block->phases |= 1U << (latest[i].subject & CRASH_PHASE_MASK);
        }
    }
    return true;
}

static void enforce_blocks(const struct crash_guard *guard)
{
    uint64_t subjects[CRASH_BLOCKED_MAX];
    size_t count = 0;
    for (size_t i = 0; i < guard->blocks->count; i++) {
        const struct block *block = &guard->blocks->items[i];
        for (enum crash_phase phase = CRASH_SERVING; phase <= CRASH_HANDSHAKE; phase++) {
            if ((block->phases & 1U << phase) != 0) {
                subjects[count++] = crash_subject(block->subject, phase);
            }
        }
    }
    crash_set_blocked(subjects, count);
}

static void log_changes(const struct block_list *before, const struct block_list *now)
{
    for (size_t i = 0; i < now->count; i++) {
        const struct block *block = &now->items[i];
        char until[TIME_TEXT_MAX];
        if (find_block(before, block->kind, block->id) != NULL) {
            continue;
        }
        if (is_http3(block->kind)) {
            log_error("HTTP/3 is blocked because it crashed nodes three times in five minutes",
                      "until=%s hint=\"an edit of Settings lifts the block\"",
                      time_format_wall(block->until_ms, until));
        } else {
            log_error("a route is blocked because it crashed nodes three times in five minutes",
                      "kind=%s route=%s until=%s hint=\"an edit of the route lifts the block\"",
                      block->kind->name, block->id, time_format_wall(block->until_ms, until));
        }
    }
    for (size_t i = 0; i < before->count; i++) {
        const struct block *block = &before->items[i];
        if (find_block(now, block->kind, block->id) != NULL) {
            continue;
        }
        if (is_http3(block->kind)) {
            log_info("HTTP/3 is no longer blocked", "kind=%s", block->kind->name);
        } else {
            log_info("a route is no longer blocked", "kind=%s route=%s", block->kind->name,
                     block->id);
        }
    }
}

/* Costs O(routes), but only runs when a crash, a crashed route or Settings have changed. */
static void update_blocks(struct crash_guard *guard)
{
    struct block_list *before = guard->blocks;
    const Skein__SettingsSpec *spec = objects_settings(guard->control->objects);
    bool enabled = spec == NULL || !spec->has_block_crashing_routes || spec->block_crashing_routes;
    size_t of_routes = 0;
    for (size_t i = 0; i < guard->history.count; i++) {
        of_routes += !crash_is_config(guard->history.items[i].subject);
    }
    guard->blocks = mem_new(sizeof(*guard->blocks));
    if (enabled && of_routes >= CRASH_LIMIT) {
        objects_each(guard->control->objects, kind_by_name("Settings"), NULL, evaluate_route,
                     guard);
        each_route(guard->control->objects, evaluate_route, guard);
    }
    enforce_blocks(guard);
    log_changes(before, guard->blocks);
    if (before->count + guard->blocks->count > 0) {
        change_mark_all();
    }
    mem_free(before);
}

static void update_config_blocks(const struct crash_guard *guard)
{
    uint64_t subjects[2 * CRASH_HISTORY_MAX];
    bool is_new[ARRAY_LEN(subjects)];
    size_t count = crash_blocked_config(&guard->history, time_wall_ms(), subjects);
    for (size_t i = 0; i < count; i++) {
        is_new[i] = crash_is_object(subjects[i]) && !crash_config_is_blocked(subjects[i]);
    }
    crash_config_set_blocked(subjects, count);
    for (size_t i = 0; i < count && guard->apply != NULL; i++) {
        const struct object *object =
            is_new[i] ? objects_find_subject(guard->control->objects, subjects[i]) : NULL;
        const struct row *row = object != NULL
                                    ? gossip_find(guard->control->core, object->kind->number,
                                                  object->id, strlen(object->id))
                                    : NULL;
        if (row != NULL) {
            guard->apply(guard->apply_ctx, row, NULL);
        }
    }
}

static void track_stand_in(struct crash_guard *guard, const struct object *object, bool exists)
{
    if (object == NULL || !object_is_stand_in(&object->message->base)) {
        return;
    }
    char *name = mem_printf("%s %s", object->kind->name, object->id);
    if (exists) {
        (void)json_object_set_new(guard->stand_ins, name, json_true());
        log_error("an object is blocked because it made nodes crash or hang",
                  "object=\"%s\" hint=\"correct or delete it\"", name);
    } else {
        (void)json_object_del(guard->stand_ins, name);
    }
    mem_free(name);
}

/* Older versions would log the datagram as an attack. The node's own address is included, because
 * after an in-place upgrade it belongs to the new process. */
static void update_context(const struct crash_guard *guard)
{
    struct crash_context *context = crash_handler_prepare();
    context->member = gossip_origin(guard->control->core).node;
    context->serving = guard->serving;
    context->key = guard->keys[0];
    context->history = guard->history;
    context->peer_count = 0;
    for (size_t i = 0;
         i < MIN(gossip_member_count(guard->control->core), ARRAY_LEN(context->peers)); i++) {
        const struct gossip_member *member = gossip_member_at(guard->control->core, i);
        if (member->state != MEMBER_LEFT &&
            version_supports(member->version, CAPABILITY_CRASH_REPORTS)) {
            context->knows_config[context->peer_count] =
                version_supports(member->version, CAPABILITY_CONFIG_CRASHES);
            context->peers[context->peer_count++] = member->addr;
        }
    }
    crash_handler_commit();
}

void crash_guard_turn(struct crash_guard *guard, bool serving)
{
    uint64_t now_ms = guard->history.count != 0 ? time_wall_ms() : 0;
    bool is_due = now_ms / 1000 != guard->checked_s;
    if (is_due) {
        guard->checked_s = now_ms / 1000;
        guard->blocks_stale |= crash_history_expire(&guard->history, now_ms);
        for (size_t i = 0; i < guard->blocks->count; i++) {
            guard->blocks_stale |= now_ms >= guard->blocks->items[i].until_ms;
        }
    }
    if (guard->blocks_stale || guard->context_stale || serving != guard->serving) {
        guard->serving = serving;
        guard->context_stale = false;
        update_context(guard);
    }
    if (guard->blocks_stale || is_due) {
        update_config_blocks(guard);
    }
    if (guard->blocks_stale) {
        guard->blocks_stale = false;
        update_blocks(guard);
        publish_history(guard);
    }
    if (guard->unsaved) {
        guard->unsaved = false;
        crash_history_save(guard->control->settings->data_dir, &guard->history);
    }
}

static void crash_guard_object_changed(void *self, const struct objects_change *change)
{
    struct crash_guard *guard = self;
    const struct object *object = change->now != NULL ? change->now : change->before;
    track_stand_in(guard, change->before, false);
    track_stand_in(guard, change->now, true);
    struct crash latest;
    if (guard->history.count != 0) {
        guard->blocks_stale |=
            is_route(object->kind)
                ? crash_history_latest(&guard->history, subject_of(object), &latest, 1) != 0
                : object->kind->descriptor == &skein__settings__descriptor;
    }
}

static void crash_guard_members_changed(void *self)
{
    struct crash_guard *guard = self;
    guard->context_stale = true;
}

/* ---- status, explain and metrics ---- */

static char *describe_block(const struct block *block)
{
    char until[TIME_TEXT_MAX];
    return mem_printf(
        "the route is blocked until %s or until it is edited, because its traffic "
        "crashed nodes three times in five minutes%s%s",
        time_format_wall(block->until_ms, until),
        (block->phases & 1U << CRASH_MATCHING) != 0
            ? "; it also takes the requests of the host's routes with lower precedence"
            : "",
        (block->phases & 1U << CRASH_HANDSHAKE) != 0 ? "; all TLS handshakes for its host fail"
                                                     : "");
}

static void add_block(const struct block *block, char ***problems, size_t *count,
                      Skein__Time **ret_until)
{
    if (block == NULL) {
        return; /* the status of a stand-in already has the cause */
    }
    *problems = mem_grow(*problems, *count + 1, sizeof(char *));
    memmove(*problems + 1, *problems, (*count)++ * sizeof(char *));
    (*problems)[0] = describe_block(block);
    *ret_until = status_time_new(block->until_ms);
}

void crash_guard_warnings(const struct crash_guard *guard, json_t *warnings)
{
    json_t *names = guard->stand_ins;
    for (void *at = json_object_iter(names); at != NULL; at = json_object_iter_next(names, at)) {
        (void)json_array_append_new(warnings,
                                    json_sprintf("%s " STAND_IN_TEXT, json_object_iter_key(at)));
    }
}

static char *describe_http3_block(const struct block *block)
{
    char until[TIME_TEXT_MAX];
    return mem_printf("HTTP/3 is blocked until %s or until Settings are edited, because it crashed "
                      "nodes three times in five minutes; clients use TCP",
                      time_format_wall(block->until_ms, until));
}

static void crash_guard_problems(void *self, struct findings *findings)
{
    const struct crash_guard *guard = self;
    struct problem_finding finding = {.code = PROBLEM_NodeCrashed,
                                      .kind = "Node",
                                      .subject = guard->control->settings->node_name};
    if (guard->own_crash_ms != 0 && time_wall_ms() < guard->own_crash_ms + CRASH_SHOWN_MS) {
        char at[TIME_TEXT_MAX];
        findings_add(findings, &finding, "it crashed at %s",
                     time_format_wall(guard->own_crash_ms, at));
    }
    for (size_t i = 0; i < guard->blocks->count; i++) {
        const struct block *block = &guard->blocks->items[i];
        bool is_route_block = !is_http3(block->kind);
        char *text = is_route_block ? describe_block(block) : describe_http3_block(block);
        finding = (struct problem_finding){.code = PROBLEM_CrashBlocked,
                                           .kind = block->kind->name,
                                           .subject = block->id,
                                           .severity = is_route_block ? SEVERITY_CRITICAL
                                                                      : SEVERITY_WARNING};
        findings_add(findings, &finding, "%s", text);
        mem_free(text);
    }
    json_t *names = guard->stand_ins;
    for (void *at = json_object_iter(names); at != NULL; at = json_object_iter_next(names, at)) {
        const char *name = json_object_iter_key(at);
        char *kind = mem_strndup(name, strcspn(name, " "));
        finding = (struct problem_finding){
            .code = PROBLEM_CrashBlocked, .kind = kind, .subject = name + strlen(kind) + 1};
        findings_add(findings, &finding, "it " STAND_IN_TEXT);
        mem_free(kind);
    }
}

static void crash_guard_status(const void *self, const struct object *object)
{
    const struct crash_guard *guard = self;
    const struct block *block = find_block(guard->blocks, object->kind, object->id);
    bool is_blocked =
        block != NULL || (is_route(object->kind) && object_is_stand_in(&object->message->base));
    if (block != NULL && is_http3(object->kind)) {
        status_warn(object, describe_http3_block(block));
    } else if (is_blocked && object->kind->descriptor == &skein__route__descriptor) {
        Skein__RouteStatus *status = (Skein__RouteStatus *)object->message->status;
        add_block(block, &status->problems, &status->n_problems, &status->blocked_until);
        status->reason = status->admitted || block == NULL ? SKEIN__ROUTE_STATUS__REASON__Blocked
                                                           : status->reason;
        for (size_t i = 0; i < status->n_aliases; i++) {
            if (status->aliases[i]->admitted) {
                status->aliases[i]->reason = SKEIN__ROUTE_STATUS__REASON__Blocked;
            }
        }
    } else if (is_blocked) {
        Skein__TcpRouteStatus *status = (Skein__TcpRouteStatus *)object->message->status;
        add_block(block, &status->problems, &status->n_problems, &status->blocked_until);
        status->reason = status->admitted || block == NULL
                             ? SKEIN__TCP_ROUTE_STATUS__REASON__Blocked
                             : status->reason;
    }
}

static void crash_guard_explain(const void *self, json_t *explanation)
{
    const struct crash_guard *guard = self;
    const struct kind *kind = kind_by_name(route_kind_of_scheme(text_at(explanation, "scheme")));
    const struct block *block = find_block(guard->blocks, kind, text_at(explanation, "route"));
    if (block == NULL) {
        return;
    }
    char *text = describe_block(block);
    json_int_t status = json_integer_value(json_object_get(explanation, "status"));
    json_t *result = status != 0
                         ? json_sprintf("%d: %s", (int)status, text)
                         : json_sprintf("%s: %s",
                                        kind_is_udp_route(kind) ? "the datagrams are dropped"
                                                                : "the connection is closed",
                                        text);
    (void)json_object_set_new(explanation, "result", result);
    mem_free(text);
}

static void crash_guard_metrics(const void *self, struct buf *out)
{
    const struct crash_guard *guard = self;
    bool http3 =
        guard->blocks->count > 0 && is_http3(guard->blocks->items[0].kind); /* it is first */
    text_gauge(out, "skein_last_crash_timestamp_seconds",
               "Unix time of this node's latest crash, or 0.", guard->own_crash_ms / 1000);
    text_gauge(out, "skein_blocked_routes", "Routes that are blocked because they crashed nodes.",
               guard->blocks->count - http3);
    text_gauge(out, "skein_blocked_objects",
               "Objects that are blocked because compiling them crashed nodes.",
               json_object_size(guard->stand_ins));
    text_gauge(out, "skein_http3_blocked", "1 while HTTP/3 is blocked because it crashed nodes.",
               http3);
}

/* ---- life cycle ---- */

void crash_guard_use_keys(struct crash_guard *guard, const struct key_ring *ring)
{
    struct key_ring keys;
    key_ring_derive(KEY_FOR_CRASH_REPORTS, ring, &keys);
    for (size_t i = 0; i < keys.count; i++) {
        guard->keys[i] = (struct crash_key){{get_be64(keys.keys[i]), get_be64(keys.keys[i] + 8)}};
    }
    guard->key_count = keys.count;
    guard->context_stale = true;
    key_ring_wipe(&keys);
}

bool crash_guard_is_restart(const struct crash_guard *guard)
{
    return guard->is_restart;
}

uint64_t crash_guard_own_crash_ms(const struct crash_guard *guard)
{
    return guard->own_crash_ms;
}

static int crash_guard_new(struct control *control, struct err_info *err UNUSED)
{
    struct crash_guard *guard = mem_new(sizeof(*guard));
    guard->control = control;
    guard->blocks = mem_new(sizeof(*guard->blocks));
    gossip_net_intercept(control->net, on_datagram, guard);
    crash_history_load(control->settings->data_dir, &guard->history, time_wall_ms());
    guard->blocks_stale = true;
    crash_files_load(control->settings->data_dir,
                     &(const struct crash_visitor){on_file, NULL, guard});
    guard->stand_ins = json_object();
    update_config_blocks(guard);
    if (guard->history.count != 0) { /* loading may crash again, and old crash files are deleted */
        crash_history_save(control->settings->data_dir, &guard->history);
    }
    if (guard->unexplained >= CRASH_LIMIT && !settings_api_only(control->settings)) {
        log_error("this node keeps crashing", "files=%s/" CRASH_FOLDER " hint=\"%s\"",
                  control->settings->data_dir,
                  "if an object is the cause, start skeind with --api-only and delete it");
    }
    control->crash_guard = guard;
    return RC_OK;
}

void crash_guard_loaded(struct crash_guard *guard,
                        void (*apply)(void *ctx, const struct row *row, const struct row *old),
                        void *ctx)
{
    guard->apply = apply;
    guard->apply_ctx = ctx;
    crash_files_load(guard->control->settings->data_dir,
                     &(const struct crash_visitor){NULL, describe_subject, guard});
}

static void crash_guard_free(void *self)
{
    struct crash_guard *guard = self;
    crypto_wipe(guard->keys, sizeof(guard->keys));
    json_decref(guard->stand_ins);
    mem_free(guard->blocks);
    mem_free(guard);
}

MODULE(crash_guard) = {
    .start = crash_guard_new,
    .stage = MODULE_BEFORE_LOAD,
    .object_changed = crash_guard_object_changed,
    .fact_changed = crash_guard_heard,
    .fact_topic = FACT_CRASHES,
    .members_changed = crash_guard_members_changed,
    .problems = crash_guard_problems,
    .status = crash_guard_status,
    .explain = crash_guard_explain,
    .metrics = crash_guard_metrics,
    .free = crash_guard_free,
};
