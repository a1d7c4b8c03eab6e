/*
 * The text forms of scalars that JSON has no type for: spans of time, moments, bytes, field names.
 * Pure, any thread.
 */
#ifndef SKEIN_PROTO_CODEC_SCALAR_H
#define SKEIN_PROTO_CODEC_SCALAR_H

#include "node/base/base64.h"
#include "node/base/defs.h"
#include "node/base/errors.h"

enum { DURATION_TEXT_MAX = 64 };

/* The five readers below ignore case and surrounding whitespace. */

/* Also ignores '-', '_' and spaces inside the text: "round-robin" matches "RoundRobin". */
bool keyword_matches(const char *text, const char *keyword);

/* true, yes, on, 1 and false, no, off, 0. Returns false for any other text. */
bool bool_parse(const char *text, bool *ret_value);

/* A decimal number of up to 64 bits that is not negative. Returns false for any other text. */
bool count_parse(const char *text, uint64_t *ret_value);

/* "4096", "10MB" (powers of 1000), "1.5 GiB" (powers of 1024), rounded down. RC_INVALID. */
MUST_CHECK int size_parse(const char *text, uint64_t *ret_bytes, struct err_info *err);

/*
 * "500ms", "1.5s", "1h30m", "2 days": numbers with d, h, m, s or ms, each at most once and from
 * large to small. "0s" is legal, "0" and a number without unit are not. RC_INVALID.
 */
MUST_CHECK int duration_parse(const char *text, uint64_t *ret_ms, struct err_info *err);

/* The shortest such text. Returns out. */
const char *duration_format(uint64_t ms, char out[DURATION_TEXT_MAX]);

/* RFC 3339 ("2026-01-31T10:00:00.000Z", with any offset), years 1970 to 9999. RC_INVALID. */
MUST_CHECK int wall_parse(const char *text, uint64_t *ret_wall_ms, struct err_info *err);

/* Digits only, no sign, no leading blank. False: something else, or above 64 bits. */
bool u64_parse(const char *text, size_t len, uint64_t *ret_value);

#endif
