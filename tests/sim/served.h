/*
 * Checks what the routing layer gets to see: the rows that ops.applied reports.
 *
 * Every change-set has a minimum: its own rows, its writer's earlier writes, and all that the
 * writer served when it accepted the change-set. After every event, and after every restart, a node
 * that serves one row of a change-set must serve its minimum or later versions. The check uses
 * neither frontiers nor dependencies of the core.
 */
#ifndef SKEIN_TESTS_SIM_SERVED_H
#define SKEIN_TESTS_SIM_SERVED_H

#include "gossip/core/row.h"

struct node;
struct world;

struct stamp {
    uint8_t bytes[ROW_STAMP_LEN]; /* all zero: no version */
};

struct change_record;
struct record_entry;

/* Of one running node. The arrays are indexed by key and owned. */
struct served {
    struct stamp *stamps;
    struct stamp *written;         /* by this process, durably */
    struct record_entry **pending; /* rows that took effect in this event */
    bool has_pending;
};

struct served_records {
    struct change_record *all;
    struct record_entry *by_row;
};

void served_start(struct node *node);
void served_stop(struct node *node);

/* gossip_write has accepted these rows. */
void served_accepted(struct node *node, const struct row *const *rows, size_t count);
/* A row of the node reached its disk. */
void served_durable(struct node *node, const struct row *row);
void served_applied(struct node *node, const struct row *row);
void served_check(struct node *node);

void served_records_deinit(struct served_records *records);

#endif
