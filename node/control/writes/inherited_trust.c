/*
 * Writes the `forwarded` and the grants that an upgraded cluster relies on, and reports them until
 * an admin has decided.
 */
#include "node/control/writes/inherited_trust.h"

#include "admin/server/oldest_member.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/control/cluster/objects.h"
#include "node/control/config/settings.h"
#include "node/control/conflicts/endpoint_lists.h"
#include "node/control/module/findings.h"
#include "node/control/module/module.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_tenants.h"
#include "node/control/writes/writes.h"
#include "node/proxy/exchange/proxy_forwarded.h"
#include "proto/kept_trust.h"

#include <stdio.h>
#include <string.h>

enum { DELAY_TICKS_MAX = 3, RETRY_TICKS = 10, GRANTS_MAX = 4096 };

static const char row_id[] = "trust";

struct inherited_trust {
    struct control *control;
    bool is_migrated;
    unsigned delay_ticks; /* random, so that usually only one node writes */
    json_t *namespaces;   /* the set of those with recorded grants */
};

static void add_row(struct row_batch *batch)
{
    static const uint8_t value[] = {1};
    row_batch_add(batch, &(struct gossip_change){.kind = TRUST_ROW_KIND,
                                                 .id = row_id,
                                                 .id_len = strlen(row_id),
                                                 .value = value,
                                                 .value_len = sizeof(value)});
}

static bool has_older_member(struct control *control)
{
    struct member_version oldest;
    return oldest_member(control->ops, control, &oldest);
}

static bool has_traffic_objects(const struct control *control)
{
    return objects_count(control->objects, kind_by_name("Route")) != 0 ||
           objects_count(control->objects, kind_by_name("Backend")) != 0;
}

void inherited_trust_mark(struct control *control, const struct admin_change *changes, size_t count,
                          struct row_batch *batch)
{
    const struct inherited_trust *trust = control->inherited_trust;
    if (trust != nullptr && !trust->is_migrated && count != 0 && !changes->is_generated &&
        !has_traffic_objects(control) && !has_older_member(control)) {
        add_row(batch);
    }
}

/* ---- the migration ---- */

/* A copy of the stored object, or a new one, with the annotation. */
static struct admin_change change_of(const struct control *control, const char *kind_name,
                                     const char *name)
{
    const struct kind *kind = kind_by_name(kind_name);
    const struct object *stored = objects_stored(objects_find(control->objects, kind, name));
    return (struct admin_change){
        .kind = kind,
        .id = name,
        .message = kept_trust_new(kind, name, stored != nullptr ? stored->message : nullptr),
        .user = "upgrade",
        .is_backdated = stored != nullptr,
        .is_generated = stored == nullptr};
}

static void add_grants(Skein__NamespaceSpec *spec, json_t *grants)
{
    spec->grants =
        mem_grow(spec->grants, spec->n_grants + json_object_size(grants), sizeof(char *));
    for (void *at = json_object_iter(grants); at != nullptr && spec->n_grants < GRANTS_MAX;
         at = json_object_iter_next(grants, at)) {
        spec->grants[spec->n_grants++] = mem_strdup(json_object_iter_key(at));
    }
}

static int migrate(struct control *control, struct err_info *err)
{
    json_t *needed = egress_needed_grants(control->routing);
    struct admin_change *changes = mem_array(json_object_size(needed) + 1, sizeof(*changes));
    size_t count = 0;
    for (void *at = json_object_iter(needed); at != nullptr;
         at = json_object_iter_next(needed, at)) {
        changes[count] = change_of(control, "Namespace", json_object_iter_key(at));
        add_grants(((const Skein__Namespace *)changes[count++].message)->spec,
                   json_object_iter_value(at));
    }
    if (settings_name_no_proxy(objects_settings(control->objects))) {
        changes[count] = change_of(control, "Settings", "default");
        Skein__SettingsSpec *spec = ((const Skein__Settings *)changes[count++].message)->spec;
        spec->has_forwarded = true;
        spec->forwarded = SKEIN__FORWARDED_POLICY__Append;
    }
    struct row_batch batch = {};
    add_row(&batch);
    int rc = write_changes(control, changes, count, &batch, &(uint64_t){0}, err);
    if (rc == RC_OK && count != 0) {
        log_warn("recorded whom this cluster trusted before its upgrade; see skeinctl problems",
                 "objects=%zu", count);
    }
    row_batch_deinit(&batch);
    for (size_t i = 0; i < count; i++) {
        message_free(unconst(changes[i].message));
    }
    mem_free(changes);
    json_decref(needed);
    return rc;
}

static void on_tick(void *self, struct control *control)
{
    struct inherited_trust *trust = self;
    if (trust->is_migrated || !control->may_generate || !has_traffic_objects(control) ||
        has_older_member(control) || routing_is_flushing(control->routing) ||
        routing_is_resolving(control->routing)) {
        return;
    }
    if (trust->delay_ticks > 0) {
        trust->delay_ticks--;
        return;
    }
    struct err_info err = {};
    int rc = migrate(control, &err);
    if (rc != RC_BUSY) {
        trust->delay_ticks = RETRY_TICKS;
    }
    if (rc != RC_OK && rc != RC_BUSY) {
        log_warn("cannot record whom this cluster trusted before its upgrade", "reason=\"%s\"",
                 err.text);
    }
}

/* ---- problems ---- */

static void report_forwarded(const struct control *control, struct findings *findings)
{
    const struct object *settings =
        objects_find(control->objects, kind_by_name("Settings"), "default");
    if (settings == nullptr || !kept_trust_is_in(settings->message)) {
        return;
    }
    struct addr peers[LIKELY_PROXIES_MAX];
    char list[LIKELY_PROXIES_MAX * (ADDR_TEXT_MAX + 2)] = "";
    size_t count = proxy_likely_proxies(peers);
    size_t len = 0;
    for (size_t i = 0; i < count; i++) {
        char text[ADDR_TEXT_MAX];
        len += (size_t)snprintf(list + len, sizeof(list) - len, "%s%s", i != 0 ? ", " : "",
                                addr_format_ip(&peers[i], text));
    }
    struct problem_finding finding = {.code = PROBLEM_ForwardedKept,
                                      .severity = SEVERITY_NOTICE,
                                      .kind = "Settings",
                                      .subject = "default"};
    if (count != 0) { /* each node may have other proxies, and one subject has one message */
        finding = (struct problem_finding){
            .code = PROBLEM_ForwardedKept, .kind = "Node", .subject = control->settings->node_name};
    }
    findings_add(findings, &finding,
                 "the upgrade kept forwarded: Append, so clients can forge forwarded headers; %s%s",
                 count != 0 ? "the likely proxies are " : "no proxy has been seen", list);
}

static void on_problems(void *self, struct findings *findings)
{
    const struct inherited_trust *trust = self;
    report_forwarded(trust->control, findings);
    for (void *at = json_object_iter(trust->namespaces); at != nullptr;
         at = json_object_iter_next(trust->namespaces, at)) {
        findings_add(
            findings,
            &(struct problem_finding){.code = PROBLEM_GrantsKept,
                                      .kind = "Namespace",
                                      .subject = json_object_iter_key(at)},
            "the upgrade granted its tenants the local or protected addresses that they used");
    }
}

/* ---- the module ---- */

static void on_object_changed(void *self, const struct objects_change *change)
{
    struct inherited_trust *trust = self;
    const struct object *object = change->now != nullptr ? change->now : change->before;
    if (object->kind->descriptor != &skein__namespace__descriptor) {
        return;
    }
    if (change->now != nullptr && kept_trust_is_in(change->now->message)) {
        json_object_set_new(trust->namespaces, object->id, json_true());
    } else {
        json_object_del(trust->namespaces, object->id);
    }
}

static void on_row_changed(void *self, const struct row *row, const struct row *old UNUSED)
{
    struct inherited_trust *trust = self;
    if (row->id_len == strlen(row_id) && memcmp(row->id, row_id, row->id_len) == 0) {
        trust->is_migrated = true;
        tenants_keep_old_trust(trust->control->routing, false);
    }
}

static int on_start(struct control *control, struct err_info *err UNUSED)
{
    struct inherited_trust *trust = control->inherited_trust = mem_new(sizeof(*trust));
    trust->control = control;
    trust->delay_ticks = (unsigned)(rng_secret_u64() % DELAY_TICKS_MAX);
    trust->namespaces = json_object();
    tenants_keep_old_trust(control->routing, true);
    return RC_OK;
}

static void on_free(void *self)
{
    struct inherited_trust *trust = self;
    json_decref(trust->namespaces);
    mem_free(trust);
}

MODULE(inherited_trust) = {
    .start = on_start,
    .stage = MODULE_BEFORE_LOAD,
    .object_changed = on_object_changed,
    .row_changed = on_row_changed,
    .tick = on_tick,
    .problems = on_problems,
    .free = on_free,
};
