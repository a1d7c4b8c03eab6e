/*
 * Desired and observed objects; see the header.
 */
#include "admin/reconcile/ledger.h"

#include "node/base/log.h"
#include "proto/check_secrets.h"
#include "proto/codec/json.h"
#include "proto/compat/features.h"
#include "proto/fault.h"
#include "proto/validate/port_route.h"

#include <inttypes.h>
#include <stdio.h>

#define INPUTS_ANNOTATION "skein.dev/inputs"
#define HASH_ANNOTATION   "skein.dev/hash"

enum { SETTLE_MS = 500, RETRY_MS = 60000, DISPLACED_MS = 600000, ID_SIZE = OBJECT_ID_MAX + 64 };
enum { AGENT_RETRY_MS = 5000 }; /* its token cannot watch the Namespace that gets a grant */

struct group {
    UT_hash_handle hh;
    struct entry *first;
    char key[];
};

struct endpoint_digest {
    uint64_t address, content;
};

/* Nothing is referred to before it exists, or deleted while a route refers to it. */
enum phase { PUT_DEPENDENCY, PUT_ROUTE, DELETE_ROUTE, DELETE_DEPENDENCY, PHASE_COUNT };

static bool is_named(const struct kind *kind, const char *name)
{
    return strcmp(kind->name, name) == 0;
}

bool entry_is_route(const struct entry *entry)
{
    return is_named(entry->kind, "Route") || kind_is_port_route(entry->kind);
}

bool ledger_manages(const struct ledger *ledger, const struct kind *kind)
{
    if (ledger->sharing.agent != NULL) {
        return is_named(kind, "Route") || is_named(kind, "TcpRoute") || is_named(kind, "Backend") ||
               is_named(kind, "Endpoint");
    }
    return kind->namespaced ? !is_named(kind, "Endpoint") && !is_named(kind, "EndpointDrain")
                            : is_named(kind, "Namespace") || is_named(kind, "Listener") ||
                                  is_named(kind, "Shard") || is_named(kind, "VirtualAddress");
}

/* ---- digests ---- */

static uint64_t digest_text(const char *text)
{
    return hash_sip64(0, 0, text, strlen(text));
}

/* Whether the key ends one of the paths, which are separated by spaces. */
static bool ends_a_path(const char *paths, const char *key)
{
    for (const char *at = paths; at != NULL && (at = strchr(at, '.')) != NULL;) {
        at++;
        if (strcspn(at, " ") == strlen(key) && strncmp(at, key, strlen(key)) == 0) {
            return true;
        }
    }
    return false;
}

/* The order of keys does not count, and an empty container equals an absent one. */
static uint64_t digest(json_t *value, const char *skipped)
{
    uint64_t sum = 0;
    if (json_is_object(value)) {
        const char *key;
        json_t *member;
        json_object_foreach(value, key, member)
        {
            if (!ends_a_path(skipped, key)) {
                sum += hash_mix64(digest_text(key) ^ digest(member, skipped));
            }
        }
    } else if (json_is_array(value)) {
        for (size_t i = 0; i < json_array_size(value); i++) {
            sum = hash_mix64(sum + 1) + digest(json_array_get(value, i), skipped);
        }
    } else if (json_is_string(value)) {
        sum = digest_text(text_of(value));
    } else if (value != NULL) {
        double number = json_number_value(value);
        sum = hash_sip64(1, json_typeof(value), &number, sizeof(number));
    }
    return sum;
}

uint64_t ledger_digest(json_t *value)
{
    return digest(value, NULL);
}

uint64_t ledger_digest_without(json_t *value, const char *skipped)
{
    return digest(value, skipped);
}

/* Nodes hide the credentials of a health check, but those of 0.6 do not. */
static uint64_t digest_shown(json_t *spec, const char *skipped)
{
    if (value_at(spec, "healthCheck.headers") == NULL) {
        return digest(spec, skipped);
    }
    json_t *shown = json_deep_copy(spec);
    check_secrets_hide(shown);
    uint64_t sum = digest(shown, skipped);
    json_decref(shown);
    return sum;
}

static uint64_t digest_endpoint(json_t *spec)
{
    return hash_mix64(digest(spec, "spec.backend"));
}

/* Covers what a node shows of an object. Endpoints have events of their own, so the digest of a
 * Backend is this one plus those of its endpoints. */
static uint64_t digest_object(const struct kind *kind, const json_t *object)
{
    uint64_t sum = digest_shown(value_at(object, "spec"),
                                is_named(kind, "Backend") ? "spec.endpoints" : kind->secrets);
    sum = hash_mix64(sum) + digest(value_at(object, "metadata.labels"), NULL);
    sum = hash_mix64(sum) + digest(value_at(object, "metadata.annotations"), "." INPUTS_ANNOTATION);
    return hash_mix64(sum) | 1;
}

json_t *ledger_as_shown(const struct kind *kind, json_t *document)
{
    struct faults faults;
    faults_init(&faults);
    const struct kind *found;
    struct object_message *message = object_from_json(document, kind, &found, &faults);
    faults_deinit(&faults);
    json_t *shown =
        message != NULL ? object_to_json(kind, &message->base) : json_deep_copy(document);
    message_free(message != NULL ? &message->base : NULL);
    json_object_del(value_at(shown, "spec"), "packed"); /* of an AddressList, which has a digest */
    return shown;
}

static const json_t *listed_endpoints(const struct ledger *ledger, const json_t *object)
{
    return ledger->sharing.agent == NULL ? value_at(object, "spec.endpoints") : NULL;
}

static uint64_t digest_document(const struct ledger *ledger, const struct kind *kind,
                                const json_t *shown)
{
    uint64_t sum = digest_object(kind, shown);
    const json_t *endpoints = listed_endpoints(ledger, shown);
    for (size_t i = 0; i < json_array_size(endpoints); i++) {
        sum += digest_endpoint(json_array_get(endpoints, i));
    }
    return sum;
}

/* ---- entries ---- */

void ledger_init(struct ledger *ledger, const char *owner, ledger_kind_bit *kind_bit)
{
    *ledger = (struct ledger){.owner = owner,
                              .kind_bit = kind_bit,
                              .initial_hosts = json_object(),
                              .displaced = json_object(),
                              .dirty = json_object(),
                              .unreported = json_object(),
                              .unadmitted = json_object()};
    holds_init(&ledger->holds);
}

static void entry_free(struct entry *entry)
{
    mem_free(entry->document);
    mem_free(entry->endpoints);
    mem_free(entry->footprints[WANTED].uses);
    mem_free(entry->footprints[STORED].uses);
    mem_free(entry->options);
    mem_free(entry->host);
    mem_free(entry->refusal);
    mem_free(entry->reason);
    mem_free(entry->message);
    mem_free(entry);
}

void ledger_deinit(struct ledger *ledger)
{
    struct entry *entry = ledger->entries;
    HASH_CLEAR(hh, ledger->entries);
    for (struct entry *next; entry != NULL; entry = next) {
        next = entry->hh.next;
        entry_free(entry);
    }
    struct group *group = ledger->groups;
    HASH_CLEAR(hh, ledger->groups);
    for (struct group *next; group != NULL; group = next) {
        next = group->hh.next;
        mem_free(group);
    }
    holds_deinit(&ledger->holds);
    mem_free(ledger->oldest_version);
    json_decref(ledger->initial_hosts);
    json_decref(ledger->displaced);
    json_decref(ledger->dirty);
    json_decref(ledger->unreported);
    json_decref(ledger->unadmitted);
}

struct entry *ledger_find(const struct ledger *ledger, const char *id)
{
    struct entry *entry;
    HASH_FIND_STR(ledger->entries, id, entry);
    return entry;
}

static enum kube_tenure tenure_of(const json_t *annotations)
{
    if (json_object_get(annotations, KUBE_NO_CLAIM_ANNOTATION) != NULL) {
        return KUBE_NEWCOMER;
    }
    return json_object_get(annotations, KUBE_GUEST_ANNOTATION) != NULL ? KUBE_GUEST : KUBE_OWNER;
}

static enum kube_tenure find_tenure(const struct ledger *ledger, const char *key,
                                    const char *namespace_)
{
    char text[ID_SIZE * 2];
    snprintf(text, sizeof(text), "Route/%s/", namespace_);
    struct group *group;
    HASH_FIND_STR(ledger->groups, key, group);
    for (struct entry *at = group != NULL ? group->first : NULL; at != NULL; at = at->next) {
        if (at->tenure != KUBE_NEWCOMER && strncmp(at->id, text, strlen(text)) == 0) {
            return at->tenure;
        }
    }
    snprintf(text, sizeof(text), "%s %s", namespace_, key);
    return (enum kube_tenure)json_integer_value(json_object_get(ledger->initial_hosts, text));
}

/* While Shards are edited one by one, none may select a route. That must not give its host away. */
enum kube_tenure ledger_had_host(const struct ledger *ledger, const char *key,
                                 const char *namespace_)
{
    enum kube_tenure tenure = find_tenure(ledger, key, namespace_);
    const json_t *owner = json_object_get(ledger->displaced, key);
    if (owner == NULL) {
        return tenure;
    }
    return strcmp(text_of(owner), namespace_) == 0 ? KUBE_OWNER : MIN(tenure, KUBE_GUEST);
}

static void note_departure(struct ledger *ledger, const char *key, const struct entry *entry)
{
    const char *scope = strchr(entry->id, '/') + 1;
    if (ledger->shards_changed && is_named(entry->kind, "Route") && entry->tenure == KUBE_OWNER &&
        json_object_get(ledger->displaced, key) == NULL) {
        json_object_set_new(ledger->displaced, key, json_stringn(scope, strcspn(scope, "/")));
    }
}

void ledger_end_translation(struct ledger *ledger, uint64_t now)
{
    value_replace(&ledger->initial_hosts, NULL);
    if (ledger->shards_changed) {
        ledger->shards_changed = false;
        ledger->displaced_until_ms = now + DISPLACED_MS;
    } else if (now >= ledger->displaced_until_ms) {
        json_object_clear(ledger->displaced);
    }
}

static void activate(struct ledger *ledger, struct entry *entry)
{
    if (!entry->is_active) {
        entry->is_active = true;
        entry->next_active = ledger->active;
        ledger->active = entry;
    }
}

struct entry *ledger_entry(struct ledger *ledger, const struct kind *kind, const char *namespace_,
                           const char *name)
{
    char id[ID_SIZE];
    size_t len = is_named(kind, "Endpoint") ? strlen(name) : strcspn(name, "/");
    snprintf(id, sizeof(id), "%s/%s/%.*s", kind->name, namespace_, (int)len, name);
    struct entry *entry = ledger_find(ledger, id);
    if (entry == NULL) {
        entry = mem_new(sizeof(*entry) + strlen(id) + 1);
        memcpy(entry->id, id, strlen(id) + 1);
        entry->kind = kind;
        HASH_ADD_STR(ledger->entries, id, entry);
    }
    activate(ledger, entry);
    return entry;
}

static struct entry *entry_of(struct ledger *ledger, const struct kind *kind, const json_t *object)
{
    return ledger_entry(ledger, kind, text_at(object, "metadata.namespace"),
                        text_at(object, "metadata.name"));
}

static void add_to(json_t *set, const struct entry *entry)
{
    json_object_set_new(set, entry->id, json_true());
}

void ledger_review(struct ledger *ledger, struct entry *entry)
{
    activate(ledger, entry);
    add_to(ledger->dirty, entry);
}

/* A hand-written Namespace is the administrator's way to override labels, so it is a problem only
 * for a NamespaceLimits object. */
static bool is_name_taken(const struct entry *entry)
{
    return entry->is_foreign && (!is_named(entry->kind, "Namespace") ||
                                 strstr(entry->document, "\"NamespaceLimits//") != NULL);
}

static bool has_problem(const struct entry *entry)
{
    return entry->document != NULL &&
           (is_name_taken(entry) || (entry->refusal != NULL && !entry->is_foreign) ||
            entry->reason != NULL);
}

/* ---- desired state ---- */

/* shown is NULL if the object should not exist. */
static void set_wanted(struct ledger *ledger, struct entry *entry, const json_t *shown)
{
    ledger->needs_maintenance |= entry->is_blocked || entry->is_waiting;
    footprint_set(ledger, entry, WANTED, shown);
    entry->desired = shown != NULL ? digest_document(ledger, entry->kind, shown) : 0;
    entry->is_blocked = entry->is_waiting = false;
    MEM_FREE(entry->refusal);
    ledger_review(ledger, entry);
}

void ledger_set_hash_key(struct ledger *ledger, const char *credential)
{
    hash_sip128(0, 0, credential, strlen(credential), ledger->hash_key);
}

static void set_document(struct ledger *ledger, struct entry *entry, const json_t *original)
{
    json_t *document = json_deep_copy(original);
    json_t *metadata = value_child(document, "metadata");
    json_t *annotations = value_child(metadata, "annotations");
    json_object_set_new(value_child(metadata, "labels"), OWNER_LABEL, json_string(ledger->owner));
    json_object_set_new(annotations, INPUTS_ANNOTATION,
                        json_sprintf("%" PRIx32, ledger->inputs.listed));
    json_t *spec = value_at(document, "spec");
    const char *hidden = entry->kind->secrets; /* nodes never show these fields */
    if (ledger->sharing.agent == NULL && digest_shown(spec, hidden) != digest(spec, NULL)) {
        uint64_t hash = digest(spec, NULL);
        hash = hash_sip64(ledger->hash_key[0], ledger->hash_key[1], &hash, sizeof(hash));
        json_object_set_new(annotations, HASH_ANNOTATION, json_sprintf("%016" PRIx64, hash));
    }
    char *text = json_dumps(document, JSON_COMPACT);
    ASSERT(text != NULL);
    if (entry->document == NULL || strcmp(text, entry->document) != 0) {
        mem_free(entry->document);
        entry->document = mem_strdup(text);
        entry->order = route_order_of(spec);
        entry->was_desired = true;
        entry->tenure = (uint8_t)tenure_of(annotations);
        json_t *shown = ledger_as_shown(entry->kind, document);
        set_wanted(ledger, entry, shown);
        json_decref(shown);
    }
    mem_free(text);
    json_decref(document);
}

void ledger_desire(struct ledger *ledger, const char *key, const json_t *documents)
{
    struct group *group;
    HASH_FIND_STR(ledger->groups, key, group);
    if (group == NULL) {
        group = mem_new(sizeof(*group) + strlen(key) + 1);
        memcpy(group->key, key, strlen(key) + 1);
        HASH_ADD_STR(ledger->groups, key, group);
    }
    for (struct entry *entry = group->first; entry != NULL; entry = entry->next) {
        entry->group = NULL;
    }
    for (size_t i = 0; i < json_array_size(documents); i++) {
        const json_t *document = json_array_get(documents, i);
        struct entry *entry = entry_of(ledger, kind_by_name(text_at(document, "kind")), document);
        if (entry->group != NULL) {
            log_error("two results have the same name", "object=%s", entry->id);
            continue;
        }
        if (entry->document == NULL) {
            entry->next = group->first;
            group->first = entry;
            ledger->desired_count++;
        }
        entry->group = group;
        set_document(ledger, entry, document);
        if (has_problem(entry)) { /* the model forgets the problems of a changed group */
            add_to(ledger->unreported, entry);
        }
    }
    for (struct entry **link = &group->first; *link != NULL;) {
        struct entry *entry = *link;
        if (entry->group != NULL) {
            link = &entry->next;
            continue;
        }
        *link = entry->next;
        note_departure(ledger, key, entry);
        MEM_FREE(entry->document);
        ledger->desired_count--;
        set_wanted(ledger, entry, NULL);
    }
    if (group->first == NULL) {
        HASH_DEL(ledger->groups, group);
        mem_free(group);
    }
}

/* ---- observed state ---- */

static void add_endpoint(struct entry *entry, const char *address, json_t *spec)
{
    entry->endpoints =
        mem_grow(entry->endpoints, entry->endpoint_count + 1, sizeof(*entry->endpoints));
    entry->endpoints[entry->endpoint_count++] =
        (struct endpoint_digest){digest_text(address), digest_endpoint(spec)};
    footprint_see_endpoint(&entry->footprints[STORED], address);
}

/* spec is NULL for a deleted endpoint. */
static void observe_endpoint(struct entry *entry, const char *address, json_t *spec)
{
    uint64_t key = digest_text(address);
    for (size_t i = 0; i < entry->endpoint_count; i++) {
        if (entry->endpoints[i].address == key) {
            entry->endpoints[i] = entry->endpoints[--entry->endpoint_count];
            break;
        }
    }
    if (spec != NULL) {
        add_endpoint(entry, address, spec);
    }
}

static void set_foreign(struct ledger *ledger, struct entry *entry, bool is_foreign)
{
    if (entry->is_foreign != is_foreign && entry->document != NULL) {
        add_to(ledger->unreported, entry);
        ledger->retry_ms = 0; /* the other owner may have been the reason for a refusal */
    }
    entry->is_foreign = is_foreign;
}

static void forget_claim(struct ledger *ledger, struct entry *entry)
{
    ledger->held_hosts_changed |= (entry->source_kind & ledger->held_kinds) != 0;
    entry->source_kind = 0;
    MEM_FREE(entry->host);
}

static void observe_claim(struct ledger *ledger, struct entry *entry, const json_t *route)
{
    const json_t *annotations = value_at(route, "metadata.annotations");
    if (json_object_get(annotations, KUBE_NO_CLAIM_ANNOTATION) != NULL) {
        return;
    }
    const char *listener = text_of(json_array_get(value_at(route, "spec.listeners"), 0));
    if (strcmp(listener, "http") == 0 || strcmp(listener, "https") == 0) {
        listener = "";
    }
    if (ledger->initial_hosts != NULL) {
        char key[ID_SIZE * 2];
        snprintf(key, sizeof(key), "%s host %s/%s", text_at(route, "metadata.namespace"), listener,
                 text_at(route, "spec.host"));
        json_object_set_new(ledger->initial_hosts, key, json_integer(tenure_of(annotations)));
    }
    if (*listener == '\0') {
        entry->host = mem_strdup(text_at(route, "spec.host"));
        entry->source_kind =
            ledger->kind_bit(text_of(json_object_get(annotations, SOURCE_ANNOTATION)));
        ledger->held_hosts_changed |= (entry->source_kind & ledger->held_kinds) != 0;
    }
}

/* object is NULL unless it exists and is managed. Only the Backends of Services lack a source. */
static void observe_content(struct ledger *ledger, struct entry *entry, const json_t *object)
{
    footprint_set(ledger, entry, STORED, object);
    MEM_FREE(entry->options);
    entry->is_service =
        object != NULL && is_named(entry->kind, "Backend") &&
        json_object_get(value_at(object, "metadata.annotations"), SOURCE_ANNOTATION) == NULL;
    json_t *options = entry->is_service ? json_copy(value_at(object, "spec")) : NULL;
    json_object_del(options, "endpoints");
    json_object_del(options, "allowNamespaces");
    if (json_object_size(options) > 0) {
        entry->options = json_dumps(options, JSON_COMPACT);
    }
    json_decref(options);
}

/* Nodes keep the grants that their upgrade has recorded in a Namespace, also through a write
 * without them. Removes those, and returns false if nothing else is left of the object. */
static bool forget_kept_grants(json_t *object)
{
    json_t *annotations = value_at(object, "metadata.annotations");
    if (json_object_del(annotations, UPGRADE_ANNOTATION) != 0) {
        return true;
    }
    json_object_del(value_at(object, "spec"), "grants");
    return json_object_size(annotations) > 0 || json_object_size(value_at(object, "spec")) > 0 ||
           json_object_size(value_at(object, "metadata.labels")) > 0;
}

void ledger_observe(struct ledger *ledger, json_t *object, bool exists, uint64_t now)
{
    const struct kind *kind = kind_by_name(text_at(object, "kind"));
    if (kind == NULL) {
        return;
    }
    if (!kind->namespaced) { /* a Shard's domain, for example, can make a document acceptable */
        ledger->retry_ms = 0;
    }
    ledger->shards_changed |= is_named(kind, "Shard");
    const char *slash = strchr(text_at(object, "metadata.name"), '/');
    if (is_named(kind, "Endpoint") && slash != NULL && ledger->sharing.agent == NULL) {
        struct entry *backend = entry_of(ledger, kind_by_name("Backend"), object);
        observe_endpoint(backend, slash + 1, value_at(object, "spec"));
        backend->settle_ms = now + SETTLE_MS;
    }
    if (!ledger_manages(ledger, kind)) {
        return;
    }
    if (exists && is_named(kind, "Namespace")) {
        exists = forget_kept_grants(object);
    }
    struct entry *entry = entry_of(ledger, kind, object);
    json_t *owner = json_object_get(value_at(object, "metadata.labels"), OWNER_LABEL);
    json_t *inputs = json_object_get(value_at(object, "metadata.annotations"), INPUTS_ANNOTATION);
    bool is_own =
        strcmp(text_of(owner), ledger->owner) == 0 &&
        (!is_named(kind, "Endpoint") || text_at_is(object, "spec.agent", ledger->sharing.agent));
    set_foreign(ledger, entry, exists && !is_own);
    observe_content(ledger, entry, exists && !entry->is_foreign ? object : NULL);
    forget_claim(ledger, entry);
    if (exists && !entry->is_foreign && is_named(kind, "Route")) {
        observe_claim(ledger, entry, object);
    }
    if (exists && entry->document == NULL) {
        entry->order = route_order_of(value_at(object, "spec"));
    }
    entry->inputs = (uint32_t)strtoul(text_of(inputs), NULL, 16);
    ledger->seen_inputs |= entry->is_foreign ? 0 : entry->inputs;
    entry->observed = exists ? digest_object(kind, object) : 0;
    entry->settle_ms = now + SETTLE_MS;
    entry->endpoint_count = 0;
    const json_t *endpoints = listed_endpoints(ledger, object);
    for (size_t i = 0; i < json_array_size(endpoints); i++) {
        json_t *spec = json_array_get(endpoints, i);
        add_endpoint(entry, text_at(spec, "address"), spec);
    }
}

void ledger_forget_observations(struct ledger *ledger)
{
    for (struct entry *entry = ledger->entries; entry != NULL; entry = entry->hh.next) {
        entry->observed = 0;
        entry->inputs = 0;
        activate(ledger, entry);
        observe_content(ledger, entry, NULL);
        forget_claim(ledger, entry);
        set_foreign(ledger, entry, false);
    }
}

/* ---- differences ---- */

/* An object stays as it is if its writer knew a kind that this process cannot read. */
static bool is_held(const struct ledger *ledger, const struct entry *entry)
{
    if (ledger->sharing.agent != NULL) {
        return ledger->sharing.is_left_alone(ledger->sharing.arg, entry);
    }
    const char *scope = strchr(entry->id, '/') + 1;
    if (json_object_getn(ledger->inputs.held_namespaces, scope, strcspn(scope, "/")) != NULL) {
        return true;
    }
    /* Without a restricted route, whose successor is held, a wider one would get its requests. */
    if (ledger->inputs.lacks_policies && entry_is_route(entry) &&
        (entry->document != NULL || !entry->footprints[STORED].is_open)) {
        return true;
    }
    if (entry->document != NULL && is_named(entry->kind, "Namespace")) {
        return (entry->inputs & ledger->inputs.unreadable & ledger->kind_bit("NamespaceLimits")) !=
               0;
    }
    if (entry->document != NULL) {
        /* A Policy may also protect a route that is new. */
        uint32_t inputs = entry->inputs | (ledger->seen_inputs & ledger->kind_bit("Policy"));
        return entry_is_route(entry) && (inputs & ledger->inputs.unreadable_policies) != 0;
    }
    return (entry->inputs & ledger->inputs.unreadable) != 0 &&
           !(entry_is_route(entry) && entry->was_desired);
}

static bool differs(const struct entry *entry)
{
    return entry->desired != entry->assumed && !entry->is_foreign && !entry->is_blocked;
}

static bool awaits_successor(const struct ledger *ledger, const struct entry *entry)
{
    return ledger->keeps_shards && entry->document == NULL && is_named(entry->kind, "Shard");
}

static bool is_unused(const struct entry *entry)
{
    return entry->desired == 0 && entry->assumed == 0 && entry->observed == 0 &&
           entry->users[WANTED] == 0 && entry->users[STORED] == 0;
}

void ledger_maintain(struct ledger *ledger, bool all, uint64_t now)
{
    bool retries = all || now >= ledger->retry_ms;
    if (retries) {
        ledger->retry_ms = now + (ledger->sharing.agent != NULL ? AGENT_RETRY_MS : RETRY_MS);
    }
    for (struct entry *entry = all ? ledger->entries : NULL; entry != NULL;
         entry = entry->hh.next) {
        activate(ledger, entry);
    }
    ledger->needs_maintenance = false;
    ledger->problem_count = ledger->held_count = 0;
    struct entry *entry = ledger->active;
    ledger->active = NULL;
    for (struct entry *next; entry != NULL; entry = next) {
        next = entry->next_active;
        if (all || (entry->settle_ms != 0 && now >= entry->settle_ms)) {
            entry->settle_ms = 0;
            entry->assumed = entry->observed;
            for (size_t i = 0; i < entry->endpoint_count && entry->observed != 0; i++) {
                entry->assumed += entry->endpoints[i].content;
            }
        }
        entry->is_blocked &= !retries;
        entry->is_active = false;
        if (entry->desired == entry->assumed && entry->refusal != NULL) { /* an edit was undone */
            ledger_written(ledger, entry, NULL, now);
        }
        ledger->problem_count += has_problem(entry);
        if (differs(entry) && is_held(ledger, entry)) {
            ledger->held_count++;
        } else if (differs(entry) && !awaits_successor(ledger, entry)) {
            add_to(ledger->dirty, entry);
        }
        if (is_unused(entry)) {
            footprint_set(ledger, entry, STORED, NULL);
            json_object_del(ledger->dirty, entry->id);
            json_object_del(ledger->unadmitted, entry->id);
            HASH_DEL(ledger->entries, entry);
            entry_free(entry);
        } else if (entry->settle_ms != 0 || has_problem(entry) ||
                   (entry->desired != entry->assumed && !entry->is_foreign)) {
            activate(ledger, entry);
        }
    }
}

static enum phase phase_of(const struct entry *entry)
{
    if (entry->document != NULL) {
        return entry_is_route(entry) ? PUT_ROUTE : PUT_DEPENDENCY;
    }
    return entry_is_route(entry) ? DELETE_ROUTE : DELETE_DEPENDENCY;
}

/* Routes are created in the order of route_order.h, and deleted in the reverse order. */
static int compare_routes(const void *a, const void *b)
{
    const struct entry *left = *(struct entry *const *)a;
    const struct entry *right = *(struct entry *const *)b;
    int order = route_order_compare(&left->order, &right->order);
    order = order != 0 ? order : strcmp(left->id, right->id);
    return left->document != NULL ? order : -order;
}

struct entry **ledger_plan(struct ledger *ledger, size_t *ret_count)
{
    struct entry **plan = mem_array(json_object_size(ledger->dirty) + 1, sizeof(*plan));
    *ret_count = 0;
    for (unsigned phase = 0; phase < PHASE_COUNT; phase++) {
        size_t first = *ret_count;
        const char *id;
        json_t *unused;
        json_object_foreach(ledger->dirty, id, unused)
        {
            struct entry *entry = ledger_find(ledger, id);
            if (phase_of(entry) == phase && differs(entry) && !is_held(ledger, entry) &&
                !awaits_successor(ledger, entry)) {
                plan[(*ret_count)++] = entry;
            }
        }
        if (phase == PUT_ROUTE || phase == DELETE_ROUTE) {
            qsort(plan + first, *ret_count - first, sizeof(*plan), compare_routes);
        }
    }
    value_replace(&ledger->dirty, json_object());
    holds_begin_plan(ledger, plan, *ret_count);
    return plan;
}

/* True if the text has changed. Either may be NULL. */
static bool set_text(char **slot, const char *text)
{
    if (*slot == NULL || text == NULL ? *slot == text : strcmp(*slot, text) == 0) {
        return false;
    }
    mem_free(*slot);
    *slot = text != NULL ? mem_strdup(text) : NULL;
    return true;
}

void ledger_written(struct ledger *ledger, struct entry *entry, const char *refusal, uint64_t now)
{
    entry->is_blocked = refusal != NULL;
    entry->is_waiting = false;
    if (refusal == NULL) {
        entry->assumed = entry->desired;
        entry->settle_ms = entry->settle_ms != 0 ? now + SETTLE_MS : 0;
        footprint_store(ledger, entry);
    } else {
        activate(ledger, entry);
        ledger->holds.changed |= entry->refusal == NULL;
    }
    if (set_text(&entry->refusal, refusal)) {
        add_to(ledger->unreported, entry);
        if (refusal != NULL) {
            log_warn("Skein refused an object", "object=%s error=\"%s\"", entry->id, refusal);
        }
    }
}

void ledger_wait(struct ledger *ledger, struct entry *route, const struct entry *cause)
{
    ledger->holds.changed |= route->is_waiting != (cause != NULL);
    route->is_waiting = cause != NULL;
    if (cause == NULL) {
        return;
    }
    activate(ledger, route);
    char *text = mem_printf("%s is not %s while Skein refuses %s", route->id,
                            route->document != NULL ? "written" : "deleted", cause->id);
    if (set_text(&route->refusal, text)) {
        add_to(ledger->unreported, route);
        log_warn("a write waits for a refused object", "object=%s cause=%s", route->id, cause->id);
    }
    mem_free(text);
}

void ledger_see_members(struct ledger *ledger, const json_t *members)
{
    const char *oldest = SKEIN_VERSION;
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *member = json_array_get(members, i);
        if ((text_at_is(member, "state", "alive") || text_at_is(member, "state", "suspect")) &&
            !text_at_is(member, "version", "") &&
            version_is_older(text_at(member, "version"), oldest)) {
            oldest = text_at(member, "version");
        }
    }
    if (set_text(&ledger->oldest_version, oldest)) {
        ledger->retry_ms = 0;
        ledger->needs_maintenance = true;
    }
}

/* ---- problems ---- */

void ledger_survey(struct ledger *ledger, const json_t *object, uint64_t survey)
{
    const struct kind *kind = kind_by_name(text_at(object, "kind"));
    if (kind == NULL || !json_is_false(value_at(object, "status.admitted"))) {
        return;
    }
    struct entry *entry = entry_of(ledger, kind, object);
    entry->survey = survey;
    bool changed = set_text(&entry->reason, text_at(object, "status.reason"));
    if (set_text(&entry->message, text_at(object, "status.message")) || changed) {
        add_to(ledger->unadmitted, entry);
        add_to(ledger->unreported, entry);
    }
}

void ledger_survey_end(struct ledger *ledger, uint64_t survey)
{
    const char *id;
    json_t *unused;
    void *next;
    json_object_foreach_safe(ledger->unadmitted, next, id, unused)
    {
        struct entry *entry = ledger_find(ledger, id);
        if (entry->survey != survey) {
            MEM_FREE(entry->reason);
            MEM_FREE(entry->message);
            add_to(ledger->unreported, entry);
            json_object_del(ledger->unadmitted, entry->id);
        }
    }
}

/* While an older node is a member, a refusal is no error if what was served is still served. */
static const char *refusal_reason(const struct ledger *ledger, const struct entry *entry)
{
    bool is_served = entry_is_route(entry) ? entry->assumed != 0
                                           : entry->assumed != 0 || entry->users[STORED] == 0;
    return is_served && version_is_older(ledger->oldest_version, SKEIN_VERSION)
               ? KUBE_UPGRADE_PENDING
               : "Invalid";
}

void ledger_report(struct ledger *ledger, ledger_reporter *report, void *arg)
{
    const char *id;
    json_t *unused;
    json_object_foreach(ledger->unreported, id, unused)
    {
        const struct entry *entry = ledger_find(ledger, id);
        if (entry == NULL || entry->document == NULL) {
            continue;
        }
        json_t *document = json_loads(entry->document, 0, NULL);
        const char *group = entry->group->key;
        if (is_name_taken(entry)) {
            char *message =
                mem_printf("%s exists in Skein, and this controller does not manage it", id);
            report(arg, group, document, "NameConflict", message);
            mem_free(message);
        } else if (entry->refusal != NULL) {
            report(arg, group, document, refusal_reason(ledger, entry), entry->refusal);
        } else {
            report(arg, group, document, entry->reason, entry->message);
        }
        json_decref(document);
    }
    value_replace(&ledger->unreported, json_object());
}
