/*
 * The session with one Skein node at a time. It mirrors the objects into the ledger, and surveys
 * what has no watch events: admission and addresses. Any failure starts a session with the next
 * node.
 */
#ifndef SKEIN_ADMIN_KUBE_TIER_H
#define SKEIN_ADMIN_KUBE_TIER_H

#include "admin/kube/ledger.h"

enum tier_state { TIER_DOWN, TIER_CONNECTING, TIER_LISTING, TIER_READY };

/* A series of paged lists. */
struct tier_reader {
    struct transfer transfer;
    size_t position;
    char *next_page;
};

struct tier {
    const struct remote *nodes;
    size_t node_count, current;
    struct ledger *ledger;
    struct kube *model; /* receives the Shards */
    struct addresses *addresses;
    json_t *holdings; /* of Gateways, by the managed Listener or route that records them */
    bool holdings_changed;
    json_t *settings; /* the Settings object, or NULL */
    enum tier_state state;
    struct transfer watch;
    struct tier_reader list, survey;
    uint64_t surveys_started, surveys_done;
    uint64_t survey_began_ms, survey_ended_ms;
    uint64_t due_ms; /* of the next session, or the deadline of the watch */
    uint64_t failed_ms, failures, recent_failures;
    bool refuses_writes; /* the last write failed for a reason other than its content */
};

void tier_step(struct tier *tier, uint64_t now);

/* While a replica does not write, it follows the stored holdings instead of deciding on its own. */
void tier_publish_holdings(struct tier *tier, bool follows);

/* Starts a survey if one is due. Call it only when no write is pending. */
void tier_survey(struct tier *tier, bool is_awaited, uint64_t now);

/* Makes statuses wait for a new survey. */
void tier_discard_survey(struct tier *tier);
void tier_fail(struct tier *tier, const char *problem, uint64_t now);
void tier_close(struct tier *tier);

#endif
