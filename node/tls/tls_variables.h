/*
 * The cert.* variables of header templates. Thread: the connection's.
 */
#ifndef SKEIN_NODE_TLS_TLS_VARIABLES_H
#define SKEIN_NODE_TLS_TLS_VARIABLES_H

#include "node/base/defs.h"
#include "node/base/template.h"
#include "node/tls/tls_lib.h"

/* Appends the value, or nothing if the peer has no verified certificate. */
void tls_put_variable(const struct tls_engine *eng, enum template_var var, struct buf *out);

/* ---- Patterns over distinguished names in the text form of RFC 2253. Thread: any; pure. ---- */

/* "*" matches any text. Escapes are decoded on both sides, but an unescaped "," or "+" matches only
 * a separator between attributes, never part of a value. The match is case-sensitive. */
bool tls_subject_matches(const char *pattern, const char *subject);

#endif
