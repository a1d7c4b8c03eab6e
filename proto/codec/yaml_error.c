/*
 * Finds the cause of a YAML syntax error in the line that libyaml reports.
 */
#include "proto/codec/yaml_read.h"

#include <string.h>

/* Walks the text up to a byte offset or a position, whichever comes first. */
static yaml_mark_t locate(const char *text, size_t end, const yaml_mark_t *position)
{
    yaml_mark_t at = {0};
    for (; at.index < end; at.index++) {
        unsigned char byte = (unsigned char)text[at.index];
        if ((byte & 0xc0U) == 0x80) {
            continue; /* columns count characters */
        }
        if (position != NULL && at.line == position->line && at.column == position->column) {
            break;
        }
        at.line += byte == '\n' ? 1 : 0;
        at.column = byte == '\n' ? 0 : at.column + 1;
    }
    return at;
}

static const char *likely_cause(const yaml_parser_t *parser, const char *text, size_t len)
{
    if (parser->context != NULL && strstr(parser->context, "an alias") != NULL) {
        return "a value that starts with * must be in quotes, as in \"*.example.com\"";
    }
    size_t at = locate(text, len, &parser->problem_mark).index;
    if (at == len) {
        return NULL;
    }
    if (text[at] == '\t') {
        return "a tab is used for indentation; YAML requires spaces";
    }
    if (parser->problem_mark.column != 0 && (text[at] == '%' || text[at] == '@')) {
        return "a value that starts with % or @ must be in quotes";
    }
    if (text[at] == ':' && at != 0 && (text[at - 1] == ']' || text[at - 1] == '[')) {
        return "an IPv6 address must be in quotes, as in \"[2001:db8::1]:8080\"";
    }
    if (len - at >= 3 && memcmp(text + at, "```", 3) == 0) {
        return "a Markdown code fence; remove the ``` lines";
    }
    if (len >= 2 && memcmp(text, "//", 2) == 0) {
        return "the text starts with a // comment; YAML comments start with #, and JSON has none";
    }
    if (memmem(text, at, ":\xc2\xa0", 3) != NULL || memmem(text, at, "\n\xc2\xa0", 3) != NULL) {
        return "this or an earlier line has a no-break space (U+00A0); YAML requires spaces";
    }
    return NULL;
}

struct yaml_error yaml_error_describe(const yaml_parser_t *parser, const char *text, size_t len)
{
    const char *problem = parser->problem != NULL ? parser->problem : "malformed";
    if (parser->error == YAML_READER_ERROR) {
        return (struct yaml_error){
            .mark = locate(text, MIN(parser->problem_offset, len), NULL),
            .cause = strstr(problem, "UTF-8") != NULL
                         ? "the text is not valid UTF-8; save it as UTF-8"
                         : problem,
        };
    }
    const char *cause = likely_cause(parser, text, len);
    return (struct yaml_error){parser->problem_mark, cause != NULL ? cause : problem};
}
