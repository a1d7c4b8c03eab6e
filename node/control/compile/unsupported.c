/*
 * Keeps one entry for each object with parts of a newer version, with its effect on this node.
 */
#include "node/control/compile/unsupported.h"

#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "proto/compat/offered.h"
#include "proto/compat/stand_in.h"
#include "proto/compat/unknown.h"
#include "proto/fault.h"
#include "proto/route_policy.h"
#include "proto/validate/listener.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <string.h>

enum { KEY_SIZE = OBJECT_ID_MAX + 32, LOG_BURST = 10 };

enum effect {
    EFFECT_IGNORED,
    EFFECT_REFUSED,    /* the code that uses the object leaves it out */
    EFFECT_TLS_ROUTES, /* closes the routes that terminate TLS */
    EFFECT_ROUTES,     /* closes the routes that depend on it */
};

struct unsupported_entry {
    const struct kind *kind;
    enum effect effect;
    char *note;
    UT_hash_handle hh;
    char key[];
};

static const struct kind_effect {
    const char *kind;
    enum effect effect;
    const char *text;
} kind_effects[] = {
    {"Route", EFFECT_REFUSED, "rejects its requests"},
    {"TcpRoute", EFFECT_REFUSED, "keeps its port closed"},
    {"UdpRoute", EFFECT_REFUSED, "keeps its port closed"},
    {"Policy", EFFECT_REFUSED, "rejects the requests of the routes that it may cover"},
    {"Backend", EFFECT_REFUSED, "sends it no traffic"},
    {"Endpoint", EFFECT_REFUSED, "sends it no traffic"},
    {"Certificate", EFFECT_REFUSED, "does not use it"},
    {"AddressList", EFFECT_REFUSED, "closes the objects that name it"},
    {"Token", EFFECT_REFUSED, "does not accept it"},
    {"Listener", EFFECT_ROUTES, "rejects the requests of its routes"},
    {"Namespace", EFFECT_ROUTES, "rejects the traffic of its routes"},
    {"Shard", EFFECT_ROUTES, "rejects the traffic of its routes"},
    {"Settings", EFFECT_ROUTES, "rejects the traffic of all routes"},
};
static const struct kind_effect ignored = {NULL, EFFECT_IGNORED, "ignores what it does not know"};
static const struct kind_effect no_tls = {NULL, EFFECT_TLS_ROUTES,
                                          "rejects the requests of routes that terminate TLS"};
static const struct kind_effect no_endpoints = {NULL, EFFECT_REFUSED,
                                                "sends no traffic to any endpoint"};

/* ---- one object ---- */

static char *validation_error(const struct kind *kind, const ProtobufCMessage *message)
{
    struct faults faults;
    faults_init(&faults);
    object_validate(kind, message, &faults);
    object_check_offered(kind, message, &faults);
    struct err_info err = {0};
    char *text = NULL;
    if (faults_any(&faults)) {
        (void)faults_err(&faults, RC_INVALID, &err); /* for its text */
        text = mem_strdup(err.text);
    }
    faults_deinit(&faults);
    return text;
}

char *unsupported_refusal(const struct object *object)
{
    const ProtobufCMessage *message = &object->message->base;
    if (effective_route_refusal(object->message) != NULL) {
        return mem_strdup(effective_route_refusal(object->message));
    }
    return object_is_unsupported(message) ? object_support_text(message)
                                          : validation_error(object->kind, message);
}

char *unsupported_port_refusal(const struct object *listener)
{
    Skein__Listener port = *(const Skein__Listener *)(const void *)listener->message;
    Skein__ListenerSpec spec = *port.spec;
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    metadata.name = port.metadata->name;
    spec.n_namespaces = 0;
    if (spec.n_certificates <= LISTENER_CERTIFICATES_MAX) {
        spec.n_certificates = 0;
        spec.default_certificate = NULL;
    }
    port.metadata = &metadata;
    port.spec = &spec;
    return validation_error(listener->kind, &port.base);
}

/* Most fields of Settings protect nothing, and all traffic depends on the object. Unless the writer
 * demands a newer version, only unknown parts of the protective fields count. */
static const struct kind_effect *settings_effect(const Skein__SettingsSpec *spec)
{
    const Skein__SettingsTls *tls = spec->tls;
    if (tls != NULL &&
        ((tls->client_auth != NULL && message_has_unknown(&tls->client_auth->base)) ||
         protobuf_c_enum_descriptor_get_value(&skein__tls_profile__descriptor, (int)tls->profile) ==
             NULL)) {
        return &no_tls;
    }
    bool denies =
        spec->endpoint_policy != NULL && message_has_unknown(&spec->endpoint_policy->base);
    return denies ? &no_endpoints : &ignored;
}

static const struct kind_effect *effect_of(const struct object *object, enum object_support support)
{
    if (support == SUPPORT_IGNORABLE) {
        return &ignored;
    }
    if (support == SUPPORT_UNKNOWN && object->kind->descriptor == &skein__settings__descriptor) {
        return settings_effect((const void *)object->message->spec);
    }
    for (size_t i = 0; i < ARRAY_LEN(kind_effects); i++) {
        if (strcmp(kind_effects[i].kind, object->kind->name) == 0) {
            return &kind_effects[i];
        }
    }
    return &ignored;
}

/* Returns what this version does not understand (mem_free), or NULL. */
static char *find_cause(const struct object *object, enum object_support *support)
{
    const ProtobufCMessageDescriptor *type = object->kind->descriptor;
    /* These two decide where routes are served, so new syntax in them could uncover other routes.
     */
    bool places_routes = type == &skein__listener__descriptor || type == &skein__shard__descriptor;
    char *error = places_routes && *support < SUPPORT_UNKNOWN
                      ? validation_error(object->kind, &object->message->base)
                      : NULL;
    if (error == NULL) {
        return *support != SUPPORT_FULL ? object_support_text(&object->message->base) : NULL;
    }
    *support = SUPPORT_UNKNOWN;
    char *cause = mem_printf("is not valid in Skein " SKEIN_VERSION " (%s)", error);
    mem_free(error);
    return cause;
}

/* ---- the set ---- */

static struct unsupported_entry *find_entry(const struct unsupported *set, const char *kind,
                                            const char *id)
{
    struct unsupported_entry *entry = NULL;
    if (set->entries != NULL) {
        char key[KEY_SIZE];
        (void)snprintf(key, sizeof(key), "%s %s", kind, id);
        HASH_FIND_STR(set->entries, key, entry);
    }
    return entry;
}

static bool is_blocker(const struct unsupported_entry *entry)
{
    return entry != NULL && entry->effect >= EFFECT_TLS_ROUTES;
}

static struct unsupported_entry *add_entry(struct unsupported *set, const struct object *object)
{
    enum object_support support = object_support(&object->message->base);
    char *cause = find_cause(object, &support);
    if (cause == NULL) {
        return NULL;
    }
    const struct kind_effect *effect = effect_of(object, support);
    size_t size = strlen(object->kind->name) + strlen(object->id) + 2;
    struct unsupported_entry *entry = mem_new(sizeof(*entry) + size);
    (void)snprintf(entry->key, size, "%s %s", object->kind->name, object->id);
    entry->kind = object->kind;
    entry->effect = effect->effect;
    entry->note = mem_printf("%s %s, so this node %s", entry->key, cause, effect->text);
    mem_free(cause);
    HASH_ADD_KEYPTR(hh, set->entries, entry->key, size - 1, entry);
    set->blocker_count += is_blocker(entry);
    return entry;
}

static void free_entry(struct unsupported_entry *entry)
{
    mem_free(entry->note);
    mem_free(entry);
}

bool unsupported_change(struct unsupported *set, const struct object *now,
                        const struct object *before, bool logs)
{
    struct unsupported_entry *old =
        before != NULL ? find_entry(set, before->kind->name, before->id) : NULL;
    bool was_blocker = is_blocker(old);
    if (old != NULL) {
        set->blocker_count -= was_blocker;
        HASH_DEL(set->entries, old);
        free_entry(old);
    }
    const struct unsupported_entry *entry = now != NULL ? add_entry(set, now) : NULL;
    uint32_t suppressed = 0;
    if (entry != NULL && logs && !object_is_stand_in(&now->message->base) &&
        log_limit_pass(&set->log, LOG_BURST, &suppressed)) {
        log_warn("an object needs a newer version", "kind=%s id=%s reason=\"%s\" more=%u",
                 now->kind->name, now->id, entry->note, suppressed);
    }
    return was_blocker || is_blocker(entry);
}

void unsupported_deinit(struct unsupported *set)
{
    HASH_FREE_ALL(set->entries, free_entry);
}

const char *unsupported_note(const struct unsupported *set, const struct object *object)
{
    const struct unsupported_entry *entry = find_entry(set, object->kind->name, object->id);
    return entry != NULL ? entry->note : NULL;
}

const char *unsupported_blocker(const struct unsupported *set, const char *kind, const char *id,
                                bool terminates_tls)
{
    const struct unsupported_entry *entry = find_entry(set, kind, id);
    return is_blocker(entry) && (entry->effect == EFFECT_ROUTES || terminates_tls) ? entry->note
                                                                                   : NULL;
}

void unsupported_metrics(const struct unsupported *set, struct buf *out)
{
    enum { KIND_NUMBERS = UINT8_MAX + 1 };
    uint64_t counts[KIND_NUMBERS][2] = {{0}};
    for (const struct unsupported_entry *at = set->entries; at != NULL; at = at->hh.next) {
        counts[at->kind->number % KIND_NUMBERS][at->effect != EFFECT_IGNORED]++;
    }
    text_family(out, "skein_objects_unsupported", "gauge",
                "Objects with parts of a newer version, which this node refuses or ignores.");
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        for (size_t refused = 0; refused < 2; refused++) {
            text_sample(out, "skein_objects_unsupported",
                        TEXT_LABELS("kind", kind->name, "effect", refused ? "refused" : "ignored"),
                        counts[kind->number % KIND_NUMBERS][refused]);
        }
    }
}
