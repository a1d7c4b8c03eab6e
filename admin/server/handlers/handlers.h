/*
 * What the handlers of lists share.
 */
#ifndef SKEIN_ADMIN_SERVER_HANDLERS_HANDLERS_H
#define SKEIN_ADMIN_SERVER_HANDLERS_HANDLERS_H

#include "admin/server/list/summary.h"
#include "admin/server/query.h"
#include "admin/server/show.h"
#include "node/base/buf.h"
#include "proto/object.h"

/*
 * Nodes and Namespaces exist without a stored object: every member is a node, and every namespace
 * that holds an object is in use. A list with ?implicit=true includes them.
 * Thread: the control thread.
 */

/* Returns a new object that maps the name of each stored or implicit object to fields of its
 * status, in the order of the names. Returns NULL for a kind without implicit objects. */
json_t *implicit_collect(const struct view *view, const struct kind *kind);

/* As view_each, for the names in `all`. An implicit object has no metadata or spec, and only a
 * member has a status, with its state and readiness. */
void implicit_each(const struct view *view, const struct kind *kind, json_t *all, const char *from,
                   bool (*visit)(void *arg, const struct object *object), void *arg);

/* As show_object, for an object of implicit_each. */
json_t *implicit_show(const struct view *view, const json_t *all, const struct object *object);

/*
 * Selects one page of a sorted list. It sees each matching object once, and keeps only the sort
 * keys of the page. Pure.
 */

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
