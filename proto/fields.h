/*
 * What objects.proto and api.proto declare about each field besides its type. Thread: pure.
 */
#ifndef SKEIN_PROTO_FIELDS_H
#define SKEIN_PROTO_FIELDS_H

#include "proto/object.h"

enum field_tier { FIELD_CORE, FIELD_ADVANCED, FIELD_IMPORT };

/* Why a change of the field makes a node evaluate its open connections again. */
enum field_recheck {
    RECHECK_NONE,
    RECHECK_RULES,  /* the field decides which clients are admitted */
    RECHECK_MATCH,  /* the field decides which requests belong to the route */
    RECHECK_NESTED, /* some fields of the field's message do */
};

/* How a Route inherits the field from its Policies. */
enum merge_rule {
    MERGE_DEFAULT,       /* a message merges field by field, and other values are replaced */
    MERGE_REFUSED,       /* a Policy cannot have the field */
    MERGE_WHOLE,         /* a message that comes from one source */
    MERGE_APPEND,        /* a list that adds up */
    MERGE_PREPEND,       /* a list that adds up, where later elements override earlier ones */
    MERGE_WITH_BACKENDS, /* as the default, but only a Route with `to` has a use for it */
};

/* A maximum of 0 means that the field has no such limit. */
struct field_info {
    const char *description; /* includes the limits */
    const char *since;       /* "0.3" */
    const char *rules;       /* a section of the manual, as "guides/tls.md#hsts", or NULL */
    enum field_tier tier;
    enum field_recheck recheck;
    enum merge_rule merge;
    uint64_t range_min; /* of a number, or of a Duration in milliseconds */
    uint64_t range_max;
    uint32_t count_max; /* elements of a list */
    uint32_t text_max;  /* bytes of a string, which must not have control characters */
    bool is_filtered;   /* normalization removes some elements before they are counted */
    bool keeps_cache;   /* a change of the field does not empty the cache of its route */
};

/* Returns an array that is parallel to type->fields, or NULL for Duration, Time and Pair. */
const struct field_info *message_field_infos(const ProtobufCMessageDescriptor *type);

/* Finds such a message by its name in any case, as "RouteTls". Returns NULL if there is none. */
const ProtobufCMessageDescriptor *message_type_named(const char *name);

#endif
