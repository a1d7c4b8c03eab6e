/*
 * The merge follows the descriptors, so a new field of a Route needs no code here. It copies only
 * the messages and lists that have parts of several sources.
 */
#include "proto/route_policy.h"

#include "node/base/mem.h"
#include "proto/codec/json.h"
#include "proto/compat/offered.h"
#include "proto/compat/unknown.h"
#include "proto/fault.h"
#include "proto/fields.h"
#include "proto/selector.h"
#include "proto/validate/checks.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <string.h>

enum { RANK_HOSTS, RANK_SELECTOR, RANK_NAMESPACE };

/* An annotation of the effective Route. The key is invalid, so no document can have it, and code
 * that does not look for it still refuses the Route. */
static const char refusal_key[] = "closed by a Policy";

/* ---- the rules of single fields ---- */

enum merge_rule {
    MERGE_DEFAULT,       /* a message merges field by field, and other values are replaced */
    MERGE_REFUSED,       /* a Policy cannot have the field */
    MERGE_WHOLE,         /* a message that comes from one source */
    MERGE_APPEND,        /* a list that adds up */
    MERGE_PREPEND,       /* a list that adds up, where later elements override earlier ones */
    MERGE_WITH_BACKENDS, /* as the default, but only a Route with `to` has a use for it */
};

static const struct {
    const ProtobufCMessageDescriptor *type;
    enum merge_rule rule;
    const char *fields; /* each name stands between spaces */
} merge_rules[] = {
    {&skein__route_spec__descriptor, MERGE_REFUSED,
     " host aliases priority listeners share_host to redirect respond rewrite mirrors fallback "
     "rate_limit "},
    {&skein__route_spec__descriptor, MERGE_WHOLE, " auth "},
    {&skein__route_spec__descriptor, MERGE_APPEND, " deny_from deny_methods rate_limits "},
    {&skein__route_spec__descriptor, MERGE_WITH_BACKENDS,
     " retries sticky intercept_errors error_backend upgrades cache buffer_chunked_requests "},
    {&skein__header_actions__descriptor, MERGE_PREPEND, " request response "},
};

static enum merge_rule rule_of(const ProtobufCMessageDescriptor *type,
                               const ProtobufCFieldDescriptor *field)
{
    if (type == &skein__route_spec__descriptor &&
        message_field_infos(type)[field - type->fields].recheck == RECHECK_MATCH) {
        return MERGE_REFUSED;
    }
    size_t len = strlen(field->name);
    for (size_t i = 0; i < ARRAY_LEN(merge_rules); i++) {
        const char *at = merge_rules[i].type == type ? merge_rules[i].fields : "";
        while ((at = strstr(at, field->name)) != NULL) {
            if (at[-1] == ' ' && at[len] == ' ') {
                return merge_rules[i].rule;
            }
            at += len;
        }
    }
    return MERGE_DEFAULT;
}

const char *policy_field_refusal(const ProtobufCFieldDescriptor *field)
{
    if (rule_of(&skein__route_spec__descriptor, field) != MERGE_REFUSED) {
        return NULL;
    }
    return strcmp(field->name, "rate_limit") == 0
               ? "use rateLimits"
               : "it selects the requests of a Route or their destination";
}

/* Whether the more specific source has a field that excludes this one. */
static bool is_excluded(const ProtobufCMessage *own, const ProtobufCFieldDescriptor *field)
{
    if (own->descriptor == &skein__route_tls__descriptor) {
        const Skein__RouteTls *tls = (const void *)own;
        return (tls->certificate != NULL && strcmp(field->name, "acme") == 0) ||
               (tls->acme && strcmp(field->name, "certificate") == 0);
    }
    /* A Backend's name must not move into the namespace of another reference. */
    return strcmp(field->name, "namespace") == 0;
}

/* ---- one policy ---- */

static char *find_refusal(const struct object_message *message)
{
    if (object_is_unsupported(&message->base)) {
        return object_support_text(&message->base);
    }
    const struct kind *kind = kind_by_name("Policy");
    struct faults faults;
    struct err_info err = {0};
    faults_init(&faults);
    object_validate(kind, &message->base, &faults);
    object_check_offered(kind, &message->base, &faults);
    char *text = NULL;
    if (faults_any(&faults)) {
        (void)faults_err(&faults, RC_INVALID, &err); /* for its text */
        text = mem_printf("is not valid in Skein " SKEIN_VERSION " (%s)", err.text);
    }
    faults_deinit(&faults);
    return text;
}

/* Without the stamp of their Policy, ignorable unknown fields would close a Route. */
static Skein__Policy *copy_known_fields(const struct object_message *message)
{
    Skein__Policy *copy = (void *)message_copy(&message->base);
    if (object_support(&message->base) == SUPPORT_IGNORABLE) {
        struct faults faults;
        faults_init(&faults);
        json_t *json = message_to_json(message->spec);
        ProtobufCMessage *known = message_from_json(message->spec->descriptor, json, &faults);
        if (!faults_any(&faults)) {
            ProtobufCMessage *full = &copy->spec->base;
            copy->spec = (void *)known;
            known = full;
        }
        message_free(known);
        json_decref(json);
        faults_deinit(&faults);
    }
    return copy;
}

static void read_selection(struct route_policy *policy)
{
    const Skein__PolicySpec *spec = policy->message->spec;
    policy->covers_all = spec->base.n_unknown_fields != 0;
    if (spec->selector != NULL) {
        policy->rank = RANK_SELECTOR;
        if (selector_parse(spec->selector, &policy->selector, NULL) != RC_OK) {
            policy->selector = NULL;
            policy->covers_all = true;
        }
    }
    for (size_t i = 0; i < spec->n_hosts; i++) {
        char host[NAME_LONG_MAX_BYTES + 1];
        policy->rank = RANK_HOSTS;
        policy->covers_all |= route_host_canonical(spec->hosts[i], host, NULL) != RC_OK;
    }
}

struct route_policy *route_policy_new(const char *id, const struct object_message *message,
                                      const char *refusal)
{
    struct route_policy *policy = mem_new(sizeof(*policy) + strlen(id) + 1);
    memcpy(policy->id, id, strlen(id) + 1);
    policy->rank = RANK_NAMESPACE;
    policy->covers_all = true;
    char *cause = NULL;
    if (message != NULL) {
        policy->message = copy_known_fields(message);
        read_selection(policy);
        cause = refusal == NULL ? find_refusal(message) : NULL;
    }
    if (refusal != NULL || cause != NULL) {
        policy->refusal = mem_printf("Policy %s %s", id, refusal != NULL ? refusal : cause);
    }
    mem_free(cause);
    return policy;
}

static void policy_unref(struct route_policy *policy)
{
    if (--policy->references == 0) {
        message_free((ProtobufCMessage *)policy->message);
        selector_free(policy->selector);
        mem_free(policy->refusal);
        mem_free(policy);
    }
}

/* Either name may be a wildcard. The pattern must cover all that the host stands for. */
static bool host_is_covered(const char *pattern, const char *host)
{
    size_t stars = strspn(pattern, "*");
    if (stars == 0 || pattern[stars] == '\0') {
        return stars != 0 || strcmp(pattern, host) == 0;
    }
    const char *dot = strchr(host, '.');
    if (stars == 1) {
        return dot != NULL && strncmp(host, "**", 2) != 0 && strcmp(dot, pattern + 1) == 0;
    }
    while (dot != NULL && strcmp(dot, pattern + stars) != 0) {
        dot = strchr(dot + 1, '.');
    }
    return dot != NULL;
}

/* A generated host counts in every domain, so that no change of a Shard removes a Policy. */
static bool may_be_generated(const char *pattern, const Skein__Metadata *route)
{
    char label[OBJECT_ID_MAX + 2];
    int len = snprintf(label, sizeof(label), "%s-%s.", route->name, route->namespace_);
    return pattern[0] == '*' || strncmp(pattern, label, (size_t)len) == 0;
}

bool route_policy_covers(const struct route_policy *policy, const struct object_message *route)
{
    if (policy->covers_all) {
        return true;
    }
    const Skein__Metadata *metadata = route->metadata;
    if (policy->selector != NULL &&
        !selector_matches(policy->selector, metadata->labels, metadata->n_labels)) {
        return false;
    }
    const Skein__PolicySpec *own = policy->message->spec;
    const Skein__RouteSpec *spec = (const void *)route->spec;
    bool covers = own->n_hosts == 0;
    for (size_t i = 0; i < own->n_hosts && !covers; i++) {
        covers = spec->host != NULL ? host_is_covered(own->hosts[i], spec->host)
                                    : may_be_generated(own->hosts[i], metadata);
        for (size_t j = 0; j < spec->n_aliases && !covers; j++) {
            covers = host_is_covered(own->hosts[i], spec->aliases[j]);
        }
    }
    return covers;
}

/* ---- lists of policies ---- */

static bool precedes(const struct route_policy *a, const struct route_policy *b)
{
    return a->rank != b->rank ? a->rank < b->rank : strcmp(a->id, b->id) < 0;
}

static void list_insert(struct policy_list *list, struct route_policy *policy)
{
    list->items = mem_grow((void *)list->items, list->count + 1, sizeof(struct route_policy *));
    size_t at = list->count++;
    for (; at > 0 && precedes(policy, list->items[at - 1]); at--) {
        list->items[at] = list->items[at - 1];
    }
    list->items[at] = policy;
    policy->references++;
}

struct route_policy *policy_list_find(const struct policy_list *list, const char *id)
{
    for (size_t i = 0; i < list->count; i++) {
        if (strcmp(list->items[i]->id, id) == 0) {
            return list->items[i];
        }
    }
    return NULL;
}

void policy_list_put(struct policy_list *list, const char *id, struct route_policy *policy)
{
    struct route_policy *old = policy_list_find(list, id);
    size_t kept = 0;
    for (size_t i = 0; i < list->count; i++) {
        if (list->items[i] != old) {
            list->items[kept++] = list->items[i];
        }
    }
    list->count = kept;
    if (policy != NULL) {
        list_insert(list, policy);
    }
    if (old != NULL) {
        policy_unref(old);
    }
}

struct policy_list policy_list_select(const struct policy_list *list,
                                      const struct object_message *route)
{
    struct policy_list selected = {0};
    for (size_t i = 0; i < list->count; i++) {
        if (route == NULL || route_policy_covers(list->items[i], route)) {
            list_insert(&selected, list->items[i]);
        }
    }
    return selected;
}

bool policy_lists_equal(const struct policy_list *a, const struct policy_list *b)
{
    bool equal = a->count == b->count;
    for (size_t i = 0; equal && i < a->count; i++) {
        equal = a->items[i] == b->items[i];
    }
    return equal;
}

void policy_list_deinit(struct policy_list *list)
{
    for (size_t i = 0; i < list->count; i++) {
        policy_unref(list->items[i]);
    }
    mem_free((void *)list->items);
    *list = (struct policy_list){0};
}

/* ---- merging ---- */

struct merge {
    struct effective_route *result;
    const char *source; /* the id of the Policy */
    json_t *sources;    /* may be NULL */
    bool overrides;     /* the Policy takes precedence */
    bool has_lists;     /* its lists have been added already */
    bool has_backends;
};

static void *own_block(struct effective_route *result, void *block)
{
    result->blocks = mem_grow((void *)result->blocks, result->block_count + 1, sizeof(void *));
    result->blocks[result->block_count++] = block;
    return block;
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

static void borrow_field(ProtobufCMessage *to, const ProtobufCMessage *from,
                         const ProtobufCFieldDescriptor *field)
{
    bool is_list = field->label == PROTOBUF_C_LABEL_REPEATED;
    memcpy((char *)to + field->offset, (const char *)from + field->offset,
           is_list ? sizeof(void *) : message_item_size(field->type));
    if (field->quantifier_offset != 0) {
        memcpy((char *)to + field->quantifier_offset, (const char *)from + field->quantifier_offset,
               is_list ? sizeof(size_t) : sizeof(protobuf_c_boolean));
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
    char *items = own_block(merge->result, mem_array(count, sizeof(void *)));
    if (counts[0] != 0) {
        memcpy(items, parts[0], counts[0] * sizeof(void *));
    }
    memcpy(items + counts[0] * sizeof(void *), parts[1], counts[1] * sizeof(void *));
    memcpy((char *)to + field->offset, (const void *)&items, sizeof(items));
    memcpy((char *)to + field->quantifier_offset, &count, sizeof(count));
}

static bool has_mergeable_fields(const ProtobufCFieldDescriptor *field)
{
    return field->type == PROTOBUF_C_TYPE_MESSAGE && field->label != PROTOBUF_C_LABEL_REPEATED &&
           message_field_infos(field->descriptor) != NULL;
}

/* Returns a shallow copy of `own` with the fields that it inherits. */
static ProtobufCMessage *merge_message(const struct merge *merge, const ProtobufCMessage *own,
                                       const ProtobufCMessage *inherited, const char *prefix)
{
    const ProtobufCMessageDescriptor *type = own->descriptor;
    ProtobufCMessage *merged = own_block(merge->result, mem_dup(own, type->sizeof_message));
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
        char name[JSON_NAME_MAX];
        char path[FAULT_PATH_MAX] = "";
        if (merge->sources != NULL) {
            (void)snprintf(path, sizeof(path), "%s%s%s", prefix, prefix[0] != '\0' ? "." : "",
                           json_field_name(field, name));
        }
        if (own_count != 0 && rule != MERGE_WHOLE && has_mergeable_fields(field)) {
            const void *nested = merge_message(merge, owns[0], others[0], path);
            memcpy((char *)merged + field->offset, (const void *)&nested, sizeof(nested));
        } else if (merge->overrides ? !adds_up : own_count == 0 && !is_excluded(own, field)) {
            borrow_field(merged, inherited, field);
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
    route->spec = merge_message(merge, route->spec, &fields->base, "");
    /* The author of auth.oidc decides which addresses the node may contact for it. */
    const Skein__Metadata *author = policy->message->metadata;
    if (own->auth == NULL && fields->auth != NULL &&
        author->written_by > route->metadata->written_by) {
        route->metadata->has_written_by = true;
        route->metadata->written_by = author->written_by;
    }
}

static void close_route(struct effective_route *result, char *refusal)
{
    Skein__Pair *pair = own_block(result, mem_new(sizeof(*pair)));
    skein__pair__init(pair);
    pair->key = unconst(refusal_key);
    pair->value = refusal;
    Skein__Metadata *metadata = result->message.metadata;
    metadata->annotations = own_block(result, mem_dup((const void *)&pair, sizeof(Skein__Pair *)));
    metadata->n_annotations = 1;
}

static struct effective_route *begin_route(const struct object_message *route)
{
    struct effective_route *result = mem_new(sizeof(*result));
    result->message = *route;
    result->message.status = NULL;
    result->message.metadata =
        own_block(result, mem_dup(route->metadata, sizeof(*route->metadata)));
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
    Skein__RouteSpec *spec = (void *)result->message.spec;
    bool sends_requests = spec->n_to != 0 || (spec->auth != NULL && spec->auth->forward != NULL);
    if (!sends_requests && &spec->base != route->spec) {
        spec->has_drop_unusual_headers = spec->drop_unusual_headers = false;
        (void)json_object_del(sources, "dropUnusualHeaders");
    }
    return result;
}

struct effective_route *effective_route_enforce(const struct effective_route *effective,
                                                const struct route_policy *policy)
{
    struct merge merge = {
        .result = begin_route(&effective->message), .overrides = true, .has_lists = true};
    merge_policy(&merge, policy);
    return merge.result;
}

json_t *spec_with_fields(const ProtobufCMessageDescriptor *type, const json_t *spec,
                         const json_t *fields, struct faults *faults)
{
    struct merge merge = {.result = mem_new(sizeof(struct effective_route)), .overrides = true};
    merge.has_backends = json_object_get(spec, "to") != NULL;
    ProtobufCMessage *base = message_from_json(type, spec, faults);
    ProtobufCMessage *top = message_from_json(type, fields, faults);
    json_t *json =
        faults_any(faults) ? NULL : message_to_json(merge_message(&merge, base, top, ""));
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
    policy_list_deinit(&effective->policies);
    mem_free(effective);
}

const char *effective_route_refusal(const struct object_message *route)
{
    return labels_find(route->metadata->annotations, route->metadata->n_annotations, refusal_key);
}
