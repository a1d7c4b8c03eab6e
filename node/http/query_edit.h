/*
 * Edits the parameters of a query. Pure, any thread.
 *
 * Names are compared after decoding, so no spelling of a name evades an edit. Parameters that no
 * edit names keep their bytes and their order.
 */
#ifndef SKEIN_NODE_HTTP_QUERY_EDIT_H
#define SKEIN_NODE_HTTP_QUERY_EDIT_H

#include "node/base/buf.h"

enum { QUERY_EDITS_MAX = 32 };

enum query_action {
    QUERY_SET = 0, /* the only parameter of this name, in the place of the first received one */
    QUERY_ADD,     /* one more, at the end */
    QUERY_DELETE,
    QUERY_PREPEND, /* one more, before the received ones */
};

struct query_edit {
    enum query_action action;
    const char *name; /* decoded; with QUERY_DELETE, a final "*" makes it a prefix */
};

/* Appends the encoded value of edit number `index`. Returns false to omit the parameter. */
typedef bool query_value_fn(void *ctx, size_t index, struct buf *out);

struct query_edits {
    const struct query_edit *items;
    size_t count;          /* at most QUERY_EDITS_MAX */
    query_value_fn *value; /* may be NULL if every edit is a QUERY_DELETE */
    void *ctx;
};

/* Appends "?" and the edited query, or nothing if no parameter is left. `query` has no "?".
 * out->full reports that the result did not fit. */
void query_edits_apply(const struct query_edits *edits, const char *query, size_t len,
                       struct buf *out);

/* Appends the decoded value of the first parameter with this decoded name, if there is one. */
void query_put_value(struct buf *out, const char *query, size_t len, const char *name);

/* The same for a part of a path, which already has percent escapes. */
void query_put_path_part(struct buf *out, const char *text, size_t len);

/* Decodes as application/x-www-form-urlencoded does, which keeps a malformed escape. */
void query_put_decoded(struct buf *out, const char *text, size_t len);

#endif
