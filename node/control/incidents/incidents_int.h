/*
 * The state of the module. Private to node/control/incidents. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_INCIDENTS_INCIDENTS_INT_H
#define SKEIN_NODE_CONTROL_INCIDENTS_INCIDENTS_INT_H

#include "gossip/core/gossip.h"
#include "node/control/incidents/incident_rules.h"
#include "node/control/incidents/incident_table.h"
#include "node/control/module/control.h"

/* The length of a key of FACT_INCIDENTS says what the fact is. */
enum {
    ROLE_KEY_LEN = 0,
    RECEIVER_KEY_LEN = 8,
    INCIDENT_KEY_LEN = 9, /* the id and an enum incident_part */
};

struct incidents {
    struct control *control;
    struct incident_table table;
    struct problem_watch *watches;
    uint64_t watched_ms;       /* when the watches last advanced */
    uint64_t serving_since_ms; /* 0: this node has no role */
    uint64_t write_failed_ms;
    bool must_share; /* facts or rows may be out of date */
    struct receiver *receivers;
    struct alert_poster *poster; /* NULL until the first request */
    size_t test_count;
};

/* ---- incident_sync.c ---- */

struct alert_terms incidents_terms(const struct incidents *incidents);

/* What to add to this node's wall clock if most nodes disagree with it; otherwise 0. */
uint64_t incidents_clock_correction(const struct incidents *incidents);
uint64_t incidents_wall_ms(const struct incidents *incidents);

void incidents_publish_role(struct incidents *incidents);
bool incidents_member_has_role(const struct incidents *incidents, uint64_t id);
/* Whether this node is the first member with a role, counting from an id and preferring fit ones.
 */
bool incidents_is_first_from(const struct incidents *incidents, uint64_t from);

void incidents_row_changed(void *self, const struct row *row, const struct row *old);
void incidents_fact_changed(void *self, uint64_t member, uint16_t topic, const void *key,
                            size_t key_len, const void *value, size_t value_len);
void incidents_withdraw(void *arg, struct incident_entry *entry);
void incidents_publish(struct incidents *incidents);
void incidents_save(struct incidents *incidents);

/* ---- receivers.c ---- */

void receivers_tick(struct incidents *incidents);
void receivers_publish(struct incidents *incidents);
void receivers_problems(void *self, struct findings *findings);
void receivers_free(struct incidents *incidents);

#endif
