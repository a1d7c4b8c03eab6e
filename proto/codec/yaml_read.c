/*
 * YAML events to JSON values, one document at a time.
 *
 * libyaml does scanning and parsing; this file decides what is accepted. Tags never are. Values and
 * containers are counted as they are read, and an alias counts as its expansion.
 */
#include "proto/codec/yaml_read.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/user_text.h"
#include "proto/codec/internal.h"
#include "proto/codec/manifest.h"
#include "proto/codec/utf8.h"
#include "proto/fault.h"

#include <string.h>
#include <yaml.h>

struct yaml_reader {
    yaml_parser_t parser;
    const char *text; /* borrowed */
    size_t len;
    char *copy;          /* NULL, or what text points to */
    json_t *lines;       /* borrowed; NULL: not wanted */
    struct faults where; /* only its path is used */
    size_t values;
    size_t containers;
    bool has_many_directives;
    bool unbounded;
    json_t *anchors; /* name -> value; NULL if they are not accepted */
    size_t alias_bytes;
    size_t alias_bytes_max;
    struct value_lines *recorded;  /* borrowed; NULL: not wanted */
    struct yaml_document document; /* being read */
};

static int read_node(struct yaml_reader *reader, yaml_event_t *event, unsigned depth,
                     json_t **ret_value, struct err_info *err);

/* Concatenated files have a byte order mark each, which libyaml would count as indentation. */
static void set_text(struct yaml_reader *reader, const char *text, size_t len)
{
    if (len == 0 || memmem(text, len, "\n\xef\xbb\xbf", 4) == NULL) {
        reader->text = text;
        reader->len = len;
        return;
    }
    reader->text = reader->copy = mem_new(len);
    while (len > 0) {
        reader->copy[reader->len++] = *text;
        len--;
        if (*text++ == '\n') {
            user_text_skip_bom(&text, &len);
        }
    }
}

/* libyaml reads all directives before it reports a document, and needs quadratic time for them. */
static bool has_many_directives(const struct yaml_reader *reader)
{
    enum { DIRECTIVES_MAX = 1000 };
    size_t count = 0;
    for (size_t i = 1; i + strlen("%TAG") <= reader->len; i++) {
        const char *at = reader->text + i;
        count += at[0] == '%' && memcmp(at, "%TAG", strlen("%TAG")) == 0 &&
                 (at[-1] < ' ' || at[-1] > '~'); /* after any kind of line break */
    }
    return count > DIRECTIVES_MAX;
}

struct yaml_reader *yaml_reader_new(const char *text, size_t len, json_t *lines)
{
    struct yaml_reader *reader = mem_new(sizeof *reader);
    int ok = yaml_parser_initialize(&reader->parser);
    ASSERT(ok == 1); /* fails only without memory */
    yaml_parser_set_encoding(&reader->parser, YAML_UTF8_ENCODING);
    set_text(reader, text, len);
    yaml_parser_set_input_string(&reader->parser, (const unsigned char *)reader->text, reader->len);
    reader->has_many_directives = has_many_directives(reader);
    reader->lines = lines;
    return reader;
}

void yaml_reader_unbound(struct yaml_reader *reader)
{
    reader->unbounded = true;
}

void yaml_reader_allow_aliases(struct yaml_reader *reader, size_t bytes_max)
{
    reader->alias_bytes_max = bytes_max;
    reader->anchors = json_object();
}

void yaml_reader_record(struct yaml_reader *reader, struct value_lines *values)
{
    reader->recorded = values;
}

void yaml_reader_free(struct yaml_reader *reader)
{
    if (reader != NULL) {
        yaml_parser_t *parser = &reader->parser; /* what it read ahead may be part of a key */
        mem_wipe(parser->raw_buffer.start,
                 (size_t)(parser->raw_buffer.end - parser->raw_buffer.start));
        mem_wipe(parser->buffer.start, (size_t)(parser->buffer.end - parser->buffer.start));
        yaml_parser_delete(parser);
        if (reader->copy != NULL) {
            mem_wipe(reader->copy, reader->len);
            mem_free(reader->copy);
        }
        mem_free(reader->document.item_lines);
        json_decref(reader->anchors);
        mem_free(reader);
    }
}

/* Lines and columns count from 1. */
static int error_at(int rc, yaml_mark_t mark, struct err_info *err, const char *text)
{
    return err_set(err, rc, "line %zu, column %zu: %s", mark.line + 1, mark.column + 1, text);
}

static int next_event(struct yaml_reader *reader, yaml_event_t *event, struct err_info *err)
{
    if (reader->has_many_directives) {
        return err_set(err, RC_INVALID, "%%TAG is not accepted");
    }
    if (yaml_parser_parse(&reader->parser, event) == 1) {
        return RC_OK;
    }
    const yaml_parser_t *parser = &reader->parser;
    if (parser->error == YAML_MEMORY_ERROR) {
        return err_set(err, RC_NO_MEMORY, "no memory for this YAML");
    }
    struct yaml_error error = yaml_error_describe(parser, reader->text, reader->len);
    return error_at(RC_INVALID, error.mark, err, error.cause);
}

/* JSON's grammar of numbers. */
static bool is_number(const char *text)
{
    const char *at = text + (*text == '-');
    size_t digits = strspn(at, "0123456789");
    if (digits == 0 || (digits > 1 && *at == '0')) {
        return false;
    }
    at += digits;
    if (*at == '.') {
        digits = strspn(at + 1, "0123456789");
        if (digits == 0) {
            return false;
        }
        at += 1 + digits;
    }
    if (*at == 'e' || *at == 'E') {
        at++;
        at += *at == '+' || *at == '-';
        digits = strspn(at, "0123456789");
        if (digits == 0) {
            return false;
        }
        at += digits;
    }
    return *at == '\0';
}

static json_t *plain_to_json(const char *text)
{
    if (*text == '\0' || strcmp(text, "~") == 0 || strcmp(text, "null") == 0) {
        return json_null();
    }
    if (strcmp(text, "true") == 0 || strcmp(text, "false") == 0) {
        return json_boolean(*text == 't');
    }
    if (is_number(text)) {
        json_t *number = json_loads(text, JSON_DECODE_ANY, NULL);
        /* What 63 bits do not hold stays text: 64-bit fields read it. */
        return number != NULL ? number : json_string(text);
    }
    return json_string(text);
}

static int check_scalar(const yaml_event_t *event, struct err_info *err)
{
    const char *text = (const char *)event->data.scalar.value;
    if (strlen(text) != event->data.scalar.length) {
        return error_at(RC_INVALID, event->start_mark, err, "a NUL byte is not accepted");
    }
    /* "\xff" escapes give characters, so only broken input could fail here. */
    if (!utf8_is_valid(text, event->data.scalar.length)) {
        return error_at(RC_INVALID, event->start_mark, err, "not UTF-8");
    }
    return RC_OK;
}

static const char *anchor_of(const yaml_event_t *event)
{
    if (event->type == YAML_SCALAR_EVENT) {
        return (const char *)event->data.scalar.anchor;
    }
    if (event->type == YAML_SEQUENCE_START_EVENT) {
        return (const char *)event->data.sequence_start.anchor;
    }
    return event->type == YAML_MAPPING_START_EVENT ? (const char *)event->data.mapping_start.anchor
                                                   : NULL;
}

static int check_event(struct yaml_reader *reader, const yaml_event_t *event, unsigned depth,
                       struct err_info *err)
{
    const yaml_char_t *tag = NULL;
    if (event->type == YAML_ALIAS_EVENT) {
        return error_at(RC_INVALID, event->start_mark, err, "aliases are not accepted");
    }
    if (event->type == YAML_SCALAR_EVENT) {
        tag = event->data.scalar.tag;
    } else if (event->type == YAML_SEQUENCE_START_EVENT) {
        tag = event->data.sequence_start.tag;
        reader->containers++;
    } else if (event->type == YAML_MAPPING_START_EVENT) {
        tag = event->data.mapping_start.tag;
        reader->containers++;
    }
    reader->values++;
    if (anchor_of(event) != NULL && reader->anchors == NULL) {
        return error_at(RC_INVALID, event->start_mark, err, "anchors are not accepted");
    }
    if (tag != NULL) {
        return error_at(RC_INVALID, event->start_mark, err, "tags are not accepted");
    }
    if (depth > MANIFEST_DEPTH_MAX && event->type != YAML_SCALAR_EVENT) {
        return error_at(RC_INVALID, event->start_mark, err, "nested too deeply");
    }
    if (!reader->unbounded &&
        (reader->values > MANIFEST_VALUES_MAX || reader->containers > MANIFEST_CONTAINERS_MAX)) {
        return error_at(RC_TOO_BIG, event->start_mark, err, "too many values");
    }
    return event->type == YAML_SCALAR_EVENT ? check_scalar(event, err) : RC_OK;
}

static void record_item(struct yaml_reader *reader, size_t line)
{
    struct yaml_document *document = &reader->document;
    if ((document->item_count & (document->item_count - 1)) == 0) {
        size_t room = document->item_count != 0 ? 2 * document->item_count : 16;
        document->item_lines = mem_grow(document->item_lines, room, sizeof *document->item_lines);
    }
    document->item_lines[document->item_count++] = line;
}

static int read_recorded(struct yaml_reader *reader, yaml_event_t *event, size_t line,
                         unsigned depth, json_t **ret_value, struct err_info *err)
{
    size_t number = value_lines_open(reader->recorded, line);
    int rc = read_node(reader, event, depth, ret_value, err);
    value_lines_close(reader->recorded, number);
    return rc;
}

static int read_sequence(struct yaml_reader *reader, unsigned depth, json_t **ret_value,
                         struct err_info *err)
{
    bool record = depth == 1 || (depth == 2 && strcmp(reader->where.path, "items") == 0);
    json_t *array = json_array();
    for (size_t i = 0;; i++) {
        yaml_event_t event;
        int rc = next_event(reader, &event, err);
        if (rc == RC_OK && event.type == YAML_SEQUENCE_END_EVENT) {
            yaml_event_delete(&event);
            *ret_value = array;
            return RC_OK;
        }
        if (rc == RC_OK && record) {
            record_item(reader, event.start_mark.line + 1);
        }
        size_t mark = faults_enter_idx(&reader->where, i);
        json_t *item = NULL;
        rc = rc == RC_OK
                 ? read_recorded(reader, &event, event.start_mark.line + 1, depth, &item, err)
                 : rc;
        faults_leave(&reader->where, mark);
        if (rc != RC_OK) {
            json_decref(array);
            return rc;
        }
        (void)json_array_append_new(array, item);
    }
}

static bool is_merge_key(const yaml_event_t *event)
{
    return event->type == YAML_SCALAR_EVENT &&
           event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
           strcmp((const char *)event->data.scalar.value, "<<") == 0;
}

/* Takes the key event. ret_key is mem_free. */
static int read_key(struct yaml_reader *reader, yaml_event_t *event, unsigned depth,
                    const json_t *object, char **ret_key, struct err_info *err)
{
    int rc = check_event(reader, event, depth + 1, err);
    if (rc != RC_OK) {
        goto out;
    }
    if (event->type != YAML_SCALAR_EVENT) {
        rc = error_at(RC_INVALID, event->start_mark, err, "a key must be a string");
        goto out;
    }
    const char *key = (const char *)event->data.scalar.value;
    if (strncmp(key, "\xc2\xa0", 2) == 0 && event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE) {
        rc = error_at(RC_INVALID, event->start_mark, err,
                      "a no-break space (U+00A0) is used for indentation; YAML requires spaces");
        goto out;
    }
    if (is_merge_key(event)) {
        rc = error_at(RC_INVALID, event->start_mark, err, "merge keys are not accepted");
        goto out;
    }
    if (json_object_get(object, key) != NULL) {
        char text[160];
        (void)snprintf(text, sizeof text, "the key \"%.100s\" appears twice", key);
        utf8_clean(text);
        rc = error_at(RC_INVALID, event->start_mark, err, text);
        goto out;
    }
    *ret_key = mem_strdup(key);
out:
    yaml_event_delete(event);
    return rc;
}

/* Reads the value of a merge key, whose event it takes. Its lines are not recorded, because the
 * merged members follow the mapping's own. */
static int read_merged(struct yaml_reader *reader, yaml_event_t *key, unsigned depth,
                       json_t **sources, struct err_info *err)
{
    yaml_mark_t mark = key->start_mark;
    yaml_event_delete(key);
    if (*sources != NULL) {
        return error_at(RC_INVALID, mark, err, "the key \"<<\" appears twice; give it a list");
    }
    yaml_event_t event;
    struct value_lines *recorded = reader->recorded;
    reader->recorded = NULL;
    int rc = next_event(reader, &event, err);
    rc = rc == RC_OK ? read_node(reader, &event, depth, sources, err) : rc;
    reader->recorded = recorded;
    bool valid = json_is_object(*sources) || json_is_array(*sources);
    for (size_t i = 0; i < json_array_size(*sources); i++) {
        valid &= json_is_object(json_array_get(*sources, i));
    }
    return rc != RC_OK || valid ? rc
                                : error_at(RC_INVALID, mark, err,
                                           "a merge key needs a mapping or a list of mappings");
}

/* Takes the key event. */
static int read_member(struct yaml_reader *reader, yaml_event_t *event, unsigned depth,
                       json_t *object, struct err_info *err)
{
    char *key = NULL;
    json_t *value = NULL;
    size_t line = event->start_mark.line + 1;
    int rc = read_key(reader, event, depth, object, &key, err);
    rc = rc == RC_OK ? next_event(reader, event, err) : rc;
    if (rc == RC_OK) {
        size_t mark = faults_enter_key(&reader->where, key);
        if (reader->lines != NULL) {
            (void)json_object_set_new(reader->lines, reader->where.path,
                                      json_integer((json_int_t)line));
        }
        rc = read_recorded(reader, event, line, depth, &value, err);
        faults_leave(&reader->where, mark);
    }
    if (rc == RC_OK) {
        (void)json_object_set_new(object, key, value);
    }
    mem_free(key);
    return rc;
}

static int read_mapping(struct yaml_reader *reader, unsigned depth, json_t **ret_value,
                        struct err_info *err)
{
    json_t *object = json_object();
    json_t *sources = NULL;
    yaml_event_t event;
    int rc = next_event(reader, &event, err);
    while (rc == RC_OK && event.type != YAML_MAPPING_END_EVENT) {
        rc = reader->anchors != NULL && is_merge_key(&event)
                 ? read_merged(reader, &event, depth, &sources, err)
                 : read_member(reader, &event, depth, object, err);
        rc = rc == RC_OK ? next_event(reader, &event, err) : rc;
    }
    if (rc == RC_OK) {
        yaml_event_delete(&event);
        /* The mapping's own keys win, then those of earlier sources. */
        if (json_is_object(sources)) {
            (void)json_object_update_missing(object, sources);
        }
        for (size_t i = 0; i < json_array_size(sources); i++) {
            (void)json_object_update_missing(object, json_array_get(sources, i));
        }
        *ret_value = json_incref(object);
    }
    json_decref(object);
    json_decref(sources);
    return rc;
}

/* Takes the event that begins the value. depth counts the containers around it. */
static int read_value(struct yaml_reader *reader, yaml_event_t *event, unsigned depth,
                      json_t **ret_value, struct err_info *err)
{
    int rc = check_event(reader, event, depth + 1, err);
    yaml_event_type_t type = event->type;
    if (rc == RC_OK && type == YAML_SCALAR_EVENT) {
        const char *text = (const char *)event->data.scalar.value;
        bool plain = event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE;
        *ret_value = plain ? plain_to_json(text) : json_string(text);
        mem_wipe(event->data.scalar.value, event->data.scalar.length); /* maybe a key */
    }
    yaml_event_delete(event);
    if (rc != RC_OK) {
        return rc;
    }
    if (type == YAML_SEQUENCE_START_EVENT) {
        return read_sequence(reader, depth + 1, ret_value, err);
    }
    if (type == YAML_MAPPING_START_EVENT) {
        return read_mapping(reader, depth + 1, ret_value, err);
    }
    ASSERT(type == YAML_SCALAR_EVENT);
    return RC_OK;
}

/* Counts a value as if it were written out. Returns false as soon as a limit is exceeded. */
static bool count_expansion(struct yaml_reader *reader, json_t *value, unsigned depth)
{
    bool is_container = json_is_object(value) || json_is_array(value);
    reader->values++;
    reader->containers += is_container;
    reader->alias_bytes += MANIFEST_ALIAS_VALUE_BYTES + json_string_length(value);
    bool fits = (reader->unbounded || (reader->values <= MANIFEST_VALUES_MAX &&
                                       reader->containers <= MANIFEST_CONTAINERS_MAX)) &&
                reader->alias_bytes <= reader->alias_bytes_max &&
                depth + is_container <= MANIFEST_DEPTH_MAX;
    for (void *at = json_object_iter(value); fits && at != NULL;
         at = json_object_iter_next(value, at)) {
        reader->alias_bytes += strlen(json_object_iter_key(at));
        fits = count_expansion(reader, json_object_iter_value(at), depth + 1);
    }
    for (size_t i = 0; fits && i < json_array_size(value); i++) {
        fits = count_expansion(reader, json_array_get(value, i), depth + 1);
    }
    return fits;
}

static int read_node(struct yaml_reader *reader, yaml_event_t *event, unsigned depth,
                     json_t **ret_value, struct err_info *err)
{
    if (event->type == YAML_ALIAS_EVENT && reader->anchors != NULL) {
        json_t *value = json_object_get(reader->anchors, (const char *)event->data.alias.anchor);
        yaml_mark_t mark = event->start_mark;
        yaml_event_delete(event);
        if (value == NULL) {
            return error_at(RC_INVALID, mark, err, "the alias has no complete anchor before it");
        }
        if (!count_expansion(reader, value, depth)) {
            char text[128];
            (void)snprintf(
                text, sizeof text,
                "aliases expand beyond the limit of %zu bytes or %d levels for this text",
                reader->alias_bytes_max, MANIFEST_DEPTH_MAX);
            return error_at(RC_INVALID, mark, err, text);
        }
        *ret_value = json_incref(value);
        return RC_OK;
    }
    char *anchor = anchor_of(event) != NULL ? mem_strdup(anchor_of(event)) : NULL;
    int rc = read_value(reader, event, depth, ret_value, err);
    if (rc == RC_OK && anchor != NULL) {
        (void)json_object_set(reader->anchors, anchor, *ret_value);
    }
    mem_free(anchor);
    return rc;
}

static int check_document_start(const yaml_event_t *event, struct err_info *err)
{
    const yaml_version_directive_t *version = event->data.document_start.version_directive;
    if (version != NULL && (version->major != 1 || version->minor > 2)) {
        return error_at(RC_INVALID, event->start_mark, err, "YAML 1.1 and 1.2 are accepted");
    }
    if (event->data.document_start.tag_directives.start !=
        event->data.document_start.tag_directives.end) {
        return error_at(RC_INVALID, event->start_mark, err, "%TAG is not accepted");
    }
    return RC_OK;
}

/* The value and the end of the document whose start was read. */
static int read_document(struct yaml_reader *reader, struct err_info *err)
{
    yaml_event_t event;
    int rc = next_event(reader, &event, err);
    if (rc != RC_OK) {
        return rc;
    }
    reader->document.line = event.start_mark.line + 1;
    rc = read_recorded(reader, &event, reader->document.line, 0, &reader->document.value, err);
    if (rc != RC_OK) {
        return rc;
    }
    rc = next_event(reader, &event, err);
    if (rc != RC_OK) {
        json_decref(reader->document.value);
        return rc;
    }
    yaml_event_delete(&event); /* after one value libyaml has nothing but the end */
    return RC_OK;
}

int yaml_reader_next(struct yaml_reader *reader, struct yaml_document *ret_document,
                     struct err_info *err)
{
    for (;;) {
        yaml_event_t event;
        int rc = next_event(reader, &event, err);
        if (rc != RC_OK) {
            return rc;
        }
        yaml_event_type_t type = event.type;
        if (type == YAML_DOCUMENT_START_EVENT) {
            rc = check_document_start(&event, err);
        }
        yaml_event_delete(&event);
        if (type == YAML_STREAM_END_EVENT || type == YAML_NO_EVENT) {
            return RC_NOT_FOUND;
        }
        if (type == YAML_DOCUMENT_START_EVENT) {
            rc = rc == RC_OK ? read_document(reader, err) : rc;
            if (rc == RC_OK) {
                *ret_document = reader->document;
                memset(&reader->document, 0, sizeof reader->document);
            }
            return rc;
        }
    }
}
