/*
 * Which versions lost against concurrent ones: those that are recorded, as rows that every node
 * has, and those that this node saw lose and that wait to be recorded.
 *
 * A loser is told to whoever merges the two versions first: to its writer as a rule, to several
 * others often. So that it is recorded once, its writer does so at once, and the others take turns
 * when nobody has recorded anything for a while. Whoever writes it gives the row the same id, so
 * that two who do it after all write one row.
 *
 * Bounded: so many rows in all and, about, per object, where the oldest makes room by giving its
 * row away; so many that wait; so many in one change-set. Pure; times are given. Thread: one.
 */
#ifndef SKEIN_NODE_CONTROL_CONFLICTS_CONFLICTS_CORE_H
#define SKEIN_NODE_CONTROL_CONFLICTS_CONFLICTS_CORE_H

#include "node/base/hashtable.h"
#include "node/control/conflicts/conflicts_row.h"

enum {
    CONFLICTS_MAX = 20000, /* recorded; as many may wait */
    CONFLICTS_PER_OBJECT_MAX = 16,
    CONFLICTS_WAITING_BYTES = 32 << 20,
    CONFLICTS_BATCH = 200, /* written together */
    CONFLICTS_BATCH_BYTES = 1 << 20,
    CONFLICTS_OTHERS_MS = 3000,    /* the others leave it to the writer, and to who is recording */
    CONFLICTS_RANK_MS = 500,       /* and come one after the other */
    CONFLICTS_PATIENCE_MS = 60000, /* but at most for so long */
    CONFLICTS_RETRY_MS = 10000,    /* a write that did not come about */
};

#define CONFLICTS_KEPT_MS  (30ULL * 24 * 3600 * 1000)
#define CONFLICTS_YOUNG_MS (24ULL * 3600 * 1000)

struct conflicts_core;

/* Recorded. */
struct conflict_entry {
    UT_hash_handle hh;
    char id[CONFLICT_ID_LEN + 1];
    struct conflict conflict;
    uint64_t hlc;  /* when it was recorded */
    uint64_t turn; /* in which its row was given away */
    struct conflict_object *of;
    struct conflict_entry *next; /* of the same object */
};

/* Waits to be recorded. */
struct conflict_waiting {
    UT_hash_handle hh;
    uint8_t dot[20];
    char id[CONFLICT_ID_LEN + 1]; /* of its row; set by conflicts_core_due */
    struct row *lost;             /* owned */
    struct conflict_version won;
    uint64_t since_ms;
    uint64_t tried_ms; /* 0: not yet */
};

struct conflicts_core *conflicts_core_new(uint64_t self);
void conflicts_core_free(struct conflicts_core *core); /* NULL is accepted */

/* A row came, or came anew. Takes the conflict. */
void conflicts_core_put(struct conflicts_core *core, const char *id, struct conflict *conflict,
                        uint64_t hlc, uint64_t now_ms);
void conflicts_core_remove(struct conflicts_core *core, const char *id, size_t id_len);

/* This node saw `lost` lose. False: there is no room; it is not kept by this node. */
bool conflicts_core_lost(struct conflicts_core *core, const struct row *lost, const struct row *won,
                         uint64_t now_ms);

/* Stops waiting for those that need no record. */
void conflicts_core_discard(struct conflicts_core *core,
                            bool (*is_needless)(void *arg, const struct conflict_waiting *waiting),
                            void *arg);

/* What to record now; rank: how many nodes have their turn before. Borrowed until the next call. */
size_t conflicts_core_due(struct conflicts_core *core, uint64_t now_ms, size_t rank,
                          struct conflict_waiting *ret_due[CONFLICTS_BATCH]);

/* What is too old to be kept. */
size_t conflicts_core_old(const struct conflicts_core *core, uint64_t wall_ms,
                          const struct conflict_entry *ret_old[CONFLICTS_BATCH]);

/* NULL: none. */
const struct conflict_entry *conflicts_core_find(const struct conflicts_core *core, const char *id);

bool conflicts_core_has(const struct conflicts_core *core, const struct kind *kind,
                        const char *object);

/* The youngest conflict that the version of this time won, when it is young; NULL: none. */
const struct conflict_entry *conflicts_core_won_by(const struct conflicts_core *core,
                                                   const struct kind *kind, const char *object,
                                                   uint64_t hlc, uint64_t wall_ms);

/* All of them, newest first (mem_free the array). */
const struct conflict_entry **conflicts_core_list(const struct conflicts_core *core,
                                                  size_t *ret_count);

size_t conflicts_core_waiting(const struct conflicts_core *core);

#endif
