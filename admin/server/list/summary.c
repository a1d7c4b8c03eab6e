/*
 * Extracts sort keys and searchable texts from an object and its status.
 */
#include "admin/server/list/summary.h"

#include "node/base/ascii.h"
#include "node/base/buf.h"
#include "node/base/mem.h"

#include <string.h>

enum { KEY_PART_MAX = 253, TEXTS_BYTES_MAX = 16 * OBJECT_PACKED_MAX };

_Static_assert(PROBLEM_CODES <= UINT8_MAX, "a summary has one byte for its code");

/* The address of a field's first value, or NULL. Unset numbers read as 0. */
static const void *field_of(const ProtobufCMessage *message, const char *name, ProtobufCType type)
{
    const ProtobufCFieldDescriptor *field =
        message != NULL ? protobuf_c_message_descriptor_get_field_by_name(message->descriptor, name)
                        : NULL;
    if (field == NULL || field->type != type) {
        return NULL;
    }
    const void *value = (const char *)message + field->offset;
    if (field->label != PROTOBUF_C_LABEL_REPEATED) {
        return value;
    }
    const size_t *count = (const void *)((const char *)message + field->quantifier_offset);
    return *count > 0 ? *(const void *const *)value : NULL;
}

static const char *text_of(const ProtobufCMessage *message, const char *name, const char *absent)
{
    const char *const *text = field_of(message, name, PROTOBUF_C_TYPE_STRING);
    return text != NULL && *text != NULL ? *text : absent;
}

static const void *message_of(const ProtobufCMessage *message, const char *name)
{
    const void *const *child = field_of(message, name, PROTOBUF_C_TYPE_MESSAGE);
    return child != NULL ? *child : NULL;
}

static uint32_t number_of(const ProtobufCMessage *message, const char *name)
{
    const uint32_t *number = field_of(message, name, PROTOBUF_C_TYPE_UINT32);
    return number != NULL ? *number : 0;
}

/* A key ends up in a JSON string and in a URL. */
static void put_key_part(struct buf *out, const char *text)
{
    size_t start = out->len;
    (void)buf_put(out, text, strnlen(text, KEY_PART_MAX));
    for (size_t i = start; i < out->len; i++) {
        if (out->data[i] <= ' ' || out->data[i] > '~') {
            out->data[i] = '~';
        }
    }
}

static bool put_search_text(void *arg, const char *text)
{
    struct buf *out = arg;
    size_t start = out->len;
    (void)buf_puts(out, text);
    (void)buf_putc(out, '\n');
    (void)ascii_lower(out->data + start, out->len - start);
    return false;
}

static bool put_backend(void *out, const char *namespace_, const char *name)
{
    (void)buf_printf(out, "%s/%s\n", namespace_, name);
    return false;
}

static void put_line(void *out, const char *text)
{
    (void)buf_printf(out, "%s\n", text);
}

static void put_text(const struct object *object, enum summary_text text, struct buf *out)
{
    const struct object_message *message = object->message;
    if (text == SUMMARY_ID) {
        (void)buf_puts(out, object->id);
    } else if (text == SUMMARY_HOST) {
        const char *host = text_of(message->status, "host", text_of(message->status, "names", ""));
        put_key_part(out, text_of(message->spec, "host", host));
        (void)buf_putc(out, '!');
        put_key_part(out, text_of(message->spec, "path", "/"));
    } else if (text == SUMMARY_TARGET) {
        put_key_part(out, text_of(message_of(message->spec, "to"), "backend", ""));
    } else if (text == SUMMARY_SEARCH) {
        if (strpbrk(object->id, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != NULL) {
            (void)put_search_text(out, object->id);
        }
        (void)sift_any_text(object, put_search_text, out);
    } else if (text == SUMMARY_MISSING) {
        trouble_each_missing(object, put_line, out);
    } else {
        (void)sift_any_backend(object, put_backend, out);
    }
}

struct summary *summary_new(const struct view *view, const struct object *object,
                            const uint16_t *inputs, size_t count)
{
    const struct object_message *message = object->message;
    const Skein__Time *expiry = message_of(message->status, "not_after");
    struct summary head = {
        .modified_hlc = object->modified_hlc,
        .expires_ms = expiry != NULL ? expiry->wall_ms : 0,
        .ready = number_of(message->status, "ready"),
        .routes = number_of(message->status, "routes"),
        .port = (uint16_t)number_of(message->spec, "port"),
        .input_count = (uint16_t)count,
        .code = (uint8_t)trouble_code(object),
        .has_listed_problem = trouble_is_listed(view, object->kind, object->id),
        .is_unadmitted = sift_matches(&(struct sift){.unadmitted = true}, object),
    };
    size_t start = sizeof(head) + count * sizeof(*inputs);
    struct buf texts;
    buf_init(&texts, TEXTS_BYTES_MAX);
    for (enum summary_text text = SUMMARY_ID; text < SUMMARY_TEXTS; text++) {
        head.offsets[text] = (uint32_t)(start + texts.len);
        put_text(object, text, &texts);
        (void)buf_putc(&texts, '\0');
    }
    struct summary *summary = mem_new(start + texts.len + 1);
    *summary = head;
    for (size_t i = 0; i < count; i++) {
        summary->inputs[i] = inputs[i];
    }
    memcpy((char *)summary + start, texts.data, texts.len);
    buf_deinit(&texts);
    return summary;
}

struct summary *summary_placeholder(const char *id)
{
    size_t size = strlen(id) + 1;
    struct summary *summary = mem_new(sizeof(*summary) + size);
    summary->offsets[SUMMARY_ID] = sizeof(*summary);
    memcpy((char *)summary + sizeof(*summary), id, size);
    return summary;
}

static bool has_text(const struct summary *summary, const char *text)
{
    return strstr(summary_text(summary, SUMMARY_ID), text) != NULL ||
           (strstr(summary_text(summary, SUMMARY_SEARCH), text) != NULL &&
            strchr(text, '\n') == NULL);
}

/* `ids` are separated by commas. */
static bool has_backend(const struct summary *summary, const char *ids)
{
    for (const char *line = summary_text(summary, SUMMARY_BACKENDS); *line != '\0';) {
        const char *end = strchrnul(line, '\n');
        for (const char *id = ids; *id != '\0';) {
            const char *comma = strchrnul(id, ',');
            if (comma - id == end - line && memcmp(id, line, (size_t)(end - line)) == 0) {
                return true;
            }
            id = comma + (*comma != '\0');
        }
        line = end + (*end != '\0');
    }
    return false;
}

bool summary_matches(const struct summary *summary, const struct sift *sift)
{
    return (!sift->troubled || summary_is_troubled(summary)) &&
           (!sift->unadmitted || summary->is_unadmitted) &&
           (sift->search == NULL || has_text(summary, sift->search)) &&
           (sift->backends == NULL || has_backend(summary, sift->backends));
}
