/*
 * What must hold, known from outside: every write that ever became durable, and for each key the
 * smallest version that may be held in the end.
 *
 * A write is required once it was acknowledged. When the last holder of the required version dies
 * with its memory or loses its disk, the requirement falls to the best version that is left: no
 * design can give back what nobody has. A deletion that is old enough is held by having forgotten
 * it. Source: clustering notes 8.
 */
#ifndef SKEIN_TESTS_SIM_ORACLE_H
#define SKEIN_TESTS_SIM_ORACLE_H

#include "gossip/core/gossip.h"
#include "node/base/hashtable.h"

struct oracle_write {
    UT_hash_handle hh;
    struct dot dot;
    uint16_t kind;
    uint16_t id_len;
    char id[ROW_ID_MAX];
    uint8_t stamp[ROW_STAMP_LEN];
    bool live;
    uint64_t durable_ms;
    size_t holders; /* nodes whose key holds it */
    bool spread;    /* another node's disk had it */
    bool taken;     /* its number is, for good: images of disks that know it may be anywhere ... */
    bool free;      /* ... unless an old disk vouched for less */
};

struct oracle_key {
    UT_hash_handle hh;
    uint16_t kind;
    uint16_t id_len;
    uint8_t required[ROW_STAMP_LEN]; /* all zero: nothing */
    char id[ROW_ID_MAX];
};

/* A write as it was made, and whether it may go: its writer's successor knew it, or a node was told
 * that it lost. */
struct oracle_step {
    UT_hash_handle hh;
    struct dot over; /* what its key held; seq 0: nothing */
    bool may_go;
};

struct oracle {
    struct oracle_write *writes;
    struct oracle_step *steps;
    struct oracle_key *keys;
    uint64_t floor;           /* highest one that any node ever had */
    uint64_t collected_kinds; /* a bit for each kind whose deletions may be collected */
    char fault[512];          /* first violation; "" while all is well */
};

void oracle_init(struct oracle *oracle);
void oracle_deinit(struct oracle *oracle);
void oracle_fail(struct oracle *oracle, const char *fmt, ...) PRINTF_LIKE(2, 3);

/* A row of a node's own reached its disk. `known`: somebody else still knows a write under that
 * number (it then must be this one). */
void oracle_durable(struct oracle *oracle, const struct row *row, bool known);
/* Nor will that number ever name a write: it was given to one that failed. One that had it before
 * was lost, and nobody knows it. */
void oracle_skipped(struct oracle *oracle, const struct dot *dot);
/* The writer was told so. */
void oracle_acknowledged(struct oracle *oracle, const struct row *row);

/* A node makes a write over what its key holds (NULL: nothing). */
void oracle_written(struct oracle *oracle, const struct row *row, const struct row *held);
/* A node learnt that `lost` lost against a write that did not know it. True: it did know it. */
bool oracle_told(struct oracle *oracle, const struct row *lost, const struct row *won);
/* A node no longer holds `old`. */
void oracle_check_replaced(struct oracle *oracle, const struct row *old, const char *name);

struct oracle_write *oracle_find(const struct oracle *oracle, const struct dot *dot);

/* A deletion of the key, of that stamp or later, at or below the floor; NULL: there is none. after:
 * the one before, or NULL. */
const struct oracle_write *oracle_forgotten(const struct oracle *oracle,
                                            const struct oracle_key *key,
                                            const uint8_t stamp[ROW_STAMP_LEN],
                                            const struct oracle_write *after);
uint64_t oracle_hlc(const uint8_t stamp[ROW_STAMP_LEN]);

/* The larger of best and row's stamp (NULL: nothing). */
void oracle_better(uint8_t best[ROW_STAMP_LEN], const struct row *row);

/* Frontier soundness of one running node. */
void oracle_check_frontier(struct oracle *oracle, const struct gossip *core, const char *name);
/* Every required version, or a later one, is there, and it is one that was written. */
void oracle_check_required(struct oracle *oracle, const struct gossip *core, const char *name);

static inline bool oracle_is_collected(const struct oracle *oracle, uint16_t kind)
{
    return kind < 64 && (oracle->collected_kinds >> kind & 1) != 0;
}

#endif
