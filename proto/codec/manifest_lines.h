/*
 * Finds the line of a field in a manifest. It parses the text again, so that only a manifest with
 * errors pays for it. Implemented in manifest.c. Thread: the owner's.
 */
#ifndef SKEIN_PROTO_CODEC_MANIFEST_LINES_H
#define SKEIN_PROTO_CODEC_MANIFEST_LINES_H

#include "node/base/defs.h"

struct manifest_lines;

/* Returns NULL if the text does not parse. The other functions accept NULL. */
struct manifest_lines *manifest_lines_new(const char *text, size_t len);
void manifest_lines_free(struct manifest_lines *lines);

/* `document` is an index into the result of manifest_parse. A missing field has the line of the
 * nearest enclosing one. Returns 0 if there is no such document. */
size_t manifest_lines_find(const struct manifest_lines *lines, size_t document, const char *path);

#endif
