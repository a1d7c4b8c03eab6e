/*
 * A version of an object that lost against a concurrent one, as a replicated row: the value is a
 * rows.proto Conflict. Pure, any thread.
 */
#ifndef SKEIN_NODE_CONTROL_CONFLICTS_CONFLICTS_ROW_H
#define SKEIN_NODE_CONTROL_CONFLICTS_CONFLICTS_ROW_H

#include "gossip/core/row.h"
#include "node/control/module/row_kinds.h"
#include "proto/object.h"
#include "proto/rows.pb-c.h"

enum {
    CONFLICT_ID_LEN = 16, /* hex digits of the row's id */
};

struct conflict_version {
    struct dot dot;
    uint64_t hlc;
    bool deleted;
};

struct conflict {
    const struct kind *kind;
    char *object; /* its id; owned: mem_free */
    /* NULL unless a Backend lost with its whole list. It then summarizes the list, and `packed`
     * below is the value of the list row. Decoding puts it into the allocation of `object`. */
    const char *endpoints;
    struct conflict_version lost;
    struct conflict_version won;
};

struct conflict_version conflict_version_of(const struct row *row);
void conflict_version_put(const struct conflict_version *from, Skein__Rows__ConflictVersion *to);
/* Returns false if `from` is NULL, or has no writer or time. */
bool conflict_version_get(const Skein__Rows__ConflictVersion *from, struct conflict_version *to);

/* The same for the same lost version, whoever computes it. */
void conflict_row_id(const struct row *lost, char ret_id[CONFLICT_ID_LEN + 1]);

/* packed: the lost object (NULL: a deletion, or not kept). The bytes are the caller's (mem_free).
 */
uint8_t *conflict_row_encode(const struct conflict *conflict, const uint8_t *packed, size_t len,
                             size_t *ret_len);

/*
 * ret_packed may be NULL, and *ret_packed becomes NULL when there is none; else it is the caller's
 * (mem_free), and may be secret. RC_CORRUPT: not of this form; RC_UNSUPPORTED: of a kind that only
 * newer nodes know.
 */
MUST_CHECK int conflict_row_decode(const uint8_t *value, size_t value_len,
                                   struct conflict *ret_conflict, uint8_t **ret_packed,
                                   size_t *ret_len, struct err_info *err);

#endif
