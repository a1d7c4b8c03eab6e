/*
 * Reads a Policy, decides which Routes it covers, and keeps Policies in order of precedence.
 */
#include "proto/route_policy.h"

#include "node/base/mem.h"
#include "proto/codec/json.h"
#include "proto/compact.h"
#include "proto/compat/offered.h"
#include "proto/compat/unknown.h"
#include "proto/fault.h"
#include "proto/selector.h"
#include "proto/validate/checks.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <string.h>

enum { RANK_HOSTS, RANK_SELECTOR, RANK_NAMESPACE };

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
    (void)object_validate_inheriting(kind, message, &faults);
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
    Skein__Policy *shared = message_share(&copy->base);
    message_free(&copy->base);
    return shared;
}

static void read_selection(struct route_policy *policy)
{
    const Skein__PolicySpec *spec = policy->message->spec;
    policy->covers_all = spec->base.n_unknown_fields != 0;
    policy->priority = spec->priority;
    policy->is_enforced = spec->enforced;
    policy->exceptions = spec->enforced ? json_object() : NULL;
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
    } else if (message != NULL && !message_has_unknown(&policy->message->spec->base)) {
        shared_freeze(policy->message);
    }
    mem_free(cause);
    return policy;
}

static void policy_unref(struct route_policy *policy)
{
    if (--policy->references == 0) {
        shared_unref(policy->message);
        selector_free(policy->selector);
        json_decref(policy->exceptions);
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

bool policy_host_selects(const char *pattern, const struct object_message *route)
{
    const Skein__RouteSpec *spec = (const void *)route->spec;
    bool selects = spec->host != NULL ? host_is_covered(pattern, spec->host)
                                      : may_be_generated(pattern, route->metadata);
    for (size_t i = 0; i < spec->n_aliases && !selects; i++) {
        selects = host_is_covered(pattern, spec->aliases[i]);
    }
    return selects;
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
    bool covers = own->n_hosts == 0;
    for (size_t i = 0; i < own->n_hosts && !covers; i++) {
        covers = policy_host_selects(own->hosts[i], route);
    }
    return covers;
}

/* Of two wildcards with a common name, one covers the other. */
static bool host_overlaps(const char *name, const struct object_message *route)
{
    const Skein__RouteSpec *spec = (const void *)route->spec;
    bool overlaps = policy_host_selects(name, route) ||
                    (spec->host != NULL && host_is_covered(spec->host, name));
    for (size_t i = 0; i < spec->n_aliases && !overlaps; i++) {
        overlaps = host_is_covered(spec->aliases[i], name);
    }
    return overlaps;
}

bool route_hosts_overlap(const struct object_message *a, const struct object_message *b)
{
    const Skein__RouteSpec *spec = (const void *)a->spec;
    bool overlap = spec->host == NULL || host_overlaps(spec->host, b);
    for (size_t i = 0; i < spec->n_aliases && !overlap; i++) {
        overlap = host_overlaps(spec->aliases[i], b);
    }
    return overlap;
}

bool route_policy_excepts(const struct route_policy *policy, const struct object_message *route)
{
    if (!policy->is_enforced || route_policy_covers(policy, route)) {
        return false;
    }
    const Skein__PolicySpec *own = policy->message->spec;
    bool overlaps = own->n_hosts == 0;
    for (size_t i = 0; i < own->n_hosts && !overlaps; i++) {
        overlaps = host_overlaps(own->hosts[i], route);
    }
    return overlaps;
}

/* ---- two policies ---- */

/* Rates the narrowest entry of `hosts` that selects the Route. An exact name gives SIZE_MAX. */
static size_t host_specificity(const Skein__PolicySpec *spec, const struct object_message *route)
{
    size_t best = 0;
    for (size_t i = 0; i < spec->n_hosts; i++) {
        size_t stars = strspn(spec->hosts[i], "*");
        size_t suffix = strlen(spec->hosts[i] + stars);
        if (policy_host_selects(spec->hosts[i], route) && suffix != 0) {
            best = MAX(best, stars == 0 ? SIZE_MAX : 2 * suffix + (stars == 1));
        }
    }
    return best;
}

static bool hosts_are_within(const Skein__PolicySpec *part, const Skein__PolicySpec *whole)
{
    bool are_within = true;
    for (size_t i = 0; i < part->n_hosts && are_within; i++) {
        are_within = whole->n_hosts == 0;
        for (size_t j = 0; j < whole->n_hosts && !are_within; j++) {
            are_within = host_is_covered(whole->hosts[j], part->hosts[i]);
        }
    }
    return are_within && (part->n_hosts != 0 || whole->n_hosts == 0);
}

/* Comparing two selectors can take as many steps as the product of their lengths. */
static bool labels_are_within(const struct route_policy *part, const struct route_policy *whole)
{
    enum { STEPS_MAX = 256 * 256 };
    const char *own = part->message->spec->selector;
    const char *other = whole->message->spec->selector;
    if (own == NULL || other == NULL) {
        return other == NULL;
    }
    return strcmp(own, other) == 0 || (strlen(own) * strlen(other) <= STEPS_MAX &&
                                       selector_implies(part->selector, whole->selector));
}

enum policy_breadth route_policy_breadth(const struct route_policy *a, const struct route_policy *b,
                                         const struct object_message *route)
{
    if (a->covers_all || b->covers_all) {
        return POLICY_INCOMPARABLE;
    }
    size_t own = host_specificity(a->message->spec, route);
    size_t other = host_specificity(b->message->spec, route);
    bool is_generated = route_fields_of(route)->host == NULL; /* `a` may be for another domain */
    if (own < other || (is_generated && !hosts_are_within(a->message->spec, b->message->spec))) {
        return POLICY_BROADER;
    }
    if (own > other) { /* naming the host is more specific than labels alone */
        bool is_narrower = (own == SIZE_MAX && other == 0) || labels_are_within(a, b);
        return is_narrower ? POLICY_NARROWER : POLICY_INCOMPARABLE;
    }
    bool is_within =
        labels_are_within(a, b) && hosts_are_within(a->message->spec, b->message->spec);
    bool includes = labels_are_within(b, a) && hosts_are_within(b->message->spec, a->message->spec);
    if (is_within == includes) {
        return POLICY_INCOMPARABLE;
    }
    return is_within ? POLICY_NARROWER : POLICY_BROADER;
}

bool route_policies_tie(const struct route_policy *a, const struct route_policy *b)
{
    return a->priority == b->priority && a->rank == b->rank;
}

/* ---- lists of policies ---- */

static bool precedes(const struct route_policy *a, const struct route_policy *b)
{
    if (a->priority != b->priority) {
        return a->priority > b->priority;
    }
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
