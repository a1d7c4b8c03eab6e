/*
 * The headers and cookies that an edit applies to. A pattern is a name in which one `*` stands for
 * any text. Thread: any; pure.
 */
#ifndef SKEIN_PROTO_HEADER_NAMES_H
#define SKEIN_PROTO_HEADER_NAMES_H

#include "proto/object.h"

/* Ignores case, and takes `_` and `.` for `-`, as applications may. */
bool header_pattern_matches(const char *pattern, const char *name, size_t len);
/* For cookies, a NULL pattern matches every name. */
bool cookie_pattern_matches(const char *pattern, const char *name, size_t len);
bool cookie_patterns_overlap(const char *a, const char *b);

/* Whether applications commonly take credentials in this header. */
bool header_is_credential(const char *name, size_t len);

/* Authorization and Cookie hold credentials, which no endpoint takes for the word of a node. */
bool header_is_verified_by_endpoint(const char *name);

/* Whether the edit gives the endpoint a part of the client's certificate as the only value. */
bool header_edit_passes_certificate(const Skein__HeaderAction *edit);

/* Returns the edit's name or pattern, or "" for an invalid edit without both. */
const char *header_edit_name(const Skein__HeaderAction *edit);
/* Whether the edit applies to this header, or to all headers of this pattern. */
bool header_edit_applies_to(const Skein__HeaderAction *edit, const char *name);
bool header_edits_overlap(const Skein__HeaderAction *a, const Skein__HeaderAction *b);

#endif
