/*
 * The in-memory index of history rows, shared by the history files. The content stays in the rows.
 */
#ifndef SKEIN_NODE_CONTROL_HISTORY_HISTORY_INDEX_H
#define SKEIN_NODE_CONTROL_HISTORY_HISTORY_INDEX_H

#include "node/base/hashtable.h"
#include "node/control/cluster/clock_jump.h"
#include "node/control/history/history.h"
#include "node/control/module/module.h"
#include "proto/rows.pb-c.h"

enum {
    HISTORY_PER_OBJECT = 10, /* records in each class */
    HISTORY_EDITS_MAX = 20000,
    HISTORY_NODE_DIGITS = 16,
    HISTORY_SLOT_SIZE = HISTORY_NODE_DIGITS + 8 + 1, /* node id and slot number in hex, and a NUL */
};

/* Each class has its own limits, so that one cannot evict another. */
enum history_class { HISTORY_EDIT, HISTORY_CREATION, HISTORY_ENDPOINTS, HISTORY_CLASSES };

struct history_entry {
    char slot[HISTORY_SLOT_SIZE];
    bool is_own;
    enum history_class class_;
    uint32_t bytes;
    uint64_t hlc;
    uint64_t write_id; /* 0: its write changed no other object */
    struct history_object *object;
    struct history_entry *next; /* the next older one of the object */
    UT_hash_handle hh;
};

struct history_object {
    const struct kind *kind;
    struct history_entry *newest;
    uint32_t revision; /* the highest one seen */
    UT_hash_handle hh;
    char key[]; /* the kind's number as one byte, then the id */
};

struct history_usage {
    size_t count;
    size_t bytes;
};

struct history {
    struct gossip *core;
    struct objects *objects;
    struct row_seal *seal;
    struct history_entry *entries;
    struct history_object *by_object;
    struct history_usage usage[HISTORY_CLASSES];
    uint32_t next_slot; /* no slot below is known to be free */
    bool has_written;   /* since the last trim */
    size_t quarantined; /* rows of any kind, when history rows were last looked for among them */
    uint64_t sweep_ms;  /* when old records are next looked for */
    struct clock_jump clock;
};

enum history_class history_class_of(const Skein__Rows__Change *record);
struct history_object *history_find(const struct history *history, const struct kind *kind,
                                    const char *id);

/* Returns NULL if the row is unreadable. Use message_free. */
Skein__Rows__Change *history_read(const struct history *history, const struct history_entry *entry);

/* All entries, newest first, followed by NULL. Use mem_free. */
const struct history_entry **history_sorted(const struct history *history);

struct gossip_change history_deletion(const struct history_entry *entry);

#endif
