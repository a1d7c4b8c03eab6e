/*
 * Short texts that nodes publish about objects, as gossip facts. Only changes are sent.
 *
 * The fact's key is a hash of the subject, and its value is the text. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_REPORTS_H
#define SKEIN_NODE_CONTROL_TRAFFIC_REPORTS_H

#include "gossip/core/gossip.h"

#include <jansson.h>

struct reports {
    struct gossip *core;
    json_t *index;     /* fact key -> member id -> text */
    json_t *withdrawn; /* fact key -> member id -> when the report leaves the index */
};

void reports_init(struct reports *reports, struct gossip *core);
void reports_deinit(struct reports *reports);

/* The slot that a report about this subject marks; see cluster/change_marks.h. */
uint32_t reports_slot(const char *subject);

/* The handler for FACT_REPORTS; `arg` is a struct reports. */
void reports_heard(void *arg, uint64_t member, uint16_t topic, const void *key, size_t key_len,
                   const void *value, size_t value_len);

/* Removes the withdrawn reports that are due. Call it regularly. */
void reports_expire(struct reports *reports, uint64_t now_ms);

/* Sets this node's report. "" withdraws it. False: the node has too many facts. */
bool reports_publish(struct reports *reports, const char *subject, const char *text);

/* The reports of running members as a new object {text: [node names]}, or NULL if there is none. */
json_t *reports_about(const struct reports *reports, const char *subject);

#endif
