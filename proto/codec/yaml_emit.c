/*
 * JSON values as YAML. libyaml writes the text; this file selects scalar styles.
 *
 * A string is written plain only where no YAML reader, of version 1.1 or 1.2, takes it for
 * something else; in doubt it is quoted. Text of several lines becomes a literal block, so that
 * certificates and pages stay readable and a diff of two exports is a diff of lines.
 */
#include "proto/codec/manifest.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "proto/codec/json.h"
#include "proto/codec/utf8.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <yaml.h>

/* Would some YAML reader see a number, a date, a truth value or nothing in it? */
static bool looks_typed(const char *text)
{
    static const char *const words[] = {"true", "false", "yes", "no",   "on",   "off",  "y",
                                        "n",    "null",  "~",   ".nan", ".inf", "-.inf"};
    for (size_t i = 0; i < ARRAY_LEN(words); i++) {
        if (strcasecmp(text, words[i]) == 0) {
            return true;
        }
    }
    bool digit_first = isdigit((unsigned char)text[strspn(text, "+-._")]) != 0;
    const char *dot = strchr(text, '.');
    bool dotted_twice = dot != NULL && strchr(dot + 1, '.') != NULL;
    /* Numbers of any base, with underscores, of base 60; and dates. */
    size_t number_len = strspn(text, "0123456789abcdefABCDEFxXoO+-._:");
    return digit_first && ((text[number_len] == '\0' && !dotted_twice) ||
                           (strspn(text, "0123456789") == 4 && text[4] == '-'));
}

static bool is_plain(const char *text)
{
    static const char first[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789/_.";
    static const char rest[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789/_.-+=@%$;:() ";
    size_t len = strlen(text);
    if (len == 0 || strchr(first, *text) == NULL || text[strspn(text, rest)] != '\0') {
        return false;
    }
    bool key_like = strstr(text, ": ") != NULL || text[len - 1] == ':' || text[len - 1] == ' ';
    /* Three dots at the start of a line end a document. */
    return !key_like && !looks_typed(text) && strncmp(text, "...", 3) != 0;
}

/* libyaml falls back to double quotes where a block cannot hold the text. */
static bool is_block(const char *text)
{
    return strchr(text, '\n') != NULL && strchr(" \n", text[0]) == NULL;
}

static bool text_has_unicode_control(const char *text)
{
    for (size_t len = strlen(text); len > 0;) {
        size_t step = MAX(utf8_char_len(text, len), (size_t)1);
        if (step > 1 && utf8_is_control(utf8_decode(text, step))) {
            return true;
        }
        text += step;
        len -= step;
    }
    return false;
}

/* libyaml escapes bidirectional controls and Unicode line breaks reliably only if it escapes all
 * non-ASCII characters, so a document that has one is written in ASCII. */
static bool has_unicode_control(const json_t *value)
{
    const char *key = NULL;
    json_t *item = NULL;
    json_object_foreach(unconst(value), key, item)
    {
        if (text_has_unicode_control(key) || has_unicode_control(item)) {
            return true;
        }
    }
    for (size_t i = 0; i < json_array_size(value); i++) {
        if (has_unicode_control(json_array_get(value, i))) {
            return true;
        }
    }
    return json_is_string(value) && text_has_unicode_control(json_string_value(value));
}

/* jansson's strings are valid UTF-8 and append() never fails, so libyaml fails only without memory.
 */
static void emit(yaml_emitter_t *emitter, yaml_event_t *event, int initialized)
{
    bool emitted = initialized == 1 && yaml_emitter_emit(emitter, event) == 1;
    ASSERT(emitted);
}

static void emit_scalar(yaml_emitter_t *emitter, const char *text, yaml_scalar_style_t style)
{
    yaml_event_t event;
    emit(emitter, &event,
         yaml_scalar_event_initialize(&event, NULL, NULL, unconst(text), -1, 1, 1, style));
}

static void emit_string(yaml_emitter_t *emitter, const char *text)
{
    emit_scalar(emitter, text,
                is_plain(text)   ? YAML_PLAIN_SCALAR_STYLE
                : is_block(text) ? YAML_LITERAL_SCALAR_STYLE
                                 : YAML_DOUBLE_QUOTED_SCALAR_STYLE);
}

/* A number, a boolean or null. YAML 1.1 reads 1e20 as a string, and 1.0e+20 as a number. */
static void emit_typed(yaml_emitter_t *emitter, const json_t *value)
{
    char *text = json_text(value, 0);
    if (json_is_real(value) && strchr(text, 'e') != NULL) {
        int decimals = 1;
        do {
            mem_free(text);
            text = mem_printf("%.*e", decimals++, json_real_value(value));
        } while (strtod(text, NULL) != json_real_value(value));
    }
    emit_scalar(emitter, text, YAML_PLAIN_SCALAR_STYLE);
    mem_free(text);
}

/* The columns of a value in flow style, or more than `room` if it does not fit. */
static size_t flow_width(const json_t *value, size_t room)
{
    if (json_is_string(value)) {
        const char *text = json_string_value(value);
        size_t quotes = is_plain(text) && strchr(text, ':') == NULL ? 0 : 2;
        return is_block(text) ? room + 1 : strlen(text) + quotes;
    }
    if (!json_is_object(value) && !json_is_array(value)) {
        return json_dumpb(value, NULL, 0, JSON_ENCODE_ANY);
    }
    size_t width = 0; /* the brackets take the place of the last separator */
    for (void *at = json_object_iter(unconst(value)); at != NULL && width <= room;
         at = json_object_iter_next(unconst(value), at)) {
        width +=
            strlen(json_object_iter_key(at)) + 4 + flow_width(json_object_iter_value(at), room);
    }
    for (size_t i = 0; i < json_array_size(value) && width <= room; i++) {
        width += 2 + flow_width(json_array_get(value, i), room);
    }
    return width;
}

static size_t without(size_t columns, size_t used)
{
    return columns - MIN(columns, used);
}

/* `room` is what is left of the value's own line, and `columns` what its members' lines have. */
static void emit_value(yaml_emitter_t *emitter, const json_t *value, size_t room, size_t columns)
{
    yaml_event_t event;
    bool flows = room > 0 && flow_width(value, room) <= room;
    if (json_is_object(value)) {
        const char *key = NULL;
        json_t *item = NULL;
        emit(emitter, &event,
             yaml_mapping_start_event_initialize(&event, NULL, NULL, 1,
                                                 flows ? YAML_FLOW_MAPPING_STYLE
                                                       : YAML_BLOCK_MAPPING_STYLE));
        json_object_foreach(unconst(value), key, item)
        {
            emit_string(emitter, key);
            emit_value(emitter, item, without(columns, strlen(key) + 2),
                       without(columns, json_is_array(item) ? 0 : 2));
        }
        emit(emitter, &event, yaml_mapping_end_event_initialize(&event));
    } else if (json_is_array(value)) {
        emit(emitter, &event,
             yaml_sequence_start_event_initialize(&event, NULL, NULL, 1,
                                                  flows ? YAML_FLOW_SEQUENCE_STYLE
                                                        : YAML_BLOCK_SEQUENCE_STYLE));
        for (size_t i = 0; i < json_array_size(value); i++) {
            emit_value(emitter, json_array_get(value, i), without(columns, 2), without(columns, 2));
        }
        emit(emitter, &event, yaml_sequence_end_event_initialize(&event));
    } else if (json_is_string(value)) {
        emit_string(emitter, json_string_value(value));
    } else {
        emit_typed(emitter, value != NULL ? value : json_null());
    }
}

static int append(void *out, unsigned char *bytes, size_t len)
{
    (void)buf_put(out, bytes, len); /* the caller of yaml_emit checks out->full */
    return 1;
}

void yaml_emit(const json_t *value, struct buf *out)
{
    yaml_emit_compact(value, 0, out);
}

void yaml_emit_compact(const json_t *value, size_t columns, struct buf *out)
{
    yaml_emitter_t emitter;
    yaml_event_t event;
    int initialized = yaml_emitter_initialize(&emitter);
    ASSERT(initialized == 1);
    yaml_emitter_set_output(&emitter, append, out);
    yaml_emitter_set_unicode(&emitter, !has_unicode_control(value));
    yaml_emitter_set_width(&emitter, -1);
    emit(&emitter, &event, yaml_stream_start_event_initialize(&event, YAML_UTF8_ENCODING));
    emit(&emitter, &event, yaml_document_start_event_initialize(&event, NULL, NULL, NULL, 1));
    emit_value(&emitter, value, 0, columns);
    /* This flushes. The stream stays open, because the caller may append further documents. */
    emit(&emitter, &event, yaml_document_end_event_initialize(&event, 1));
    yaml_emitter_delete(&emitter);
}
