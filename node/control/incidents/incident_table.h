/*
 * The incidents that a node knows, within their limits, and the slots of the rows that hold them.
 * Nodes that know the same incidents evict the same ones. Thread: pure.
 */
#ifndef SKEIN_NODE_CONTROL_INCIDENTS_INCIDENT_TABLE_H
#define SKEIN_NODE_CONTROL_INCIDENTS_INCIDENT_TABLE_H

#include "node/base/hashtable.h"
#include "node/control/incidents/incident.h"

enum {
    INCIDENTS_MAX = 1000,
    NAMESPACE_INCIDENTS_MAX = 250, /* subjects without a namespace count as one more namespace */
    NO_SLOT = INCIDENTS_MAX,
};

struct incident_entry {
    UT_hash_handle hh;
    struct incident incident;
    struct incident_group *group;
    size_t slot;
    uint64_t known_ms;    /* monotonic; when this node learned of it */
    bool is_saved;        /* the row of `slot` has all that this node knows */
    bool is_changed_here; /* since it was last saved */
    bool is_published;    /* as facts of this node */
};

/* It starts zeroed. */
struct incident_table {
    struct incident_entry *entries;
    struct incident_group *groups;
    struct incident_entry *slots[INCIDENTS_MAX];
    bool may_have_duplicates;
    /* Runs before an entry is evicted. May be NULL. */
    void (*on_evict)(void *arg, struct incident_entry *entry);
    void *arg;
};

void incident_table_clear(struct incident_table *table);

/* Returns NULL if the table lacks it. */
struct incident_entry *incident_table_find(const struct incident_table *table, uint64_t id);

/* Adds the incident, or merges it into its entry. The limits apply in incident_table_trim. */
struct incident_entry *incident_table_merge(struct incident_table *table,
                                            const struct incident *incident, uint64_t now_ms);

/* The row of a slot now holds this incident, or with NULL none. */
void incident_table_load(struct incident_table *table, size_t slot, const struct incident *incident,
                         uint64_t now_ms);

/* Gives the entry a slot unless it has one. The table must be trimmed. */
void incident_table_place(struct incident_table *table, struct incident_entry *entry);

/* Open incidents are not evicted, so their number is limited when they open. */
bool incident_table_has_room(const struct incident_table *table, const struct incident *incident);

/* Evicts the incidents that closed first, from the namespaces that have the most. */
void incident_table_trim(struct incident_table *table);

/* Of two incidents of one problem at one time, the older one takes the other's place. */
void incident_table_join_duplicates(struct incident_table *table);

static inline void incident_entry_changed(struct incident_entry *entry)
{
    entry->is_saved = false;
    entry->is_changed_here = true;
}

#endif
