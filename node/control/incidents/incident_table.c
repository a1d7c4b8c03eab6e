/*
 * Keeps the incidents within their limits, assigns their slots, and joins duplicates.
 */
#include "node/control/incidents/incident_table.h"

#include "node/base/check.h"

#include <string.h>

/* The incidents of one namespace. */
struct incident_group {
    UT_hash_handle hh;
    size_t count;
    char name[];
};

void incident_table_clear(struct incident_table *table)
{
    HASH_FREE_ALL(table->entries, mem_free);
    HASH_FREE_ALL(table->groups, mem_free);
}

struct incident_entry *incident_table_find(const struct incident_table *table, uint64_t id)
{
    struct incident_entry *entry = NULL;
    HASH_FIND(hh, table->entries, &id, sizeof(id), entry);
    return entry;
}

static struct incident_group *find_group(const struct incident_table *table,
                                         const struct incident *incident)
{
    struct incident_group *group = NULL;
    HASH_FIND(hh, table->groups, incident->subject, (unsigned)incident_namespace_len(incident),
              group);
    return group;
}

struct incident_entry *incident_table_merge(struct incident_table *table,
                                            const struct incident *incident, uint64_t now_ms)
{
    struct incident_entry *entry = incident_table_find(table, incident->id);
    table->may_have_duplicates = true;
    if (entry != NULL) {
        entry->is_saved &= !incident_merge(&entry->incident, incident);
        return entry;
    }
    entry = mem_new(sizeof(*entry));
    entry->incident = *incident;
    entry->slot = NO_SLOT;
    entry->known_ms = now_ms;
    entry->group = find_group(table, incident);
    if (entry->group == NULL) {
        size_t len = incident_namespace_len(incident);
        entry->group = mem_new(sizeof(*entry->group) + len + 1);
        memcpy(entry->group->name, incident->subject, len);
        HASH_ADD_KEYPTR(hh, table->groups, entry->group->name, (unsigned)len, entry->group);
    }
    entry->group->count++;
    HASH_ADD(hh, table->entries, incident.id, sizeof(incident->id), entry);
    return entry;
}

/* ---- slots ---- */

static void set_slot(struct incident_table *table, struct incident_entry *entry, size_t slot)
{
    if (entry->slot != NO_SLOT) {
        table->slots[entry->slot] = NULL;
    }
    if (slot != NO_SLOT) {
        table->slots[slot] = entry;
    }
    entry->slot = slot;
    entry->is_saved = false;
}

void incident_table_load(struct incident_table *table, size_t slot, const struct incident *incident,
                         uint64_t now_ms)
{
    struct incident_entry *previous = table->slots[slot];
    if (previous != NULL && (incident == NULL || previous->incident.id != incident->id)) {
        set_slot(table, previous, NO_SLOT);
    }
    if (incident == NULL) {
        return;
    }
    struct incident_entry *entry = incident_table_merge(table, incident, now_ms);
    struct incident stored = *incident;
    bool is_complete = !incident_merge(&stored, &entry->incident);
    if (is_complete || entry->slot == NO_SLOT || entry->slot == slot) {
        set_slot(table, entry, slot);
        entry->is_saved = is_complete;
        entry->is_changed_here &= !is_complete;
    }
}

void incident_table_place(struct incident_table *table, struct incident_entry *entry)
{
    ASSERT(HASH_COUNT(table->entries) <= INCIDENTS_MAX);
    /* Starting at the id, the two sides of a partition rarely choose the same slot. */
    for (size_t slot = entry->incident.id % INCIDENTS_MAX; entry->slot == NO_SLOT;
         slot = (slot + 1) % INCIDENTS_MAX) {
        if (table->slots[slot] == NULL) {
            set_slot(table, entry, slot);
        }
    }
}

/* ---- limits ---- */

bool incident_table_has_room(const struct incident_table *table, const struct incident *incident)
{
    const struct incident_group *group = find_group(table, incident);
    size_t in_group = 0, in_namespaces = 0;
    for (const struct incident_entry *at = table->entries; at != NULL; at = at->hh.next) {
        if (incident_is_open(&at->incident)) {
            in_group += at->group == group ? 1 : 0;
            in_namespaces += incident_namespace_len(&at->incident) != 0 ? 1 : 0;
        }
    }
    return in_group < NAMESPACE_INCIDENTS_MAX &&
           (incident_namespace_len(incident) == 0 ||
            in_namespaces < INCIDENTS_MAX - NAMESPACE_INCIDENTS_MAX);
}

static bool is_evicted_before(const struct incident_entry *a, const struct incident_entry *b)
{
    if (incident_is_open(&a->incident) != incident_is_open(&b->incident)) {
        return incident_is_open(&b->incident);
    }
    if (a->group->count != b->group->count) {
        return a->group->count > b->group->count;
    }
    if (a->incident.until_ms != b->incident.until_ms) {
        return a->incident.until_ms < b->incident.until_ms;
    }
    return a->incident.id < b->incident.id;
}

static struct incident_entry *find_victim(const struct incident_table *table)
{
    struct incident_entry *victim = NULL;
    bool is_full = HASH_COUNT(table->entries) > INCIDENTS_MAX;
    for (struct incident_entry *at = table->entries; at != NULL; at = at->hh.next) {
        if ((is_full || at->group->count > NAMESPACE_INCIDENTS_MAX) &&
            (victim == NULL || is_evicted_before(at, victim))) {
            victim = at;
        }
    }
    return victim;
}

void incident_table_trim(struct incident_table *table)
{
    struct incident_entry *victim;
    while ((victim = find_victim(table)) != NULL) {
        if (table->on_evict != NULL) {
            table->on_evict(table->arg, victim);
        }
        set_slot(table, victim, NO_SLOT);
        if (--victim->group->count == 0) {
            HASH_DEL(table->groups, victim->group);
            mem_free(victim->group);
        }
        HASH_DEL(table->entries, victim);
        mem_free(victim);
    }
}

/* ---- duplicates ---- */

static bool is_fully_told(const struct incident *incident)
{
    bool is_told = incident->until_ms != 0;
    for (size_t i = 0; i < incident->delivery_count; i++) {
        is_told &= incident->deliveries[i].stage == STAGE_CLOSED;
    }
    return is_told;
}

/* A closed incident is joined only after its messages, so that none of them is left out. */
static bool is_duplicate_of(const struct incident *younger, const struct incident *older)
{
    if (younger->problem != older->problem || younger->is_duplicate || older->is_duplicate ||
        younger->since_ms < older->since_ms ||
        (younger->since_ms == older->since_ms && younger->id <= older->id)) {
        return false;
    }
    return (incident_is_open(younger) && incident_is_open(older)) ||
           (younger->since_ms <= older->until_ms && is_fully_told(younger) && is_fully_told(older));
}

void incident_table_join_duplicates(struct incident_table *table)
{
    if (!table->may_have_duplicates) {
        return;
    }
    table->may_have_duplicates = false;
    for (struct incident_entry *at = table->entries; at != NULL; at = at->hh.next) {
        for (struct incident_entry *older = table->entries; older != NULL; older = older->hh.next) {
            if (is_duplicate_of(&at->incident, &older->incident)) {
                struct incident taken = at->incident;
                if (taken.severity == older->incident.severity) {
                    taken.message[0] = taken.nodes[0] = '\0'; /* the older text fits its code */
                }
                (void)incident_merge(&older->incident, &taken);
                at->incident.is_duplicate = true;
                at->incident.until_ms = MAX(at->incident.until_ms, at->incident.since_ms + 1);
                incident_entry_changed(older);
                incident_entry_changed(at);
            }
        }
    }
}
