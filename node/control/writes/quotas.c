/*
 * Compares the growth of each namespace in a write with the census and the limits.
 */
#include "node/control/writes/quotas.h"

#include "node/base/hashtable.h"
#include "node/base/match_budget.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/control/cluster/objects.h"
#include "node/control/module/module.h"
#include "node/control/status/census.h"
#include "proto/codec/json.h"

#include <inttypes.h>
#include <string.h>
#include <utlist.h>

static const uint64_t default_limits[USAGE_ITEMS] = {
    [USAGE_OBJECTS] = 100000, [USAGE_ENDPOINTS] = 200000,       [USAGE_HOSTS] = 200000,
    [USAGE_PORTS] = 1024,     [USAGE_STORED_BYTES] = 128 << 20, [USAGE_PATTERN_BYTES] = 256 << 20,
};

/* What one write changes in one namespace. */
struct quota_growth {
    UT_hash_handle hh;
    struct namespace_usage usage;
    const struct admin_change *namespace_change; /* valid during the check; may be NULL */
    char name[];
};

struct quota_hold {
    uint64_t token;
    struct quota_growth *growths;
    struct quota_hold *prev, *next;
};

struct quotas {
    const struct control *control;
    struct quota_growth *checked;
    struct quota_hold *holds;
};

/* ---- limits ---- */

struct quota_sources {
    const Skein__NamespaceSpec *namespace_; /* either may be NULL */
    const Skein__SettingsSpec *settings;
    bool has_defaults;
};

static struct quota_sources stored_sources(const struct control *control, const char *name)
{
    const struct object *object = objects_find(control->objects, kind_by_name("Namespace"), name);
    return (struct quota_sources){object != NULL ? (const void *)object->message->spec : NULL,
                                  objects_settings(control->objects), true};
}

static const ProtobufCFieldDescriptor *quota_field(size_t item)
{
    return &skein__quota__descriptor.fields[item];
}

static uint64_t limit_or(const Skein__Quota *quota, size_t item, uint64_t fallback)
{
    if (quota == NULL) {
        return fallback;
    }
    const uint64_t limits[USAGE_ITEMS] = {
        [USAGE_OBJECTS] = quota->has_objects ? quota->objects : fallback,
        [USAGE_ENDPOINTS] = quota->has_endpoints ? quota->endpoints : fallback,
        [USAGE_HOSTS] = quota->has_hosts ? quota->hosts : fallback,
        [USAGE_PORTS] = quota->has_ports ? quota->ports : fallback,
        [USAGE_STORED_BYTES] = quota->has_stored_bytes ? quota->stored_bytes : fallback,
        [USAGE_PATTERN_BYTES] = quota->has_pattern_bytes ? quota->pattern_bytes : fallback,
    };
    return limits[item];
}

static uint64_t quota_limit(const struct quota_sources *from, size_t item)
{
    uint64_t limit = from->has_defaults ? default_limits[item] : UINT64_MAX;
    limit = limit_or(from->settings != NULL ? from->settings->namespace_quota : NULL, item, limit);
    return limit_or(from->namespace_ != NULL ? from->namespace_->quota : NULL, item, limit);
}

/* ---- writes ---- */

static struct quota_growth *growth_of(struct quota_growth **growths, const char *id)
{
    unsigned len = (unsigned)strcspn(id, "/");
    struct quota_growth *growth = NULL;
    HASH_FIND(hh, *growths, id, len, growth);
    if (growth == NULL) {
        growth = mem_new(sizeof(*growth) + len + 1);
        memcpy(growth->name, id, len);
        HASH_ADD_KEYPTR(hh, *growths, growth->name, len, growth);
    }
    return growth;
}

static uint64_t held_amount(const struct quotas *quotas, const char *name, size_t item)
{
    uint64_t sum = 0;
    for (const struct quota_hold *hold = quotas->holds; hold != NULL; hold = hold->next) {
        const struct quota_growth *growth = NULL;
        HASH_FIND_STR(hold->growths, name, growth);
        sum += growth != NULL && growth->usage.of[item] > 0 ? (uint64_t)growth->usage.of[item] : 0;
    }
    return sum;
}

static int check_growth(const struct quotas *quotas, const struct quota_growth *growth,
                        const struct quota_sources *sources, struct err_info *err)
{
    struct namespace_usage used = census_usage(quotas->control->census, growth->name);
    for (size_t i = 0; i < USAGE_ITEMS; i++) {
        uint64_t limit = quota_limit(sources, i);
        uint64_t after = (uint64_t)(used.of[i] + growth->usage.of[i]);
        char field[JSON_NAME_MAX];
        if (growth->usage.of[i] <= 0 || limit == UINT64_MAX) {
            continue;
        }
        if (after > limit) {
            (void)json_field_name(quota_field(i), field);
            return err_set(err, RC_INVALID,
                           "namespace %s would exceed its quota: %s would grow from %" PRId64
                           " to %" PRIu64 ", and the limit is %" PRIu64 "; delete objects, or ask "
                           "an admin to raise spec.quota.%s of the Namespace",
                           growth->name, field, used.of[i], after, limit, field);
        }
        if (after + held_amount(quotas, growth->name, i) > limit) {
            return RC_BUSY;
        }
    }
    return RC_OK;
}

static const void *spec_after(const struct admin_change *change, const void *stored_spec)
{
    if (change == NULL) {
        return stored_spec;
    }
    const struct object_message *message = (const void *)change->message;
    return message != NULL ? message->spec : NULL;
}

void quotas_measure(const struct quotas *quotas, const struct admin_change *change,
                    struct quota_growth **growths)
{
    const struct object *stored = objects_find(quotas->control->objects, change->kind, change->id);
    struct namespace_usage *usage = &growth_of(growths, change->id)->usage;
    census_measure(change->id, (const void *)change->message, 1, usage);
    census_measure(change->id, stored != NULL ? stored->message : NULL, -1, usage);
}

void quota_growth_free(struct quota_growth *growths)
{
    HASH_FREE_ALL(growths, mem_free);
}

int quotas_check(struct quotas *quotas, const struct admin_change *changes, size_t count,
                 const struct quota_growth *further, struct err_info *err)
{
    HASH_FREE_ALL(quotas->checked, mem_free);
    if (admin_changes_only_delete(changes, count) || changes[0].quota == ADMIN_QUOTA_NONE) {
        return RC_OK;
    }
    for (; further != NULL; further = further->hh.next) {
        growth_of(&quotas->checked, further->name)->usage = further->usage;
    }
    const struct admin_change *settings_change = NULL;
    for (const struct admin_change *change = changes; change < changes + count; change++) {
        if (change->kind->namespaced) {
            quotas_measure(quotas, change, &quotas->checked);
        } else if (change->kind->descriptor == &skein__namespace__descriptor) {
            growth_of(&quotas->checked, change->id)->namespace_change = change;
        } else if (change->kind->descriptor == &skein__settings__descriptor) {
            settings_change = change;
        }
    }
    int rc = RC_OK;
    for (const struct quota_growth *at = quotas->checked; rc == RC_OK && at != NULL;
         at = at->hh.next) {
        struct quota_sources sources = stored_sources(quotas->control, at->name);
        sources.namespace_ = spec_after(at->namespace_change, sources.namespace_);
        sources.settings = spec_after(settings_change, sources.settings);
        sources.has_defaults = changes[0].quota == ADMIN_QUOTA_ALL;
        rc = check_growth(quotas, at, &sources, err);
    }
    return rc;
}

void quotas_hold(struct quotas *quotas, uint64_t token)
{
    struct quota_hold *hold = mem_new(sizeof(*hold));
    hold->token = token;
    hold->growths = quotas->checked;
    quotas->checked = NULL;
    DL_APPEND(quotas->holds, hold);
}

void quotas_release(struct quotas *quotas, uint64_t token)
{
    struct quota_hold *hold = NULL;
    DL_SEARCH_SCALAR(quotas->holds, hold, token, token);
    if (hold != NULL) {
        DL_DELETE(quotas->holds, hold);
        HASH_FREE_ALL(hold->growths, mem_free);
        mem_free(hold);
    }
}

/* ---- status ---- */

static void set_amount(Skein__Quota *quota, size_t item, uint64_t amount)
{
    const protobuf_c_boolean is_set = true;
    memcpy((char *)quota + quota_field(item)->quantifier_offset, &is_set, sizeof(is_set));
    memcpy((char *)quota + quota_field(item)->offset, &amount, sizeof(amount));
}

/* Adds to `status`, or to a new one if that is NULL. */
static ProtobufCMessage *add_amounts(const struct control *control, const char *name,
                                     Skein__NamespaceStatus *status)
{
    static const Skein__NamespaceStatus no_status = SKEIN__NAMESPACE_STATUS__INIT;
    static const Skein__Quota no_quota = SKEIN__QUOTA__INIT;
    const struct quota_sources sources = stored_sources(control, name);
    struct namespace_usage used = census_usage(control->census, name);
    status = status != NULL ? status : mem_dup(&no_status, sizeof(no_status));
    status->used = mem_dup(&no_quota, sizeof(no_quota));
    status->quota = mem_dup(&no_quota, sizeof(no_quota));
    for (size_t i = 0; i < USAGE_ITEMS; i++) {
        set_amount(status->used, i, (uint64_t)used.of[i]);
        set_amount(status->quota, i, quota_limit(&sources, i));
    }
    return &status->base;
}

static void quotas_status(const void *self, const struct object *object)
{
    const struct quotas *quotas = self;
    if (object->kind->descriptor == &skein__namespace__descriptor) {
        object->message->status =
            add_amounts(quotas->control, object->id, (void *)object->message->status);
    }
}

json_t *quotas_show(void *ctx, const char *namespace_)
{
    ProtobufCMessage *status = add_amounts(ctx, namespace_, NULL);
    json_t *json = message_to_json(status);
    message_free(status);
    return json;
}

static void quotas_metrics(const void *self UNUSED, struct buf *out)
{
    text_counter(out, "skein_match_budget_exceeded_total",
                 "Matches stopped because their request or namespace had used up its CPU time.",
                 match_budget_refusals());
}

static int quotas_start(struct control *control, struct err_info *err UNUSED)
{
    control->quotas = mem_new(sizeof(struct quotas));
    control->quotas->control = control;
    return RC_OK;
}

static void quotas_free(void *self)
{
    struct quotas *quotas = self;
    while (quotas->holds != NULL) {
        quotas_release(quotas, quotas->holds->token);
    }
    HASH_FREE_ALL(quotas->checked, mem_free);
    mem_free(quotas);
}

MODULE(quotas) = {
    .start = quotas_start,
    .stage = MODULE_BEFORE_LOAD,
    .status = quotas_status,
    .metrics = quotas_metrics,
    .free = quotas_free,
};
