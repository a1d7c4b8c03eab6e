/*
 * Manifests: documents of YAML or JSON to one flat list of objects.
 */
#include "proto/codec/manifest.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/user_text.h"
#include "proto/codec/internal.h"
#include "proto/codec/scalar.h"
#include "proto/codec/utf8.h"
#include "proto/codec/yaml_read.h"

#include <ctype.h>
#include <string.h>

/* What a JSON text would become, found without building it. Malformed text is the parser's to
 * refuse; here it is only counted. */
static int json_weigh(const char *text, size_t len, struct err_info *err)
{
    size_t values = 1;
    size_t containers = 0;
    size_t depth = 0;
    bool quoted = false;
    for (size_t i = 0; i < len; i++) {
        char c = text[i];
        if (quoted) {
            i += c == '\\';
            quoted = c != '"';
        } else if (c == '"') {
            quoted = true;
        } else if (c == '[' || c == '{') {
            containers++;
            values++;
            depth++;
        } else if (c == ']' || c == '}') {
            depth -= depth != 0;
        } else if (c == ',') {
            values++;
        }
        if (depth > MANIFEST_DEPTH_MAX) {
            return err_set(err, RC_INVALID, "byte %zu: nested too deeply", i);
        }
    }
    if (values > MANIFEST_VALUES_MAX || containers > MANIFEST_CONTAINERS_MAX) {
        return err_set(err, RC_TOO_BIG, "too many values");
    }
    return RC_OK;
}

static int begin_text(const char **text, size_t *len, struct err_info *err)
{
    if (*len > MANIFEST_BYTES_MAX) {
        return err_set(err, RC_TOO_BIG, "%zu bytes; at most %d are accepted", *len,
                       MANIFEST_BYTES_MAX);
    }
    return user_text_begin(text, len, err);
}

static int json_load(const char *text, size_t len, bool unbounded, json_t **ret_value,
                     struct err_info *err)
{
    int rc = begin_text(&text, &len, err);
    rc = rc == RC_OK ? json_weigh(text, len, err) : rc;
    if (rc != RC_OK && !(unbounded && rc == RC_TOO_BIG)) {
        return rc;
    }
    json_error_t error;
    json_t *value = json_loadb(text, len, JSON_REJECT_DUPLICATES | JSON_DECODE_ANY, &error);
    if (value == NULL) {
        utf8_clean(error.text); /* it quotes the input, cut anywhere */
        return err_set(err, RC_INVALID, "line %d, column %d: %s", error.line, error.column,
                       error.text);
    }
    *ret_value = value;
    return RC_OK;
}

int json_parse(const char *text, size_t len, json_t **ret_value, struct err_info *err)
{
    return json_load(text, len, false, ret_value, err);
}

int yaml_parse_one(const char *text, size_t len, json_t **ret_value, json_t **ret_lines,
                   struct err_info *err)
{
    int rc = begin_text(&text, &len, err);
    if (rc != RC_OK) {
        return rc;
    }
    json_t *lines = ret_lines != NULL ? json_object() : NULL;
    struct yaml_document first = {.value = NULL};
    struct yaml_document second = {.value = NULL};
    struct yaml_reader *reader = yaml_reader_new(text, len, lines);
    rc = yaml_reader_next(reader, &first, err);
    if (rc == RC_NOT_FOUND) {
        first.value = json_null();
        rc = RC_OK;
    } else if (rc == RC_OK) {
        rc = yaml_reader_next(reader, &second, err);
        if (rc == RC_OK) {
            rc = err_set(err, RC_INVALID, "line %zu: one document is expected", second.line);
        } else if (rc == RC_NOT_FOUND) {
            rc = RC_OK;
        }
    }
    yaml_reader_free(reader);
    mem_free(first.item_lines);
    mem_free(second.item_lines);
    json_decref(second.value);
    if (rc != RC_OK) {
        json_decref(first.value);
        json_decref(lines);
        return rc;
    }
    *ret_value = first.value;
    if (ret_lines != NULL) {
        *ret_lines = lines;
    }
    return RC_OK;
}

/* The documents found so far. */
struct listing {
    json_t *documents;
    size_t *lines;
    size_t count;
    size_t room;
    bool unbounded;
    struct value_lines *values; /* if not NULL, `lines` holds the numbers of values in it */
};

struct manifest_lines {
    struct listing listing;
    struct value_lines values;
};

static int listing_add(struct listing *listing, json_t *value, size_t line, struct err_info *err)
{
    if (json_is_null(value)) {
        return RC_OK;
    }
    if (listing->count == MANIFEST_OBJECTS_MAX && !listing->unbounded) {
        return err_set(err, RC_TOO_BIG, "more than %d objects", MANIFEST_OBJECTS_MAX);
    }
    if (listing->count == listing->room) {
        listing->room = listing->room != 0 ? 2 * listing->room : 16;
        listing->lines = mem_grow(listing->lines, listing->room, sizeof *listing->lines);
    }
    listing->lines[listing->count++] = line;
    (void)json_array_append(listing->documents, value);
    return RC_OK;
}

/* The list in a document that is one, or has one in the form of the API; else NULL. */
static json_t *list_of(json_t *document)
{
    if (json_is_array(document)) {
        return document;
    }
    const json_t *kind = json_object_get(document, "kind");
    json_t *items = json_object_get(document, "items");
    bool is_list =
        kind == NULL || (json_is_string(kind) && keyword_matches(json_string_value(kind), "List"));
    return is_list && json_is_array(items) && json_object_get(document, "spec") == NULL ? items
                                                                                        : NULL;
}

/* `number` is that of the document in listing->values. */
static int listing_add_numbers(struct listing *listing, json_t *document, size_t number,
                               struct err_info *err)
{
    json_t *list = list_of(document);
    if (list == NULL) {
        return listing_add(listing, document, number, err);
    }
    size_t outer =
        value_lines_find(listing->values, number, document, list != document ? "items" : "");
    bool is_recorded =
        (list == document || outer != number) && listing->values->items[outer].end > outer + 1;
    number = outer + is_recorded;
    int rc = RC_OK;
    for (size_t i = 0; rc == RC_OK && i < json_array_size(list); i++) {
        rc = listing_add(listing, json_array_get(list, i), number, err);
        number =
            is_recorded ? listing->values->items[number].end : outer; /* an alias has no items */
    }
    return rc;
}

static int listing_add_document(struct listing *listing, const struct yaml_document *document,
                                size_t number, struct err_info *err)
{
    if (listing->values != NULL) {
        return listing_add_numbers(listing, document->value, number, err);
    }
    json_t *list = list_of(document->value);
    if (list == NULL) {
        return listing_add(listing, document->value, document->line, err);
    }
    for (size_t i = 0; i < json_array_size(list); i++) {
        size_t line = i < document->item_count ? document->item_lines[i] : 0;
        int rc = listing_add(listing, json_array_get(list, i), line, err);
        if (rc != RC_OK) {
            return rc;
        }
    }
    return RC_OK;
}

/* Text that starts with a bracket, unless its first key is unquoted as in YAML's flow style. */
static bool looks_like_json(const char *text, size_t len)
{
    char bracket = '\0';
    for (; len > 0 && *text != '\0' && strchr(" \t\r\n[{", *text) != NULL; text++, len--) {
        if (*text == '[' || *text == '{') {
            bracket = *text;
        }
    }
    return bracket == '[' || (bracket == '{' && (len == 0 || !isalpha((unsigned char)*text)));
}

static int parse_json(const char *text, size_t len, struct listing *listing, struct err_info *err)
{
    struct yaml_document document = {.value = NULL};
    int rc = json_load(text, len, listing->unbounded, &document.value, err);
    if (rc == RC_OK && listing->values != NULL) {
        value_lines_scan_json(listing->values, text, len);
    }
    rc = rc == RC_OK ? listing_add_document(listing, &document, 0, err) : rc;
    json_decref(document.value);
    return rc;
}

static int parse_yaml(const char *text, size_t len, struct listing *listing, struct err_info *err)
{
    struct yaml_reader *reader = yaml_reader_new(text, len, NULL);
    if (listing->unbounded) {
        yaml_reader_unbound(reader);
    }
    yaml_reader_allow_aliases(reader,
                              MIN(MANIFEST_ALIAS_FACTOR * len, (size_t)MANIFEST_ALIAS_BYTES_MAX));
    yaml_reader_record(reader, listing->values);
    int rc = RC_OK;
    while (rc == RC_OK) {
        struct yaml_document document = {.value = NULL};
        size_t number = listing->values != NULL ? listing->values->count : 0;
        rc = yaml_reader_next(reader, &document, err);
        rc = rc == RC_OK ? listing_add_document(listing, &document, number, err) : rc;
        mem_free(document.item_lines);
        json_decref(document.value);
    }
    yaml_reader_free(reader);
    return rc == RC_NOT_FOUND ? RC_OK : rc;
}

static int parse_text(const char *text, size_t len, struct listing *listing, struct err_info *err)
{
    int rc = listing->unbounded ? user_text_begin(&text, &len, err) : begin_text(&text, &len, err);
    if (rc != RC_OK) {
        return rc;
    }
    rc = looks_like_json(text, len) ? parse_json(text, len, listing, err) : RC_INVALID;
    if (rc == RC_INVALID) {
        /* A YAML mapping in braces looks like JSON and is none; so are several documents of JSON.
         * Of text that is neither, what JSON says of it is kept: braces are mostly meant as JSON.
         */
        struct err_info yaml_err = {""};
        rc = parse_yaml(text, len, listing, looks_like_json(text, len) ? &yaml_err : err);
        if (rc == RC_TOO_BIG && yaml_err.text[0] != '\0') {
            (void)err_set(err, rc, "%s", yaml_err.text); /* returns rc, which is set */
        }
    }
    return rc;
}

static int parse_manifest(const char *text, size_t len, bool unbounded, json_t **ret_documents,
                          size_t **ret_lines, struct err_info *err)
{
    struct listing listing = {.documents = json_array(), .unbounded = unbounded};
    int rc = parse_text(text, len, &listing, err);
    if (rc != RC_OK) {
        json_decref(listing.documents);
        mem_free(listing.lines);
        return rc;
    }
    *ret_documents = listing.documents;
    if (ret_lines != NULL) {
        *ret_lines = listing.lines;
    } else {
        mem_free(listing.lines);
    }
    return RC_OK;
}

int manifest_parse(const char *text, size_t len, json_t **ret_documents, size_t **ret_lines,
                   struct err_info *err)
{
    return parse_manifest(text, len, false, ret_documents, ret_lines, err);
}

int manifest_parse_unbounded(const char *text, size_t len, json_t **ret_documents,
                             size_t **ret_lines, struct err_info *err)
{
    return parse_manifest(text, len, true, ret_documents, ret_lines, err);
}

bool manifest_may_have_anchors(const char *text, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        if (text[i] == '&' && (i == 0 || !isalnum((unsigned char)text[i - 1]))) {
            return true;
        }
    }
    return false;
}

struct manifest_lines *manifest_lines_new(const char *text, size_t len)
{
    struct err_info err = {""};
    struct manifest_lines *lines = mem_new(sizeof(*lines));
    lines->listing =
        (struct listing){.documents = json_array(), .unbounded = true, .values = &lines->values};
    if (parse_text(text, len, &lines->listing, &err) != RC_OK) {
        manifest_lines_free(lines);
        return NULL;
    }
    return lines;
}

void manifest_lines_free(struct manifest_lines *lines)
{
    if (lines != NULL) {
        json_decref(lines->listing.documents);
        mem_free(lines->listing.lines);
        mem_free(lines->values.items);
        mem_free(lines);
    }
}

size_t manifest_lines_find(const struct manifest_lines *lines, size_t document, const char *path)
{
    if (lines == NULL || document >= lines->listing.count) {
        return 0;
    }
    size_t number = value_lines_find(&lines->values, lines->listing.lines[document],
                                     json_array_get(lines->listing.documents, document), path);
    return lines->values.items[number].line;
}
