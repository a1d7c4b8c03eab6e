/*
 * YAML events to JSON values. Internal to this unit: manifest.h is the interface.
 */
#ifndef SKEIN_PROTO_CODEC_YAML_READ_H
#define SKEIN_PROTO_CODEC_YAML_READ_H

#include "node/base/defs.h"
#include "node/base/errors.h"

#include <jansson.h>
#include <yaml.h>

/* The line that each document starts at. */
struct yaml_document {
    json_t *value; /* a reference; json_null() when the document is empty */
    size_t line;
    /* Where the document is a list, or has one under "items": the line of each element. */
    size_t *item_lines; /* mem_free */
    size_t item_count;
};

struct yaml_reader;

/* text is borrowed until yaml_reader_free. lines: NULL, or an object to fill with key lines. */
struct yaml_reader *yaml_reader_new(const char *text, size_t len, json_t *lines);
void yaml_reader_free(struct yaml_reader *reader);

/* Accept any number of values. The depth stays limited. */
void yaml_reader_unbound(struct yaml_reader *reader);

/* Accept anchors, aliases and merge keys. An alias counts against the limits as its expansion does,
 * and shares the value of its anchor. All aliases together may add bytes_max. */
void yaml_reader_allow_aliases(struct yaml_reader *reader, size_t bytes_max);

/* Records the line of every value. An alias is one value without children. */
struct value_lines;
void yaml_reader_record(struct yaml_reader *reader, struct value_lines *values);

/* RC_NOT_FOUND: no more documents. RC_INVALID, RC_TOO_BIG: err says where; stop then. */
MUST_CHECK int yaml_reader_next(struct yaml_reader *reader, struct yaml_document *ret_document,
                                struct err_info *err);

/* ---- yaml_error.c ---- */

/*
 * Syntax errors of libyaml, reworded to name the usual causes. Pure, any thread.
 */

struct yaml_error {
    yaml_mark_t mark;  /* line and column count from 0 */
    const char *cause; /* static text */
};

/* Describes why the parser failed on the given input. */
struct yaml_error yaml_error_describe(const yaml_parser_t *parser, const char *text, size_t len);

#endif
