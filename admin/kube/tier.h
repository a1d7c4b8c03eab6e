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
    json_t *settings;          /* the Settings object, or NULL */
    uint64_t list_changes;     /* counts the events of AddressLists */
    bool lacks_proxy_protocol; /* as the surveyed node reports */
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

/* ---- writer.c ---- */

/*
 * Carries out the plan of the ledger, one batch at a time. An apply is atomic, so a refused batch
 * is sent again without the objects that caused the refusal, and without those that wait for them.
 */

struct writer {
    struct tier *tier;
    struct transfer transfer;
    struct entry **plan; /* NULL while idle */
    size_t count, done;
    size_t batch; /* entries in flight, from plan[done] */
    size_t limit; /* on the next batch while searching for a bad object; otherwise 0 */
    uint64_t no_ack_until_ms;
    uint64_t writes;
};

/* Starts on the pending writes, if there are any. Desired state must not change until they end. */
void writer_begin(struct writer *writer);
void writer_step(struct writer *writer, uint64_t now);
void writer_end(struct writer *writer);

/* ---- settings_writer.c ---- */

/*
 * Keeps some fields of the Settings object as the controller wants them, and leaves the others to
 * the administrator. The Kubernetes object overrides --http3 and hand-written fields. The ConfigMap
 * of ingress-nginx only fills in a field that is absent.
 */

struct settings_writer {
    struct tier *tier;
    bool http3;
    json_t *wanted; /* as in kube_sink.settings */
    struct transfer transfer;
    struct transfer status_transfer; /* reads the warnings again, from refresh_ms on */
    uint64_t refresh_ms;
    bool is_writing;   /* the transfer is the write, and not the readiness check before it */
    bool skips_object; /* the node has just refused the Kubernetes object */
    uint64_t changes;  /* of wanted */
    uint64_t sent_state, written_state; /* digests of the inputs of a write */
    uint64_t due_ms, retry_ms; /* the earliest next write; the next one after a refusal, or 0 */
};

void settings_writer_want(struct settings_writer *writer, json_t *wanted);
/* For the leader, when the objects that Settings may name are written. */
void settings_writer_step(struct settings_writer *writer, uint64_t now);
void settings_writer_stop(struct settings_writer *writer);
bool settings_writer_is_pending(const struct settings_writer *writer);

/* Whether the stored Settings have trustedProxies that do not come from a ConfigMap. */
bool settings_have_own_proxies(const struct tier *tier);

#endif
