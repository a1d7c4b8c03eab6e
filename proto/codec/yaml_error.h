/*
 * Syntax errors of libyaml, reworded to name the usual causes. Pure, any thread.
 */
#ifndef SKEIN_PROTO_CODEC_YAML_ERROR_H
#define SKEIN_PROTO_CODEC_YAML_ERROR_H

#include "node/base/defs.h"

#include <yaml.h>

struct yaml_error {
    yaml_mark_t mark;  /* line and column count from 0 */
    const char *cause; /* static text */
};

/* Describes why the parser failed on the given input. */
struct yaml_error yaml_error_describe(const yaml_parser_t *parser, const char *text, size_t len);

#endif
