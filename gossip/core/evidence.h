/*
 * Deletion records: what remains of a tombstone after the table has discarded it.
 *
 * A record is the hash of a key and the time of its deletion. Records are kept in pages of a fixed
 * size, with separate pages for the churn kind, so that endpoints never displace other records.
 * A full page drops its oldest record and raises its horizon to that time. Merging pages commutes
 * and is idempotent.
 *
 * Invariant: each deletion that the frontier covers is in the table, is replaced by a later
 * version, has a record, or lies at or below the horizon of its page. Records do not depend on
 * sequence numbers, so they stay true when a writer has used a number twice.
 *
 * Pure. Private to gossip/core.
 */
#ifndef SKEIN_GOSSIP_CORE_EVIDENCE_H
#define SKEIN_GOSSIP_CORE_EVIDENCE_H

#include "gossip/core/gossip.h"

enum evidence_group {
    EVIDENCE_OBJECTS = 0, /* every kind but the churn kind */
    EVIDENCE_CHURN,
    EVIDENCE_GROUPS,
};

enum evidence_verdict {
    EVIDENCE_NOT_DELETED = 0, /* no discarded deletion is as new as this version */
    EVIDENCE_DELETED,
    EVIDENCE_UNKNOWN, /* the version is older than the horizon */
};

struct evidence_page {
    uint64_t *words; /* owned; as in struct gossip_page. NULL: the page is empty */
    uint32_t count;
    bool dirty;   /* it waits to be persisted */
    bool storing; /* it is in the batch at the disk */
};

struct evidence {
    struct evidence_page *pages; /* owned; NULL until one is needed */
    uint32_t group_pages;        /* divides MSG_BUCKETS; part of the protocol */
    uint32_t page_records;
    bool dirty;
};

void evidence_init(struct evidence *evidence);
void evidence_deinit(struct evidence *evidence);

/* Records that the row's key was deleted at the row's time. */
void evidence_add(struct evidence *evidence, enum evidence_group group, const struct row *row);

/* Deletions up to this time may have no record. */
void evidence_raise_horizon(struct evidence *evidence, enum evidence_group group, uint64_t hlc);

/* The time of the recorded deletion of the row's key, or 0. */
uint64_t evidence_deleted_at(const struct evidence *evidence, enum evidence_group group,
                             const struct row *row);
enum evidence_verdict evidence_check(const struct evidence *evidence, enum evidence_group group,
                                     const struct row *row);

/* Merges a page of a peer or of the disk. False: it is malformed, and nothing has changed. */
bool evidence_merge(struct evidence *evidence, const struct gossip_page *page, bool persist);

/* The length of `pages`. */
size_t evidence_page_count(const struct evidence *evidence);

/* Returns the changed pages for a batch; use mem_free. They are valid until the next change. */
struct gossip_page *evidence_take_dirty(struct evidence *evidence, size_t *ret_count);
/* The disk has responded to that batch. */
void evidence_stored(struct evidence *evidence, bool is_durable);
void evidence_mark_all_dirty(struct evidence *evidence);

#endif
