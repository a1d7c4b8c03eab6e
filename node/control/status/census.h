/*
 * Counts the objects of each namespace, and what they use, as they change. Thread: the control
 * thread.
 */
#ifndef SKEIN_NODE_CONTROL_STATUS_CENSUS_H
#define SKEIN_NODE_CONTROL_STATUS_CENSUS_H

#include "proto/object.h"

struct census;

/* In the order of the fields of the message Quota. */
enum usage_item {
    USAGE_OBJECTS,
    USAGE_ENDPOINTS,
    USAGE_HOSTS,
    USAGE_PORTS,
    USAGE_STORED_BYTES,
    USAGE_PATTERN_BYTES,
    USAGE_ITEMS,
};

struct namespace_usage {
    int64_t of[USAGE_ITEMS];
};

/* Adds what an object uses, or subtracts it if `sign` is -1. `message` may be NULL. */
void census_measure(const char *id, const struct object_message *message, int64_t sign,
                    struct namespace_usage *usage);

struct namespace_usage census_usage(const struct census *census, const char *namespace_);
size_t census_count(const struct census *census, const struct kind *kind, const char *namespace_);

/* Visits the namespaces that have objects, in no particular order, until `visit` returns false. */
void census_each(const struct census *census, bool (*visit)(void *arg, const char *namespace_),
                 void *arg);

#endif
