/*
 * Ends the start of a body so that libmodsecurity inspects it. Its parsers otherwise drop the value
 * that was cut, or every part of a multipart body. Thread: pure.
 */
#ifndef SKEIN_NODE_WAF_TRUNCATED_H
#define SKEIN_NODE_WAF_TRUNCATED_H

#include "node/base/defs.h"

/* The parser gets the first `len` bytes and then `suffix`. Start with the whole length and "". */
struct waf_body_end {
    size_t len;
    char suffix[128];
};

void waf_end_form(const char *body, struct waf_body_end *end);
void waf_end_json(const char *body, struct waf_body_end *end);
void waf_end_xml(const char *body, struct waf_body_end *end);
void waf_end_multipart(const char *body, struct waf_body_end *end);

#endif
