/*
 * Manifests: YAML (several documents, lists) or JSON text to objects in JSON form, and back.
 *
 * YAML is read as the JSON subset of YAML 1.2: plain true, false, null, integers and floats are
 * typed, everything else and everything quoted is a string; "yes", "on", "0777" and "1:30" are
 * strings. Tags and directives other than %YAML are refused. Only manifests may have anchors,
 * aliases and merge keys, and their expansion is limited. Keys are unique. All sizes are capped
 * before anything is built. Thread: pure.
 */
#ifndef SKEIN_PROTO_CODEC_MANIFEST_H
#define SKEIN_PROTO_CODEC_MANIFEST_H

#include "node/base/buf.h"
#include "node/base/defs.h"
#include "node/base/errors.h"

#include <jansson.h>

enum {
    MANIFEST_BYTES_MAX = 32 << 20, /* of text */
    MANIFEST_DEPTH_MAX = 32,
    MANIFEST_OBJECTS_MAX = 20000,
    /* Of all documents together; they bound memory, since "[]" becomes some 100 bytes. */
    MANIFEST_VALUES_MAX = 1500000,
    MANIFEST_CONTAINERS_MAX = 250000, /* objects and lists among them */
    /* What all aliases of a text may add: keys, strings and a fixed amount for each value. */
    MANIFEST_ALIAS_FACTOR = 100, /* times the size of the text */
    MANIFEST_ALIAS_BYTES_MAX = 8 << 20,
    MANIFEST_ALIAS_VALUE_BYTES = 8,
};

/*
 * Parse text into a JSON array of documents: top-level lists and {"items": [...]} (the API's list
 * form, with or without kind: List) are flattened, empty documents dropped. An alias shares the
 * value of its anchor, so copy a document before you change it.
 *
 * ret_lines   for each document the line it starts at (1 for the first); mem_free. 0: not known
 * RC_INVALID  err says what and where ("line 7, column 3: ..."); RC_TOO_BIG above a cap
 *
 * Text whose first byte that is not blank is '{' or '[' is tried as JSON first (one value), then as
 * YAML; where it is neither, the error is that of JSON, unless the first key is unquoted.
 */
MUST_CHECK int manifest_parse(const char *text, size_t len, json_t **ret_documents,
                              size_t **ret_lines, struct err_info *err);

/* As manifest_parse, without the caps on bytes, objects and values: for a user's own files. */
MUST_CHECK int manifest_parse_unbounded(const char *text, size_t len, json_t **ret_documents,
                                        size_t **ret_lines, struct err_info *err);

/* Returns false if the text certainly has no anchor. */
bool manifest_may_have_anchors(const char *text, size_t len);

/* One JSON text, strictly: duplicate keys, trailing bytes and depth above MANIFEST_DEPTH_MAX are
 * refused. RC_INVALID, RC_TOO_BIG. */
MUST_CHECK int json_parse(const char *text, size_t len, json_t **ret_value, struct err_info *err);

/*
 * One YAML document: for settings files and the like. json_null() when it is empty.
 *
 * ret_lines   NULL, or an object that gives the line of every key by its path:
 *             {"node": 1, "node.name": 2, "listen.http[0].port": 7}
 */
MUST_CHECK int yaml_parse_one(const char *text, size_t len, json_t **ret_value, json_t **ret_lines,
                              struct err_info *err);

/* Append value as a block-style YAML document without "---". What it writes, manifest_parse reads
 * back as the same value. */
void yaml_emit(const json_t *value, struct buf *out);
/* The same, but an inner mapping or list that fits into `columns` is written on one line. */
void yaml_emit_compact(const json_t *value, size_t columns, struct buf *out);

/* ---- lines ---- */

/*
 * Finds the line of a field in a manifest. It parses the text again, so that only a manifest with
 * errors pays for it. Thread: the owner's.
 */

struct manifest_lines;

/* Returns NULL if the text does not parse. The other functions accept NULL. */
struct manifest_lines *manifest_lines_new(const char *text, size_t len);
void manifest_lines_free(struct manifest_lines *lines);

/* `document` is an index into the result of manifest_parse. A missing field has the line of the
 * nearest enclosing one. Returns 0 if there is no such document. */
size_t manifest_lines_find(const struct manifest_lines *lines, size_t document, const char *path);

#endif
