/*
 * The findings of each member, and the problem that they add up to. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_PROBLEMS_PROBLEM_TABLE_H
#define SKEIN_NODE_CONTROL_PROBLEMS_PROBLEM_TABLE_H

#include "gossip/core/gossip.h"
#include "node/base/hashtable.h"
#include "node/control/module/findings.h"
#include "node/control/problems/problems.h"

struct member_report {
    struct member_report *next;
    uint64_t member;
    bool counts; /* its member was running at the last merge */
    bool needs_clients;
    bool is_refuted;
    struct client_sample clients;
    struct problem_record record; /* its texts follow; the start is by the member's clock */
    char texts[];
};

struct problem_entry {
    UT_hash_handle hh;
    struct member_report *reports;
    struct problem_record record; /* borrows the texts of one report; valid if is_present */
    bool is_present;
    enum problem_severity logged; /* problems.c sets these two */
    uint64_t began_ms;
};

struct problem_table {
    struct problem_entry *entries;
    /* Runs when the record of an entry has appeared or changed, and before it ends. */
    void (*on_change)(void *arg, struct problem_entry *entry, bool ends);
    void *arg;
};

void problem_table_clear(struct problem_table *table);

/* Returns the length of the finding as the value of a fact. A long message is shortened. */
size_t problem_fact_pack(const struct problem_finding *finding, const char *message,
                         uint8_t out[FACT_VALUE_MAX]);

/* Sets a member's report from such a value. An empty or malformed one removes the report. */
void problem_table_set(struct problem_table *table, const struct gossip *core, uint64_t member,
                       const char id[PROBLEM_ID_LEN], const void *value, size_t len);

/* Merges all problems again. Call it after members have started or stopped running. */
void problem_table_merge(struct problem_table *table, const struct gossip *core);

#endif
