/*
 * Selects one page of a sorted list. It sees each matching object once, and keeps only the sort
 * keys of the page. Pure.
 */
#ifndef SKEIN_ADMIN_SERVER_HANDLERS_LIST_ORDER_H
#define SKEIN_ADMIN_SERVER_HANDLERS_LIST_ORDER_H

#include "admin/server/list/summary.h"
#include "admin/server/query.h"
#include "node/base/buf.h"
#include "proto/object.h"

struct list_order;

/* Reads sort, limit and continue. *ret_order is NULL if the query has no sort. RC_INVALID. */
MUST_CHECK int list_order_read(const struct query *query, struct list_order **ret_order,
                               struct err_info *err);
void list_order_free(struct list_order *order);

/* Summaries must arrive in the order of their ids. */
void list_order_add(struct list_order *order, const struct summary *summary);

/* After the last list_order_add, returns the ids of the page in order, and then NULL. */
const char *list_order_next(struct list_order *order);

/* Appends the members total, offset and continue to a JSON object, each after a comma. */
void list_order_put_members(const struct list_order *order, struct buf *out);

#endif
