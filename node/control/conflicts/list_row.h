/*
 * The replicated row that holds a Backend together with its whole list of endpoints. Its value is a
 * rows.proto EndpointList, and endpoint_lists.h explains its use. Pure, any thread.
 */
#ifndef SKEIN_NODE_CONTROL_CONFLICTS_LIST_ROW_H
#define SKEIN_NODE_CONTROL_CONFLICTS_LIST_ROW_H

#include "node/control/conflicts/conflicts_row.h"
#include "node/control/module/row_kinds.h"
#include "proto/rows.pb-c.h"

enum {
    LIST_ROW_VALUE_MAX = ROW_VALUE_MAX - 4096, /* leaves room for the rest of a conflict record */
};

struct list_header {
    struct dot seen[ROW_VECTOR_MAX];
    size_t seen_count;
    struct conflict_version source; /* the user's write; differs from the row's own in a repair */
    bool is_merged;
};

/* Returns a new value (mem_free), or NULL if it is too large. source.hlc is 0 unless in a repair.
 */
uint8_t *list_row_encode(const struct list_header *header, const Skein__Rows__Snapshot *content,
                         size_t *ret_len);

/* Accepts tombstones and damaged rows, whose `seen` is empty. */
struct list_header list_row_header(const struct row *row);

/* The packed Backend and its packed Endpoints (message_free), or NULL if the value is damaged. */
Skein__Rows__Snapshot *list_row_content(const uint8_t *value, size_t len);

/* NULL equals only NULL. */
bool list_content_equal(const Skein__Rows__Snapshot *a, const Skein__Rows__Snapshot *b);

/* The first addresses as text for users (mem_free). Accepts NULL. */
char *list_content_summary(const Skein__Rows__Snapshot *content);

/* Whether the vector has this write, or a later one of the same origin. */
bool dots_cover(const struct dot *dots, size_t count, const struct dot *dot);

#endif
