/*
 * The merge follows the descriptors, so a new field of a Route needs no code here. It copies only
 * the messages and lists that have parts of several sources.
 */
#include "proto/route_policy.h"

#include "node/base/mem.h"
#include "proto/codec/json.h"
#include "proto/codec/near.h"
#include "proto/fault.h"
#include "proto/field_path.h"
#include "proto/fields.h"
#include "proto/selector.h"
#include "proto/validate/route_address.h"
#include "proto/validate/route_oidc.h"

#include <string.h>

/* An annotation of the effective Route. The key is invalid, so no document can have it, and code
 * that does not look for it still refuses the Route. */
static const char refusal_key[] = "closed by a Policy";

/* ---- the rules of single fields ---- */

static enum merge_rule rule_of(const ProtobufCMessageDescriptor *type,
                               const ProtobufCFieldDescriptor *field)
{
    const struct field_info *infos = message_field_infos(type);
    return infos != NULL ? infos[field - type->fields].merge : MERGE_DEFAULT;
}

const char *policy_field_refusal(const ProtobufCFieldDescriptor *field)
{
    if (rule_of(&skein__route_spec__descriptor, field) != MERGE_REFUSED) {
        return NULL;
    }
    if (strcmp(field->name, "skip_inherited") == 0) {
        return "only a Route can skip inherited fields";
    }
    return strcmp(field->name, "rate_limit") == 0
               ? "use rateLimits"
               : "it selects the requests of a Route or their destination";
}

bool policy_field_adds_up(const ProtobufCMessageDescriptor *type,
                          const ProtobufCFieldDescriptor *field)
{
    enum merge_rule rule = rule_of(type, field);
    return rule == MERGE_APPEND || rule == MERGE_PREPEND;
}

static bool has_mergeable_fields(const ProtobufCFieldDescriptor *field)
{
    return field->type == PROTOBUF_C_TYPE_MESSAGE && field->label != PROTOBUF_C_LABEL_REPEATED &&
           message_field_infos(field->descriptor) != NULL;
}

static void check_skipped_path(struct faults *faults, const ProtobufCMessageDescriptor *type,
                               const char *path)
{
    char *word = mem_strndup(path, strcspn(path, "."));
    char(*names)[JSON_NAME_MAX] = mem_array(type->n_fields, JSON_NAME_MAX);
    struct near near = {.word = word};
    const ProtobufCFieldDescriptor *field = NULL;
    for (unsigned i = 0; i < type->n_fields; i++) {
        if (rule_of(type, &type->fields[i]) == MERGE_REFUSED) {
            continue;
        }
        near_try(&near, json_field_name(&type->fields[i], names[i]));
        if (strcmp(names[i], word) == 0) {
            field = &type->fields[i];
        }
    }
    const char *rest = path + strlen(word);
    if (field == NULL) {
        fault_add(faults, "\"%.80s\" is not a field that a Policy can set; %s %s", word,
                  near.best != NULL ? "the nearest is" : "expected a name such as",
                  near.best != NULL ? near.best : "auth or tls.clientAuth");
    } else if (*rest != '\0' &&
               (!has_mergeable_fields(field) || rule_of(type, field) == MERGE_WHOLE)) {
        fault_add(faults, "%s is inherited whole, so a Route cannot skip a part of it", word);
    } else if (*rest != '\0') {
        check_skipped_path(faults, field->descriptor, rest + 1);
    }
    mem_free(names);
    mem_free(word);
}

void check_skip_inherited(struct faults *faults, const Skein__RouteSpec *spec)
{
    for (size_t i = 0; i < spec->n_skip_inherited; i++) {
        size_t item = faults_enter_item(faults, "skipInherited", i);
        check_skipped_path(faults, &skein__route_spec__descriptor, spec->skip_inherited[i]);
        faults_leave(faults, item);
    }
}

enum skip_extent { SKIP_NONE, SKIP_PART, SKIP_ALL };

static enum skip_extent skip_extent_of(const Skein__RouteSpec *route, const char *path)
{
    enum skip_extent extent = SKIP_NONE;
    for (size_t i = 0; route != NULL && i < route->n_skip_inherited; i++) {
        if (field_path_is_within(path, route->skip_inherited[i])) {
            return SKIP_ALL;
        }
        if (field_path_is_within(route->skip_inherited[i], path)) {
            extent = SKIP_PART;
        }
    }
    return extent;
}

/* Whether the more specific source has a field that excludes this one. */
static bool is_excluded(const ProtobufCMessage *own, const ProtobufCFieldDescriptor *field)
{
    if (own->descriptor == &skein__route_tls__descriptor) {
        const Skein__RouteTls *tls = (const void *)own;
        return ((tls->certificate != NULL || tls->cluster_ca) &&
                strcmp(field->name, "acme") == 0) ||
               ((tls->certificate != NULL || tls->acme) &&
                strcmp(field->name, "cluster_ca") == 0) ||
               ((tls->acme || tls->cluster_ca) && strcmp(field->name, "certificate") == 0);
    }
    /* A Backend's name must not move into the namespace of another reference. */
    return strcmp(field->name, "namespace") == 0 && field_path_is_set(own, "backend");
}

/* ---- merging ---- */

struct merge {
    struct effective_route *result;
    const char *source;            /* the id of the Policy */
    json_t *sources;               /* may be NULL */
    const Skein__RouteSpec *skips; /* the Route whose skipInherited applies, or NULL */
    bool ignores_skips;
    bool overrides; /* the Policy takes precedence */
    bool has_lists; /* its lists have been added already */
    bool has_backends;
};

void *effective_route_own(struct effective_route *route, void *block)
{
    route->blocks = mem_grow((void *)route->blocks, route->block_count + 1, sizeof(void *));
    route->blocks[route->block_count++] = block;
    return block;
}

static ProtobufCMessage *empty_message(struct effective_route *route,
                                       const ProtobufCMessageDescriptor *type)
{
    ProtobufCMessage *message = effective_route_own(route, mem_new(type->sizeof_message));
    protobuf_c_message_init(type, message);
    return message;
}

static void note_source(const struct merge *merge, const char *path)
{
    const char *earlier = json_string_value(json_object_get(merge->sources, path));
    if (merge->sources != NULL) {
        (void)json_object_set_new(merge->sources, path,
                                  earlier != NULL ? json_sprintf("%s, %s", earlier, merge->source)
                                                  : json_string(merge->source));
    }
}

/* The elements are pointers, and the second list has some. */
static void join_lists(const struct merge *merge, ProtobufCMessage *to,
                       const ProtobufCMessage *first, const ProtobufCMessage *second,
                       const ProtobufCFieldDescriptor *field)
{
    size_t counts[2];
    const void *parts[] = {message_field_values(first, field, &counts[0]),
                           message_field_values(second, field, &counts[1])};
    size_t count = counts[0] + counts[1];
    char *items = effective_route_own(merge->result, mem_array(count, sizeof(void *)));
    if (counts[0] != 0) {
        memcpy(items, parts[0], counts[0] * sizeof(void *));
    }
    memcpy(items + counts[0] * sizeof(void *), parts[1], counts[1] * sizeof(void *));
    memcpy((char *)to + field->offset, (const void *)&items, sizeof(items));
    memcpy((char *)to + field->quantifier_offset, &count, sizeof(count));
}

/* Returns a shallow copy of `own` with the fields that it inherits. */
static ProtobufCMessage *merge_message(const struct merge *merge, const ProtobufCMessage *own,
                                       const ProtobufCMessage *inherited, const char *prefix)
{
    const ProtobufCMessageDescriptor *type = own->descriptor;
    ProtobufCMessage *merged =
        effective_route_own(merge->result, mem_dup(own, type->sizeof_message));
    for (const ProtobufCFieldDescriptor *field = type->fields;
         field < type->fields + type->n_fields; field++) {
        size_t own_count = 0;
        size_t count = 0;
        ProtobufCMessage *const *others = message_field_values(inherited, field, &count);
        enum merge_rule rule = count != 0 ? rule_of(type, field) : MERGE_REFUSED;
        if (rule == MERGE_REFUSED || (rule == MERGE_WITH_BACKENDS && !merge->has_backends)) {
            continue;
        }
        ProtobufCMessage *const *owns = message_field_values(own, field, &own_count);
        bool adds_up = rule == MERGE_APPEND || rule == MERGE_PREPEND;
        char path[FIELD_PATH_MAX] = "";
        if (merge->sources != NULL || merge->skips != NULL) {
            (void)field_path_join(prefix, field, path);
        }
        enum skip_extent skip = skip_extent_of(merge->skips, path);
        if (skip == SKIP_ALL) {
            continue;
        }
        if ((own_count != 0 || skip == SKIP_PART) && rule != MERGE_WHOLE &&
            has_mergeable_fields(field)) {
            const ProtobufCMessage *base =
                own_count != 0 ? owns[0] : empty_message(merge->result, field->descriptor);
            const void *nested = merge_message(merge, base, others[0], path);
            memcpy((char *)merged + field->offset, (const void *)&nested, sizeof(nested));
        } else if (merge->overrides ? !adds_up : own_count == 0 && !is_excluded(own, field)) {
            field_borrow(merged, inherited, field);
            note_source(merge, path);
        } else if (adds_up && !merge->overrides) {
            join_lists(merge, merged, rule == MERGE_APPEND ? own : inherited,
                       rule == MERGE_APPEND ? inherited : own, field);
            note_source(merge, path);
        } else if (rule == MERGE_PREPEND || (adds_up && !merge->has_lists)) {
            join_lists(merge, merged, own, inherited, field); /* the Policy's edits run last */
        }
    }
    return merged;
}

static void merge_policy(struct merge *merge, const struct route_policy *policy)
{
    struct object_message *route = &merge->result->message;
    const Skein__RouteSpec *fields = route_fields_of(policy->message);
    const Skein__RouteSpec *own = (const void *)route->spec;
    if (fields == NULL) {
        return;
    }
    merge->source = policy->id;
    merge->has_backends = own->n_to != 0;
    bool skips = own->n_skip_inherited != 0 && !policy->is_enforced && !merge->ignores_skips;
    merge->skips = skips ? own : NULL;
    route->spec = merge_message(merge, route->spec, &fields->base, "");
}

static void apply_enforced(struct effective_route *route, json_t *sources)
{
    static const Skein__RouteSpec none = SKEIN__ROUTE_SPEC__INIT;
    const struct merge merge = {.result = route, .has_backends = route->written->n_to != 0};
    const ProtobufCMessage *required = &none.base;
    for (size_t i = 0; i < route->policies.count; i++) {
        const struct route_policy *policy = route->policies.items[i];
        const Skein__RouteSpec *fields = route_fields_of(policy->message);
        if (policy->is_enforced && fields != NULL) {
            required = merge_message(&merge, required, &fields->base, "");
        }
    }
    if (required != &none.base) {
        effective_route_enforce(route, (const void *)required, sources);
    }
}

const struct route_policy *effective_route_source(const struct effective_route *route,
                                                  const char *path)
{
    for (size_t i = 0; i < route->ignored_count; i++) {
        if (field_path_is_within(path, route->ignored[i].path)) {
            return route->ignored[i].enforcer;
        }
    }
    if (field_path_is_set(route->written, path)) {
        return NULL;
    }
    bool is_skipped = skip_extent_of(route->written, path) == SKIP_ALL;
    for (size_t i = 0; i < route->policies.count; i++) {
        const struct route_policy *policy = route->policies.items[i];
        if ((!is_skipped || policy->is_enforced) &&
            field_path_is_set(route_fields_of(policy->message), path)) {
            return policy;
        }
    }
    return NULL;
}

/* The author of auth.oidc decides which addresses the node may contact for it. */
static void note_author(struct effective_route *route)
{
    const struct route_policy *source = effective_route_source(route, "auth");
    Skein__Metadata *metadata = route->message.metadata;
    bool is_marked_for_host =
        route_oidc(route->written) == NULL && route_has_address_host(route->written);
    if (source != NULL &&
        (is_marked_for_host || source->message->metadata->written_by > metadata->written_by)) {
        metadata->has_written_by = true;
        metadata->written_by = source->message->metadata->written_by;
    }
}

static void close_route(struct effective_route *result, char *refusal)
{
    Skein__Pair *pair = effective_route_own(result, mem_new(sizeof(*pair)));
    skein__pair__init(pair);
    pair->key = unconst(refusal_key);
    pair->value = refusal;
    Skein__Metadata *metadata = result->message.metadata;
    metadata->annotations =
        effective_route_own(result, mem_dup((const void *)&pair, sizeof(Skein__Pair *)));
    metadata->n_annotations = 1;
}

static struct effective_route *begin_route(const struct object_message *route)
{
    struct effective_route *result = mem_new(sizeof(*result));
    result->message = *route;
    result->message.status = NULL;
    result->written = route_fields_of(route);
    result->message.metadata =
        effective_route_own(result, mem_dup(route->metadata, sizeof(*route->metadata)));
    return result;
}

struct effective_route *effective_route_new(const struct object_message *route,
                                            const struct policy_list *policies, json_t *sources)
{
    struct merge merge = {.result = begin_route(route), .sources = sources};
    struct effective_route *result = merge.result;
    result->policies = policy_list_select(policies, NULL);
    for (size_t i = 0; i < policies->count; i++) {
        /* A closed route still needs its TLS, or other routes would get its requests. */
        merge_policy(&merge, policies->items[i]);
        if (policies->items[i]->refusal != NULL) {
            close_route(result, policies->items[i]->refusal);
        }
    }
    apply_enforced(result, sources);
    Skein__RouteSpec *spec = (void *)result->message.spec;
    if (spec->auth != NULL) {
        note_author(result);
    }
    bool sends_requests = spec->n_to != 0 || (spec->auth != NULL && spec->auth->forward != NULL);
    if (!sends_requests && &spec->base != route->spec) {
        spec->has_drop_unusual_headers = spec->drop_unusual_headers = false;
        (void)json_object_del(sources, "dropUnusualHeaders");
    }
    return result;
}

struct effective_route *effective_route_prefer(const struct effective_route *effective,
                                               const struct route_policy *policy,
                                               bool ignores_skips)
{
    struct merge merge = {.result = begin_route(&effective->message),
                          .ignores_skips = ignores_skips,
                          .overrides = true,
                          .has_lists = !ignores_skips || effective->written->n_skip_inherited == 0};
    merge_policy(&merge, policy);
    return merge.result;
}

struct effective_route *effective_route_complete(const struct object_message *object,
                                                 Skein__RouteSpec *fields)
{
    const struct merge merge = {.result = begin_route(object), .has_backends = true};
    struct effective_route *result = merge.result;
    result->assumed = fields;
    result->message.spec = merge_message(&merge, &result->written->base, &fields->base, "");
    if (object->base.descriptor == &skein__policy__descriptor) {
        Skein__PolicySpec *spec = effective_route_own(result, mem_dup(object->spec, sizeof(*spec)));
        spec->route = (void *)result->message.spec;
        result->message.spec = &spec->base;
    }
    return result;
}

static json_t *spec_with_policy(ProtobufCMessage *spec, ProtobufCMessage *fields, bool is_enforced)
{
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    Skein__PolicySpec policy_spec = SKEIN__POLICY_SPEC__INIT;
    policy_spec.route = (void *)fields;
    Skein__Policy message = SKEIN__POLICY__INIT;
    message.metadata = &metadata;
    message.spec = &policy_spec;
    struct route_policy *policy = mem_new(sizeof(*policy) + 1); /* with an empty id */
    policy->message = &message;
    policy->is_enforced = is_enforced;
    policy->references = 1;
    const struct object_message route = {
        .base.descriptor = &skein__route__descriptor, .metadata = &metadata, .spec = spec};
    struct effective_route *effective =
        effective_route_new(&route, &(struct policy_list){&policy, 1}, NULL);
    json_t *json = message_to_json(effective->message.spec);
    effective_route_free(effective);
    mem_free(policy);
    return json;
}

json_t *spec_with_fields(const ProtobufCMessageDescriptor *type, const json_t *spec,
                         const json_t *fields, enum field_precedence precedence,
                         struct faults *faults)
{
    struct merge merge = {.result = mem_new(sizeof(struct effective_route)), .overrides = true};
    merge.has_backends = json_object_get(spec, "to") != NULL;
    ProtobufCMessage *base = message_from_json(type, spec, faults);
    ProtobufCMessage *top = message_from_json(type, fields, faults);
    json_t *json = NULL;
    if (!faults_any(faults)) {
        json = precedence == FIELDS_OVERRIDE
                   ? message_to_json(merge_message(&merge, base, top, ""))
                   : spec_with_policy(base, top, precedence == FIELDS_ENFORCED);
    }
    effective_route_free(merge.result);
    message_free(base);
    message_free(top);
    return json;
}

void effective_route_free(struct effective_route *effective)
{
    if (effective == NULL) {
        return;
    }
    for (size_t i = 0; i < effective->block_count; i++) {
        mem_free(effective->blocks[i]);
    }
    mem_free((void *)effective->blocks);
    mem_free(effective->ignored);
    message_free((ProtobufCMessage *)effective->assumed);
    policy_list_deinit(&effective->policies);
    mem_free(effective);
}

const char *effective_route_refusal(const struct object_message *route)
{
    return labels_find(route->metadata->annotations, route->metadata->n_annotations, refusal_key);
}
