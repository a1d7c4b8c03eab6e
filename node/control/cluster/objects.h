/*
 * The table of objects: every live row of the cluster.
 *
 * Routes, Backends and Endpoints without secrets stay packed, and are decoded when they are asked
 * for. Such an object is valid until it changes or the turn of the loop ends, unless it is pinned.
 * All other objects are resident: they are valid until they change.
 *
 * The gossip core owns the rows and is the truth; this table follows its `applied` calls. A row
 * that an older or newer node wrote and that does not unpack here is kept out of the table (and out
 * of traffic), counted, and told once. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_CLUSTER_OBJECTS_H
#define SKEIN_NODE_CONTROL_CLUSTER_OBJECTS_H

#include "gossip/core/row.h"
#include "node/base/crash_config.h"
#include "proto/object.h"

struct effective_route;
struct objects;
struct policy_table;

struct row_seal;

struct objects *objects_new(void);
void objects_free(struct objects *objects);

/* Open the values of secret kinds with this from now on; borrowed. Without this call they are taken
 * as they are. */
void objects_use_seal(struct objects *objects, struct row_seal *seal);

/* Lets the table find the rows that hold the networks of a large AddressList (list_parts.h). */
typedef const struct row *(*row_finder)(void *ctx, uint16_t kind, const char *id);
void objects_use_rows(struct objects *objects, row_finder find, void *ctx);

/* What one row changed. Either may be NULL. */
struct objects_change {
    const struct object *now;
    struct object *before; /* to be freed with objects_change_done */
    struct objects *objects;
    size_t mark;
};

/* Take over a row (also a tombstone). */
void objects_apply(struct objects *objects, const struct row *row,
                   struct objects_change *ret_change);
void objects_change_done(struct objects_change *change);

/* After a Policy has changed, its Routes are outdated. Each call of objects_update_next examines
 * one Route, and may replace it as objects_apply does. */
bool objects_are_outdated(const struct objects *objects);
void objects_update_next(struct objects *objects, struct objects_change *ret_change);
const struct policy_table *objects_policies(const struct objects *objects);

const struct object *objects_find(const struct objects *objects, const struct kind *kind,
                                  const char *id);

/* The table holds the effective form (proto/route_policy.h) of a Route that has Policies, and a
 * stand-in (proto/compat/stand_in.h) for an object that is blocked because it crashed nodes. This
 * returns the object as it is stored, with the status of `object`, for code that only shows or
 * copies it. `object` is from the table, or NULL. */
const struct object *objects_stored(const struct object *object);
/* Returns NULL unless the object is a Route with Policies. `object` is from the table, or NULL. */
const struct effective_route *objects_effective(const struct object *object);

/* Returns 0 for NULL and for an object that is not stored yet. */
uint64_t object_crash_subject(const struct object *object);
/* The reverse, or NULL. It searches the subject's namespace and decodes only the result. */
const struct object *objects_find_subject(struct objects *objects, uint64_t subject);

/* Returns NULL if the cluster has no Settings. */
const Skein__SettingsSpec *objects_settings(const struct objects *objects);

/* Returns false to stop. */
typedef bool (*object_visit)(void *arg, const struct object *object);

/* In ascending byte order of id from the first id >= from on (NULL: from the start). */
void objects_each(struct objects *objects, const struct kind *kind, const char *from,
                  object_visit visit, void *arg);
/* The same for many objects: releases what a visit has decoded, unless the visit stops the walk. */
void objects_scan(struct objects *objects, const struct kind *kind, const char *from,
                  object_visit visit, void *arg);
/* Replaces `id` by the first id that is not below it, or above it with is_after. Decodes nothing.
 */
bool objects_next_id(struct objects *objects, const struct kind *kind, bool is_after,
                     char id[OBJECT_ID_MAX + 1]);

/* objects_release frees what was decoded since the mark. The end of a turn releases to 0. */
size_t objects_mark(const struct objects *objects);
void objects_release(struct objects *objects, size_t mark);

/* A pinned object stays decoded until it changes. */
void objects_pin(const struct object *object);
void objects_unpin(struct objects *objects, const struct object *object);

size_t objects_count(const struct objects *objects, const struct kind *kind);

/* Rows that could not be unpacked since the start. */
uint64_t objects_damaged(const struct objects *objects);
/* Rows of a newer version's kinds that were applied since the start. */
uint64_t objects_unknown_kinds(const struct objects *objects);

/* message->status of this object, which had none, is filled for somebody: it is held until one of
 * the others, or until the object goes. */
void objects_hold_status(struct objects *objects, const struct object *object);
void objects_drop_status(struct objects *objects, const struct object *object);
void objects_drop_statuses(struct objects *objects);

#endif
