/*
 * One incident. Two versions of it merge to the same result in any order, so any node may change
 * it. Thread: pure.
 */
#ifndef SKEIN_NODE_CONTROL_INCIDENTS_INCIDENT_H
#define SKEIN_NODE_CONTROL_INCIDENTS_INCIDENT_H

#include "node/control/module/findings.h"
#include "proto/object.h"

#include <jansson.h>

enum { INCIDENT_DELIVERIES_MAX = 32, INCIDENT_PACKED_MAX = 2048 };

/* What a receiver can be told. The numbers are stored, and those of severities are the same. */
enum incident_stage {
    STAGE_NONE = 0,
    STAGE_WARNING = SEVERITY_WARNING,
    STAGE_CRITICAL = SEVERITY_CRITICAL,
    STAGE_CLOSED = 4,
};

/* With STAGE_NONE, it says that the webhook existed while the incident was open. */
struct incident_delivery {
    uint32_t webhook;
    enum incident_stage stage;
    uint32_t time_s;
    bool is_dropped;
};

/* All texts are printable ASCII. */
struct incident {
    uint64_t id;
    uint64_t problem;
    uint64_t opener;
    enum problem_severity severity;
    uint64_t since_ms;
    uint64_t until_ms; /* 0: it is open */
    bool is_duplicate; /* it is closed, and another incident stands for it */
    char code[48];
    char kind[32];
    char subject[OBJECT_ID_MAX + 1];
    char backend[256];
    char message[FINDING_MESSAGE_MAX];
    char nodes[176]; /* names, separated by spaces; it fits one fact together with the message */
    size_t delivery_count;
    struct incident_delivery deliveries[INCIDENT_DELIVERIES_MAX]; /* sorted by webhook */
};

static inline bool incident_is_open(const struct incident *incident)
{
    return incident->until_ms == 0;
}

/* The length of the subject's namespace, or 0. */
size_t incident_namespace_len(const struct incident *incident);
bool incident_is_in(const struct incident *incident, const char *namespace_);

/* Returns whether `into` has changed. */
bool incident_merge(struct incident *into, const struct incident *from);

/* Returns NULL if there is none. */
const struct incident_delivery *incident_delivery_to(const struct incident *incident,
                                                     uint32_t webhook);
/* Keeps the later of two deliveries to one webhook. Returns whether the incident has changed. */
bool incident_record(struct incident *incident, struct incident_delivery delivery);

/* The concatenation of both parts is the whole. */
enum incident_part { INCIDENT_STATE = 1, INCIDENT_TEXT = 2, INCIDENT_WHOLE = 3 };

size_t incident_pack(const struct incident *incident, enum incident_part parts,
                     uint8_t out[INCIDENT_PACKED_MAX]);
MUST_CHECK bool incident_unpack(const uint8_t *value, size_t len, struct incident *ret_incident);

/* As problem_remedy. */
const char *incident_remedy(const struct incident *incident, char out[PROBLEM_REMEDY_MAX]);

/* One item of GET /v1/incidents without `deliveries`, as a new object. */
json_t *incident_show(const struct incident *incident);

#endif
