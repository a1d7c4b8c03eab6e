/*
 * Finds, describes and preserves the unknown parts of an object.
 */
#include "proto/compat/unknown.h"

#include "node/base/check.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "proto/codec/json.h"
#include "proto/compact.h"
#include "proto/compat/lockout.h"
#include "proto/compat/stand_in.h"
#include "proto/fault.h"

#include <string.h>

enum { PARTS_LISTED = 16, PARTS_NAMED = 3, LIST_TEXT_MAX = 2048 };

/* As message_field_values, but finds nothing in a field that is not a message. */
static ProtobufCMessage *const *children(const ProtobufCMessage *message,
                                         const ProtobufCFieldDescriptor *field, size_t *ret_count)
{
    *ret_count = 0;
    return field->type == PROTOBUF_C_TYPE_MESSAGE ? message_field_values(message, field, ret_count)
                                                  : NULL;
}

static size_t enter_value(struct faults *faults, const ProtobufCFieldDescriptor *field, size_t idx)
{
    char name[JSON_NAME_MAX];
    json_field_name(field, name);
    return field->label == PROTOBUF_C_LABEL_REPEATED ? faults_enter_item(faults, name, idx)
                                                     : faults_enter(faults, name);
}

/* ---- finding ---- */

/* Counts the unknown parts. If `found` is not NULL, it receives the path and number of each. */
static size_t find_unknown(const ProtobufCMessage *message, struct faults *found)
{
    size_t total = 0;
    for (unsigned i = 0; i < message->n_unknown_fields; i++) {
        if (!lockout_is_stamp(message, &message->unknown_fields[i])) {
            total++;
            if (found != NULL) {
                fault_add(found, "field %u", message->unknown_fields[i].tag);
            }
        }
    }
    for (unsigned i = 0; i < message->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
        if (field->type != PROTOBUF_C_TYPE_MESSAGE && field->type != PROTOBUF_C_TYPE_ENUM) {
            continue;
        }
        size_t count = 0;
        const void *values = message_field_values(message, field, &count);
        if (is_validated_list(values, count)) {
            continue;
        }
        for (size_t j = 0; j < count; j++) {
            size_t mark = found != NULL ? enter_value(found, field, j) : 0;
            if (field->type == PROTOBUF_C_TYPE_MESSAGE) {
                total += find_unknown(((ProtobufCMessage *const *)values)[j], found);
            } else if (protobuf_c_enum_descriptor_get_value(field->descriptor,
                                                            ((const int *)values)[j]) == NULL) {
                total++;
                if (found != NULL) {
                    fault_add(found, "value %d", ((const int *)values)[j]);
                }
            }
            if (found != NULL) {
                faults_leave(found, mark);
            }
        }
    }
    return total;
}

bool message_has_unknown(const ProtobufCMessage *message)
{
    return find_unknown(message, NULL) != 0;
}

enum object_support object_support(const ProtobufCMessage *object)
{
    char version[LOCKOUT_VERSION_MAX];
    bool is_stamped = lockout_read_stamp(object, version);
    if (is_stamped && lockout_excludes_this_version(version)) {
        return SUPPORT_TOO_OLD;
    }
    if (!message_has_unknown(object)) {
        return SUPPORT_FULL;
    }
    ProtobufCBinaryData unreadable;
    return is_stamped && !lockout_find_original(object, &unreadable) ? SUPPORT_IGNORABLE
                                                                     : SUPPORT_UNKNOWN;
}

/* ---- describing ---- */

/* Returns a new list of texts such as "field 7 of spec.to[0]". It has no values, which may be
 * secret. */
static json_t *list_unknown(const ProtobufCMessage *object)
{
    struct faults found;
    faults_init(&found);
    (void)find_unknown(object, &found);
    json_t *list = json_array();
    for (size_t i = 0; i < MIN(found.count, (size_t)PARTS_LISTED); i++) {
        const struct fault *part = &found.items[i];
        (void)json_array_append_new(
            list, json_sprintf("%s of %s", part->text,
                               part->path[0] != '\0' ? part->path : "the object"));
    }
    faults_deinit(&found);
    return list;
}

char *object_support_text(const ProtobufCMessage *object)
{
    if (object_is_stand_in(object)) {
        return mem_strdup(STAND_IN_TEXT);
    }
    enum object_support support = object_support(object);
    char version[LOCKOUT_VERSION_MAX];
    if (support == SUPPORT_FULL) {
        return NULL;
    }
    if (support == SUPPORT_TOO_OLD && lockout_read_stamp(object, version)) {
        return mem_printf("requires Skein %s, but this node runs " SKEIN_VERSION, version);
    }
    json_t *list = list_unknown(object);
    struct buf names;
    buf_init(&names, LIST_TEXT_MAX);
    for (size_t i = 0; i < MIN(json_array_size(list), (size_t)PARTS_NAMED); i++) {
        (void)buf_printf(&names, "%s%s", i > 0 ? ", " : "",
                         json_string_value(json_array_get(list, i)));
    }
    char *text = mem_printf("has parts that Skein " SKEIN_VERSION " does not know (%s%s)",
                            names.data, json_array_size(list) > PARTS_NAMED ? ", ..." : "");
    buf_deinit(&names);
    json_decref(list);
    return text;
}

void object_mark_document(const ProtobufCMessage *object, json_t *document)
{
    enum object_support support = object_support(object);
    char version[LOCKOUT_VERSION_MAX];
    if (support == SUPPORT_TOO_OLD && lockout_read_stamp(object, version)) {
        (void)json_object_set_new(document, REQUIRES_VERSION_KEY, json_string(version));
    } else if (support != SUPPORT_FULL) {
        (void)json_object_set_new(document, UNKNOWN_FIELDS_KEY, list_unknown(object));
    }
}

char *object_loss_warning(const struct object *stored, const ProtobufCMessage *next)
{
    if (object_is_stand_in(&stored->message->base)) {
        return mem_printf(
            "%s %s is blocked, so the write was not compared with it and may remove protection",
            stored->kind->name, stored->id);
    }
    const ProtobufCMessage *before = &stored->message->base;
    bool loses = object_support(before) == SUPPORT_TOO_OLD
                     ? object_support(next) != SUPPORT_TOO_OLD
                     : find_unknown(next, NULL) < find_unknown(before, NULL);
    if (!loses) {
        return NULL;
    }
    char *cause = object_support_text(before);
    char *text = mem_printf("the write removes settings of a newer version, which may restrict "
                            "access: %s %s %s",
                            stored->kind->name, stored->id, cause);
    mem_free(cause);
    return text;
}

/* Chains the unknown fields at every depth into one hash. */
static uint64_t hash_unknown(const ProtobufCMessage *message, uint64_t hash)
{
    for (unsigned i = 0; i < message->n_unknown_fields; i++) {
        const ProtobufCMessageUnknownField *field = &message->unknown_fields[i];
        hash = hash_sip64(hash, field->tag, field->data, field->len);
    }
    for (unsigned i = 0; i < message->descriptor->n_fields; i++) {
        size_t count = 0;
        ProtobufCMessage *const *items = children(message, &message->descriptor->fields[i], &count);
        for (size_t j = 0; j < count; j++) {
            hash = hash_unknown(items[j], hash);
        }
    }
    return hash;
}

void object_diff_unknown(const ProtobufCMessage *before, const ProtobufCMessage *after,
                         json_t *diff)
{
    if (json_array_size(diff) == 0 && hash_unknown(before, 0) != hash_unknown(after, 0)) {
        (void)json_array_append_new(
            diff, json_pack("{s:s, s:s}", "path", UNKNOWN_FIELDS_KEY, "new", "(hidden)"));
    }
}

/* ---- preserving ---- */

static bool has_same_json(const ProtobufCMessage *a, const ProtobufCMessage *b)
{
    json_t *left = message_to_json(a);
    json_t *right = message_to_json(b);
    bool same = json_equal(left, right) != 0;
    json_decref(left);
    json_decref(right);
    return same;
}

/* List elements have no identity. The counterpart of one is the equal element at its old position,
 * or else the only equal element. */
static ProtobufCMessage *find_counterpart(const ProtobufCMessage *old, size_t idx,
                                          ProtobufCMessage *const *items, size_t count)
{
    if (idx < count && has_same_json(old, items[idx])) {
        return items[idx];
    }
    ProtobufCMessage *found = NULL;
    for (size_t i = 0; i < count; i++) {
        if (has_same_json(old, items[i])) {
            if (found != NULL) {
                return NULL;
            }
            found = items[i];
        }
    }
    return found;
}

void message_keep_unknown(ProtobufCMessage *to, const ProtobufCMessage *from, struct faults *faults)
{
    ASSERT(to->descriptor == from->descriptor);
    for (unsigned i = 0; i < from->n_unknown_fields; i++) {
        to->unknown_fields =
            mem_grow(to->unknown_fields, to->n_unknown_fields + 1, sizeof(*to->unknown_fields));
        ProtobufCMessageUnknownField *copy = &to->unknown_fields[to->n_unknown_fields++];
        *copy = from->unknown_fields[i];
        copy->data = mem_dup(copy->data, copy->len);
    }
    for (unsigned i = 0; i < to->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &to->descriptor->fields[i];
        bool is_list = field->label == PROTOBUF_C_LABEL_REPEATED;
        size_t to_count = 0;
        size_t from_count = 0;
        ProtobufCMessage *const *targets = children(to, field, &to_count);
        ProtobufCMessage *const *sources = children(from, field, &from_count);
        /* An edit that removes a whole field also removes what is unknown inside it. */
        for (size_t j = 0; to_count != 0 && j < from_count; j++) {
            if (!message_has_unknown(sources[j])) {
                continue;
            }
            size_t mark = enter_value(faults, field, j);
            ProtobufCMessage *target =
                is_list ? find_counterpart(sources[j], j, targets, to_count) : targets[0];
            if (target != NULL && !message_has_unknown(target)) {
                message_keep_unknown(target, sources[j], faults);
            } else {
                fault_add(
                    faults,
                    "has fields of a newer version, which this node cannot keep if "
                    "the element is changed or removed; send the request to an upgraded node");
            }
            faults_leave(faults, mark);
        }
    }
}

void object_keep_unknown(ProtobufCMessage *edited, const ProtobufCMessage *stored,
                         const json_t *listed, struct faults *faults)
{
    json_t *present =
        stored != NULL && object_support(stored) != SUPPORT_TOO_OLD ? list_unknown(stored) : NULL;
    if (stored != NULL && json_equal(present, listed)) {
        message_keep_unknown(edited, stored, faults);
    } else {
        fault_field(faults, UNKNOWN_FIELDS_KEY,
                    "the document lacks these fields of a newer version, and no stored object has "
                    "them; export it from an upgraded node, or remove " UNKNOWN_FIELDS_KEY
                    " to write it without them");
    }
    json_decref(present);
}

/* ---- secrets ---- */

/* Returns whether there is an unknown string or message with content, and empties it on request. */
static bool visit_opaque(ProtobufCMessage *message, bool blank)
{
    bool found = false;
    for (unsigned i = 0; i < message->n_unknown_fields; i++) {
        ProtobufCMessageUnknownField *field = &message->unknown_fields[i];
        if (field->wire_type != PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED || field->len <= 1 ||
            lockout_is_stamp(message, field)) {
            continue;
        }
        found = true;
        if (blank) {
            mem_wipe(field->data, field->len);
            field->data[0] = 0; /* the length prefix */
            field->len = 1;
        }
    }
    for (unsigned i = 0; i < message->descriptor->n_fields; i++) {
        size_t count = 0;
        ProtobufCMessage *const *items = children(message, &message->descriptor->fields[i], &count);
        for (size_t j = 0; j < count; j++) {
            found |= visit_opaque(items[j], blank);
        }
    }
    return found;
}

bool message_may_hide_secrets(const ProtobufCMessage *message)
{
    return visit_opaque(unconst(message), false);
}

void message_blank_unknown(ProtobufCMessage *message)
{
    (void)visit_opaque(message, true);
}
