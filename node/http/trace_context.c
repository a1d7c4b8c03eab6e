/*
 * The grammar of traceparent and tracestate (https://www.w3.org/TR/trace-context-2/).
 */
#include "node/http/trace_context.h"

#include "node/base/ascii.h"

#include <string.h>
#include <strings.h>

enum {
    TRACE_ID_AT = 3,
    SPAN_ID_AT = 36,
    FLAGS_AT = 53,
    STATE_MEMBERS_MAX = 32,
    STATE_KEY_MAX = 256,
    STATE_VALUE_MAX = 256,
};

/* ---- traceparent ---- */

void trace_id_format(const uint8_t *id, size_t len, char *out)
{
#define ROW(high)                                                                                  \
    high "0" high "1" high "2" high "3" high "4" high "5" high "6" high "7" high "8" high "9" high \
         "a" high "b" high "c" high "d" high "e" high "f"
    static const char pairs[] = ROW("0") ROW("1") ROW("2") ROW("3") ROW("4") ROW("5") ROW("6")
        ROW("7") ROW("8") ROW("9") ROW("a") ROW("b") ROW("c") ROW("d") ROW("e") ROW("f");
#undef ROW
#pragma GCC unroll 16
    for (size_t i = 0; i < len; i++) {
        memcpy(out + 2 * i, pairs + 2 * (size_t)id[i], 2);
    }
}

static bool read_id(const char *text, uint8_t *out, size_t len)
{
    static const uint8_t zeros[TRACE_ID_BYTES];
    return text[-1] == '-' && hex_decode(text, out, len) && memcmp(out, zeros, len) != 0;
}

bool traceparent_parse(const char *text, size_t len, struct trace_context *ret_context)
{
    uint8_t version = 0;
    struct trace_context context;
    if (len < TRACEPARENT_LEN || !hex_decode(text, &version, 1) || version == 0xff ||
        (len > TRACEPARENT_LEN && (version == 0 || text[TRACEPARENT_LEN] != '-')) ||
        !read_id(text + TRACE_ID_AT, context.trace_id, TRACE_ID_BYTES) ||
        !read_id(text + SPAN_ID_AT, context.span_id, SPAN_ID_BYTES) || text[FLAGS_AT - 1] != '-' ||
        !hex_decode(text + FLAGS_AT, &context.flags, 1)) {
        return false;
    }
    context.flags &= TRACE_FLAG_SAMPLED | TRACE_FLAG_RANDOM;
    *ret_context = context;
    return true;
}

void traceparent_format(const struct trace_context *context, char out[TRACEPARENT_LEN])
{
    out[0] = out[1] = '0';
    out[TRACE_ID_AT - 1] = out[SPAN_ID_AT - 1] = out[FLAGS_AT - 1] = '-';
    trace_id_format(context->trace_id, TRACE_ID_BYTES, out + TRACE_ID_AT);
    trace_id_format(context->span_id, SPAN_ID_BYTES, out + SPAN_ID_AT);
    trace_id_format(&context->flags, 1, out + FLAGS_AT);
}

/* ---- tracestate ---- */

static bool is_key_byte(char byte, bool is_first)
{
    return (byte >= 'a' && byte <= 'z') || (byte >= '0' && byte <= '9') ||
           (!is_first && byte != '\0' && strchr("_-*/@", byte) != NULL);
}

static bool is_member(const char *text, size_t len)
{
    size_t key_len = 0;
    while (key_len < len && is_key_byte(text[key_len], key_len == 0)) {
        key_len++;
    }
    if (key_len == 0 || key_len > STATE_KEY_MAX || key_len + 1 >= len || text[key_len] != '=' ||
        len - key_len - 1 > STATE_VALUE_MAX) {
        return false;
    }
    for (size_t i = key_len + 1; i < len; i++) {
        if (text[i] < ' ' || text[i] > '~' || text[i] == '=') {
            return false;
        }
    }
    return true;
}

/* Validates one line and adds its members to *count. Empty members are allowed and not counted. */
static bool count_members(const char *text, size_t len, size_t *count)
{
    for (size_t start = 0, next = 0; start < len; start = next) {
        const char *comma = memchr(text + start, ',', len - start);
        size_t end = comma != NULL ? (size_t)(comma - text) : len;
        next = end + 1;
        while (start < end && ascii_is_blank(text[start])) {
            start++;
        }
        while (end > start && ascii_is_blank(text[end - 1])) {
            end--;
        }
        if (start != end &&
            (++*count > STATE_MEMBERS_MAX || !is_member(text + start, end - start))) {
            return false;
        }
    }
    return true;
}

/* ---- a request's headers ---- */

static inline bool has_name(const struct http_message *request, const struct h1_field *field,
                            const char *name)
{
    const char *own = request->bytes + field->name.off;
    return field->name.len == strlen(name) && (own[0] | 0x20) == name[0] &&
           strncasecmp(own, name, field->name.len) == 0;
}

void trace_headers_read(const struct http_message *request, struct trace_headers *ret_headers)
{
    size_t parents = 0;
    size_t members = 0;
    bool state_is_valid = true;
    ret_headers->is_present = ret_headers->has_parent = false;
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        const struct h1_field *field = &request->head->fields[i];
        const char *value = request->bytes + field->value.off;
        if (field->id != H1_OTHER) {
            continue;
        }
        if (has_name(request, field, "traceparent")) {
            ret_headers->is_present = true;
            ret_headers->has_parent =
                parents++ == 0 && traceparent_parse(value, field->value.len, &ret_headers->parent);
        } else if (has_name(request, field, "tracestate")) {
            ret_headers->is_present = true;
            state_is_valid = state_is_valid && count_members(value, field->value.len, &members);
        }
    }
    ret_headers->has_state = ret_headers->has_parent && state_is_valid && members != 0;
}

void tracestate_put(const struct http_message *request, struct buf *list)
{
    size_t mark = SIZE_MAX;
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        const struct h1_field *field = &request->head->fields[i];
        if (field->drop || field->hop || field->value.len == 0 ||
            !has_name(request, field, "tracestate")) {
            continue;
        }
        if (mark == SIZE_MAX) {
            mark = http_fields_open(list, "tracestate");
        } else {
            (void)buf_putc(list, ',');
        }
        (void)buf_put(list, request->bytes + field->value.off, field->value.len);
    }
    if (mark != SIZE_MAX) {
        http_fields_close(list, mark);
    }
}

void trace_headers_drop(const struct http_message *request)
{
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        struct h1_field *field = &request->head->fields[i];
        if (has_name(request, field, "traceparent") || has_name(request, field, "tracestate")) {
            field->drop = true;
        }
    }
}
