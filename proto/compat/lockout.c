/*
 * Writes and reads the three marks of the stored form: the stamp, the original object inside a
 * placeholder, and the denyFrom entry that version 0.1 rejects.
 */
#include "proto/compat/lockout.h"

#include "node/base/mem.h"
#include "proto/compat/placeholder.h"
#include "proto/validate/listener.h"

#include <stdio.h>
#include <string.h>

/* Field numbers in the message of every kind. */
enum { STAMP_FIELD = LOCKOUT_STAMP_FIELD, ORIGINAL_FIELD = 14 };
enum { FIELD_HEADER_MAX = 11, VARINT_MORE = 0x80, VARINT_BITS = 7 };

/* ---- the entry for version 0.1 ---- */

/* Version 0.2 removes this text under exactly the condition below, so neither may change. */
static const char first_release_entry[] = "requires Skein 0.2";

static bool excludes_first_release(const ProtobufCMessage *message)
{
    if (message == NULL || message->descriptor != &skein__route_spec__descriptor) {
        return false;
    }
    const Skein__RouteSpec *spec = (const void *)message;
    unsigned builtins = spec->n_listeners == 0 ? BUILTIN_BOTH : 0;
    for (size_t i = 0; i < spec->n_listeners; i++) {
        builtins |= listener_builtin(spec->listeners[i]);
    }
    bool excludes = spec->auth != NULL || spec->match != NULL || builtins != BUILTIN_BOTH;
    for (size_t i = 0; i < spec->n_to; i++) {
        excludes = excludes || spec->to[i]->namespace_ != NULL;
    }
    return excludes;
}

/* Returns a shallow copy of the spec with the entry (mem_free). */
static ProtobufCMessage *add_entry(const ProtobufCMessage *spec)
{
    const Skein__RouteSpec *route = (const void *)spec;
    Skein__RouteSpec *copy = mem_new(sizeof(*copy) + (route->n_deny_from + 1) * sizeof(char *));
    *copy = *route;
    copy->deny_from = (char **)(copy + 1);
    for (size_t i = 0; i < route->n_deny_from; i++) {
        copy->deny_from[i] = route->deny_from[i];
    }
    copy->deny_from[copy->n_deny_from++] = unconst(first_release_entry);
    return &copy->base;
}

static void remove_entry(ProtobufCMessage *spec)
{
    Skein__RouteSpec *route = (void *)spec;
    if (excludes_first_release(spec) && route->n_deny_from != 0 &&
        strcmp(route->deny_from[route->n_deny_from - 1], first_release_entry) == 0) {
        mem_free(route->deny_from[--route->n_deny_from]);
        if (route->n_deny_from == 0) {
            MEM_FREE(route->deny_from);
        }
    }
}

/* ---- writing ---- */

static void put_field(ProtobufCBinaryData *out, unsigned number, const void *value, size_t len)
{
    out->data[out->len++] = (uint8_t)(number << 3 | PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED);
    size_t rest = len;
    for (; rest >= VARINT_MORE; rest >>= VARINT_BITS) {
        out->data[out->len++] = (uint8_t)(rest | VARINT_MORE);
    }
    out->data[out->len++] = (uint8_t)rest;
    memcpy(out->data + out->len, value, len);
    out->len += len;
}

/* `stamp` may be NULL and `original` may be empty. */
static ProtobufCBinaryData pack_marked(const struct object_message *object, const char *stamp,
                                       ProtobufCBinaryData original)
{
    struct object_message marked = *object;
    bool has_entry = excludes_first_release(object->spec);
    marked.spec = has_entry ? add_entry(object->spec) : object->spec;
    size_t size = protobuf_c_message_get_packed_size(&marked.base);
    size += stamp != NULL ? FIELD_HEADER_MAX + strlen(stamp) : 0;
    size += original.len != 0 ? FIELD_HEADER_MAX + original.len : 0;
    ProtobufCBinaryData out = {.data = mem_new(size)};
    out.len = protobuf_c_message_pack(&marked.base, out.data);
    if (stamp != NULL) {
        put_field(&out, STAMP_FIELD, stamp, strlen(stamp));
    }
    if (original.len != 0) {
        put_field(&out, ORIGINAL_FIELD, original.data, original.len);
    }
    if (has_entry) {
        mem_free(marked.spec);
    }
    return out;
}

ProtobufCBinaryData lockout_pack(const struct kind *kind, const struct object_message *object,
                                 const struct requirement *requirement)
{
    const ProtobufCBinaryData none = {0};
    char kept[LOCKOUT_VERSION_MAX];
    bool is_stamped = lockout_read_stamp(&object->base, kept);
    if (requirement->version == NULL || (is_stamped && lockout_excludes_this_version(kept))) {
        return pack_marked(object, NULL, none);
    }
    /* A stamp also vouches for the unknown parts, which only their writer can do. */
    bool can_stamp = !is_stamped && !message_has_unknown(&object->base);
    ProtobufCBinaryData original =
        pack_marked(object, can_stamp ? requirement->version : NULL, none);
    struct placeholder placeholder;
    if (!requirement->locks_out || !placeholder_init(&placeholder, kind, object, requirement)) {
        return original;
    }
    ProtobufCBinaryData stored = pack_marked(&placeholder.object, requirement->version, original);
    mem_wipe(original.data, original.len);
    mem_free(original.data);
    return stored;
}

/* ---- reading ---- */

/* Returns the last field with this number, as protobuf does, or NULL. */
static ProtobufCMessageUnknownField *find_field(const ProtobufCMessage *object, unsigned number)
{
    for (unsigned i = object->n_unknown_fields; i-- > 0;) {
        if (object->unknown_fields[i].tag == number) {
            return &object->unknown_fields[i];
        }
    }
    return NULL;
}

/* Skips the length prefix. Other wire types have no content. */
static ProtobufCBinaryData field_content(const ProtobufCMessageUnknownField *field)
{
    bool has_content = field != NULL && field->wire_type == PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED;
    for (size_t i = 0; has_content && i < field->len; i++) {
        if (field->data[i] < VARINT_MORE) {
            return (ProtobufCBinaryData){.len = field->len - i - 1, .data = field->data + i + 1};
        }
    }
    return (ProtobufCBinaryData){0};
}

bool lockout_is_stamp(const ProtobufCMessage *message, const ProtobufCMessageUnknownField *field)
{
    for (const struct kind *kind = kinds; field->tag == STAMP_FIELD && kind->name != NULL; kind++) {
        if (kind->descriptor == message->descriptor) {
            return true;
        }
    }
    return false;
}

bool lockout_read_stamp(const ProtobufCMessage *object, char ret_version[LOCKOUT_VERSION_MAX])
{
    const ProtobufCMessageUnknownField *field = find_field(object, STAMP_FIELD);
    if (field == NULL) {
        return false;
    }
    ProtobufCBinaryData text = field_content(field);
    bool fits = text.len != 0 && text.len < LOCKOUT_VERSION_MAX;
    if (fits) {
        memcpy(ret_version, text.data, text.len);
        ret_version[text.len] = '\0';
    }
    if (!fits || strspn(ret_version, "0123456789.") != text.len || ret_version[0] == '.') {
        (void)snprintf(ret_version, LOCKOUT_VERSION_MAX, "999.0.0");
    }
    return true;
}

static bool has_satisfied_stamp(const ProtobufCMessage *object)
{
    char version[LOCKOUT_VERSION_MAX];
    return lockout_read_stamp(object, version) && !lockout_excludes_this_version(version);
}

bool lockout_find_original(const ProtobufCMessage *stored, ProtobufCBinaryData *ret_packed)
{
    const ProtobufCMessageUnknownField *field = find_field(stored, ORIGINAL_FIELD);
    *ret_packed = field_content(field);
    return field != NULL && has_satisfied_stamp(stored);
}

void lockout_remove(struct object_message *object)
{
    ProtobufCMessage *base = &object->base;
    remove_entry(object->spec);
    if (has_satisfied_stamp(base) && !message_has_unknown(base)) {
        while (base->n_unknown_fields > 0) { /* only stamps are left */
            mem_free(base->unknown_fields[--base->n_unknown_fields].data);
        }
        MEM_FREE(base->unknown_fields);
    }
}

/* ---- the mark that shows a drain to version 0.2 ---- */

/*
 * A second `spec` with `state: Drain`, which protobuf merges into the first. The value has a
 * redundant zero byte. No encoder produces that and no string contains it, so an Endpoint without
 * the mark cannot end with these bytes.
 */
static const uint8_t mark[] = {0x12, 0x03, 0x20, 0x81, 0x00};

void drain_mark_append(const Skein__Endpoint *endpoint, uint8_t **bytes, size_t *len)
{
    if (endpoint->spec->state == SKEIN__ENDPOINT_SPEC__STATE__Active) {
        *bytes = mem_grow(*bytes, *len + sizeof(mark), 1);
        memcpy(*bytes + *len, mark, sizeof(mark));
        *len += sizeof(mark);
    }
}

size_t drain_mark_skip(const uint8_t *bytes, size_t len)
{
    bool is_marked =
        len > sizeof(mark) && memcmp(bytes + len - sizeof(mark), mark, sizeof(mark)) == 0;
    return is_marked ? len - sizeof(mark) : len;
}
