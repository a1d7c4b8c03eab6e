/*
 * Changes to JSON values by path, and notes at the line of a source value.
 */
#include "admin/import/kube/kube_internal.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "proto/codec/json.h"
#include "proto/codec/manifest.h"
#include "proto/codec/utf8.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdarg.h>

json_t *kube_keep(struct kube *kube, json_t *value)
{
    return graph_keep(kube->graph, value);
}

const char *kube_printf(struct kube *kube, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    json_t *text = json_vsprintf(fmt, args);
    va_end(args);
    return text_of(kube_keep(kube, text));
}

const char *kube_lower(struct kube *kube, const char *text)
{
    return draft_to_lower(unconst(kube_printf(kube, "%s", text)));
}

static json_t *child(json_t *object, const char *key, size_t len)
{
    if (json_object_getn(object, key, len) == NULL) {
        (void)json_object_setn_new(object, key, len, json_object());
    }
    return json_object_getn(object, key, len);
}

void kube_set(json_t *object, const char *path, json_t *value)
{
    if (value == NULL) {
        return;
    }
    for (const char *dot; (dot = strchr(path, '.')) != NULL; path = dot + 1) {
        object = child(object, path, (size_t)(dot - path));
    }
    put(object, path, value);
}

void kube_append(json_t *object, const char *path, json_t *value)
{
    if (value_at(object, path) == NULL) {
        kube_set(object, path, json_array());
    }
    (void)json_array_append_new(value_at(object, path), value);
}

void kube_set_text(json_t *object, const char *path, const char *text)
{
    if (*text != '\0') {
        kube_set(object, path, json_string(text));
    }
}

void kube_copy(json_t *to, const json_t *from, const char *names)
{
    for (size_t len; (len = strcspn(names, " ")) > 0; names += len + (names[len] == ' ')) {
        (void)json_object_setn_new(to, names, len,
                                   json_deep_copy(json_object_getn(from, names, len)));
    }
}

void kube_remove(json_t *object, const char *names)
{
    for (size_t len; (len = strcspn(names, " ")) > 0; names += len + (names[len] == ' ')) {
        (void)json_object_deln(object, names, len);
    }
}

json_t *kube_split(const char *text, const char *separators)
{
    json_t *words = json_array();
    while (*(text += strspn(text, separators)) != '\0') {
        size_t len = strcspn(text, separators);
        (void)json_array_append_new(words, json_stringn(text, len));
        text += len;
    }
    return words;
}

bool kube_contains(const json_t *array, const char *text)
{
    KUBE_EACH(item, array)
    {
        if (text_is(text_of(item), text)) {
            return true;
        }
    }
    return false;
}

uint64_t kube_hash(const json_t *value)
{
    char *text = json_text(value, 0);
    uint64_t hash = hash_sip64(0, 0, text, strlen(text));
    mem_wipe(text, strlen(text));
    mem_free(text);
    return hash;
}

const char *kube_stable_name(struct kube *kube, const char *stem, const char *identity)
{
    char label[IMPORT_NAME_SIZE - 17] = "";
    for (size_t i = 0; stem[i] != '\0' && i < sizeof(label) - 1; i++) {
        label[i] = (char)(isalnum((unsigned char)stem[i]) ? tolower((unsigned char)stem[i]) : '-');
    }
    return kube_printf(kube, "%s-%016" PRIx64, label, hash_sip64(0, 0, identity, strlen(identity)));
}

const char *kube_dump(struct kube *kube, const json_t *value)
{
    if (value == NULL) {
        return "";
    }
    char *text = json_text(value, 0);
    const json_t *kept = kube_keep(kube, json_string_nocheck(text));
    mem_free(text);
    return text_of(kept);
}

json_t *kube_object(struct kube *kube, const char *id)
{
    return kube->live ? graph_value(kube->graph, id)
                      : value_at(json_object_get(kube->objects, id), "object");
}

json_t *kube_find(struct kube *kube, const char *kind, const char *namespace_, const char *name)
{
    return kube_object(kube, kube_printf(kube, "%s/%s/%s", kind, namespace_, name));
}

void kube_set_line(struct kube *kube, const json_t *value, size_t line)
{
    (void)json_object_setn_new_nocheck(kube->lines, (const char *)&value, sizeof(value),
                                       json_integer((json_int_t)line));
}

static size_t line_of(const struct kube *kube, const json_t *value)
{
    return (size_t)json_integer_value(
        json_object_getn(kube->lines, (const char *)&value, sizeof(value)));
}

struct import_place kube_place(const struct source *source, const json_t *at)
{
    size_t line = line_of(source->kube, at);
    return (struct import_place){source->file,
                                 line > 0 ? line : line_of(source->kube, source->object)};
}

void kube_report_as(struct source *source, const char *reason, enum kube_outcome outcome,
                    const json_t *at, const char *fmt, ...)
{
    static const char *const reasons[] = {
        "Approximated", "Unsupported", "Invalid", [KUBE_NO_CERTIFICATE] = "InvalidCertificateRef"};
    static const enum import_kind import_kinds[] = {
        [KUBE_NOTE] = IMPORT_APPROXIMATION, [KUBE_ERROR] = IMPORT_ERROR,
        [KUBE_BLOCK] = IMPORT_ERROR,        [KUBE_CHANGED] = IMPORT_KUBERNETES_OPTION,
        [KUBE_UNKNOWN] = IMPORT_ERROR,      [KUBE_NO_CERTIFICATE] = IMPORT_CERTIFICATE};
    if (source->kube->live && (outcome == KUBE_CHANGED || outcome == KUBE_UNKNOWN)) {
        outcome = KUBE_NOTE;
    }
    source->blocked |= outcome == KUBE_BLOCK || outcome == KUBE_UNKNOWN;
    if (source->quiet) {
        return;
    }
    char text[500];
    va_list args;
    va_start(args, fmt);
    (void)vsnprintf(text, sizeof(text), fmt, args);
    va_end(args);
    if (source->kube->live) {
        utf8_clean(text);
        put(kube_child(kube_status_fact(source), "problems"), text,
            json_string(text_or(reason, reasons[outcome])));
        return;
    }
    import_note(source->kube->import, import_kinds[outcome], kube_place(source, at), "%s %s: %s",
                source->kind, source->name, text);
}

struct shape_walk {
    struct source *source;
    json_t *unknown;
    char path[512];
};

static json_t *field_at(const struct shape_walk *walk, const char *name, json_t *value)
{
    return json_pack("{so ss sO}", "path", json_string_nocheck(walk->path), "name", name, "value",
                     value);
}

void kube_report_unknown(struct source *source, const json_t *field)
{
    kube_report(source, KUBE_UNKNOWN, value_at(field, "value"), "the field %s %s",
                text_at(field, "name"),
                source->kube->live ? "is ignored" : "is unknown or cannot be translated");
}

static void check_value(struct shape_walk *walk, const char *name, json_t *value,
                        const json_t *shape)
{
    struct source *source = walk->source;
    if (shape == NULL) {
        (void)json_array_append_new(walk->unknown, field_at(walk, name, value));
        return;
    }
    if (text_is(text_of(shape), "IGNORED")) {
        kube_report_unknown(source, kube_keep(source->kube, field_at(walk, name, value)));
        return;
    }
    if (text_is(text_of(shape), "ANY")) {
        return;
    }
    if (value == NULL || json_typeof(value) != json_typeof(shape)) {
        kube_report(source, KUBE_BLOCK, value, "%s must be %s", name,
                    json_is_object(shape)  ? "a mapping"
                    : json_is_array(shape) ? "a list"
                                           : "a single value");
        return;
    }
    size_t len = strlen(walk->path);
    KUBE_EACH_MEMBER(key, member, value)
    {
        const json_t *known = json_object_get(shape, key);
        (void)snprintf(walk->path + len, sizeof(walk->path) - len, ".%s", key);
        utf8_clean(walk->path + len);
        check_value(walk, key, member, known != NULL ? known : json_object_get(shape, "*"));
    }
    walk->path[len] = '\0';
    KUBE_EACH(member, value)
    {
        check_value(walk, name, member, json_array_get(shape, 0));
    }
}

const json_t *kube_constant(struct kube *kube, const char *yaml)
{
    json_t *parsed = json_object_get(kube->shapes, yaml);
    if (parsed == NULL) {
        struct err_info err = {0};
        int rc = yaml_parse_one(yaml, strlen(yaml), &parsed, NULL, &err);
        ASSERT(rc == RC_OK);
        put(kube->shapes, yaml, parsed);
    }
    return parsed;
}

json_t *kube_unknown_fields(struct source *source, const char *path, json_t *value,
                            const char *shape)
{
    struct shape_walk walk = {.source = source, .unknown = kube_keep(source->kube, json_array())};
    (void)snprintf(walk.path, sizeof(walk.path), "%s", path);
    check_value(&walk, path, value, kube_constant(source->kube, shape));
    return walk.unknown;
}

void kube_check_shape(struct source *source, const char *shape)
{
    const json_t *fields =
        kube_unknown_fields(source, "spec", value_at(source->object, "spec"), shape);
    KUBE_EACH(field, fields)
    {
        kube_report_unknown(source, field);
    }
}
