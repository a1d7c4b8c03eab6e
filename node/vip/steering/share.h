/*
 * The protocol that gives all nodes the bucket table of one virtual address. Pure.
 *
 * Only the holder writes the table. The other nodes report which version they have installed, and
 * in which buckets they may have connections. The holder takes the next step of a planned change
 * only when every row has the current version, and any mix of two adjacent versions reaches every
 * connection. A silent node loses its buckets without that wait, and no step waits for it.
 *
 * A Failover address has a table only while former holders have connections. It spreads no ports.
 *
 * In each turn, the caller feeds messages, calls share_tick, installs `table`, updates `local`, and
 * calls share_flush. Thread: one.
 */
#ifndef SKEIN_NODE_VIP_STEERING_SHARE_H
#define SKEIN_NODE_VIP_STEERING_SHARE_H

#include "node/vip/steering/share_table.h"
#include "node/vip/steering/steer_probe.h"

enum {
    SHARE_PAGE_BYTES = 1024,
    SHARE_MESSAGE_MAX = SHARE_PAGE_BYTES + 32,
    SHARE_PATIENCE_MS = 3000, /* more silence that is tolerated where it has a likely cause */
    SHARE_MEMORY_MS = 120000, /* for a table or a former holder about which nothing is heard */
};

/* What the control thread knows about this node. */
struct share_offer {
    bool is_shared;
    bool is_multipath;
    bool is_able;    /* to pass packets on, even if it is drained */
    uint32_t weight; /* 0: it wants no new connections */
    struct addr addr;
    uint64_t shards;
    struct steer_udp_routes udp_routes;
    struct steer_spread spread;
    uint32_t required_ports;          /* the first ones, without which a node gets no share */
    struct symptom_evidence evidence; /* the load, and the symptoms that need traffic */
    uint64_t evidence_ms;
};

/* The buckets in which the kernel has listed connections. */
struct share_scan {
    uint64_t began_ms; /* 0: there is no result */
    uint64_t ports;    /* the digest of the ports that it assumed */
    struct bucket_set used;
};

struct share_local {
    struct share_offer offer;
    uint64_t holder; /* 0: none */
    uint64_t term;
    uint32_t detection_ms; /* 0: the default */
    bool has_address;
    bool has_rules;
    struct share_health health;
};

/* The course of a row's symptom. */
struct share_case {
    unsigned suspicion; /* rises in each review in which the node stands out, and falls otherwise */
    unsigned relapses;
    uint64_t until_ms; /* its weight falls until then, and rises afterwards */
    uint64_t raised_ms;
    bool was_sound; /* before any weight was taken out */
};

enum { SHARE_LOAD_REVIEWS = 6 }; /* after which the loads reflect a change of the weights */

/* The holder's state of share_review. */
struct share_reviews {
    uint64_t due_ms;
    uint64_t former;                             /* holder */
    uint64_t removed[SHARE_LOAD_REVIEWS];        /* weight, the newest first */
    struct symptom_rate baseline[SYMPTOM_COUNT]; /* of the rows that were sound */
    bool has_baseline;
    uint64_t cleared_ms; /* from then on, their rates have no failures from before that */
    unsigned harmful;    /* consecutive reviews in which they were worse than that */
    unsigned retreats;
    uint64_t retreat_until_ms;   /* no weight is taken out until then */
    uint64_t inherited_until_ms; /* a symptom of the holder until then came with the address */
};

/* The holder's knowledge of a row. */
struct share_peer {
    uint64_t id;
    uint64_t heard_ms;    /* when it last confirmed the current table, or a newer one than before */
    uint64_t counter;     /* the highest of this term that it has reported */
    uint64_t answered_ms; /* when a probe last reached it */
    uint64_t pause_ms;    /* reports until then may have been sent before it announced a pause */
    uint64_t open_ms;     /* when it last listened on all spread ports */
    uint64_t probed_ms;   /* since when probes have had the chance to succeed */
    uint64_t passed_ms;   /* when its state was last other than SHARE_NO_PASSING */
    uint64_t failed_probes;   /* since then */
    struct bucket_set passed; /* ports, by the last probe */
    struct bucket_set failed;
    struct share_report report;
    struct share_case course;
};

/* The caller sets the first five members, and the rest starts as zero. */
struct sharing {
    uint64_t self;
    uint64_t key;
    void (*send)(void *ctx, uint64_t to, const uint8_t *bytes, size_t len); /* to 0: all members */
    void *ctx;
    struct share_local local;

    struct share_table table;
    uint64_t due_ms; /* of the next turn */

    struct bucket_set used;
    struct share_scan scans[2]; /* the newest first */
    uint64_t epoch_ms;
    uint64_t table_ms; /* when the table was last received or changed */
    uint64_t tick_ms;
    uint64_t send_ms; /* of the next report, or the holder's next table for all */
    uint64_t poll_ms;
    uint64_t ports_ms;          /* when the holder's ports last changed */
    uint64_t alone_ms;          /* when the holder last had no working path to any node */
    struct bucket_set filtered; /* the ports whose probes the holder's own firewall drops */
    struct share_reviews reviews;
    struct share_peer peers[SHARE_ROWS_MAX];
    uint8_t pages[SHARE_TABLE_BYTES_MAX]; /* of the table that is arriving */
};

/* ---- share.c ---- */

/* The key of the address that a message is about, or 0. */
uint64_t share_message_key(const uint8_t *bytes, size_t len);
void share_message(struct sharing *share, uint64_t from, const uint8_t *bytes, size_t len,
                   uint64_t now_ms);
void share_scanned(struct sharing *share, const struct share_scan *scan);
void share_flush(struct sharing *share, uint64_t now_ms);
void share_send_table(struct sharing *share, uint64_t to);

/* Replaces the table, for example with that of the previous process. */
void share_adopt(struct sharing *share, const struct share_table *table, uint64_t now_ms);
/* This node has stopped holding the address, and keeps its connections. */
void share_release(struct sharing *share, uint64_t now_ms);
/* The last report of this process. `returns`: the next process continues its connections. */
void share_leave(struct sharing *share, bool returns);

/* Whether packets may be passed to this node, so that it needs the address and the rules. */
bool share_is_involved(const struct sharing *share, uint64_t now_ms);
/* Whether the table of a shared address has stopped arriving. */
bool share_is_stale(const struct sharing *share, uint64_t now_ms);
/* Whether the state can be freed. */
bool share_is_over(const struct sharing *share, uint64_t now_ms);
uint32_t share_interval_ms(const struct sharing *share);

/* ---- share_holder.c ---- */

void share_tick(struct sharing *share, uint64_t now_ms);

enum share_handover { SHARE_FROM_FAILED, SHARE_FROM_PEER, SHARE_FROM_OLD_RELEASE };

/* This node is about to hold the address. `from` may be 0 with SHARE_FROM_FAILED. */
void share_take(struct sharing *share, uint64_t from, enum share_handover how, uint64_t now_ms);

/* These do nothing unless this node writes the table. */
void share_take_report(struct sharing *share, uint64_t from, const struct share_report *report,
                       uint64_t now_ms);
/* The verdict is about table.ports. */
void share_probed(struct sharing *share, uint64_t id, const struct steer_verdict *verdict,
                  uint64_t now_ms);
/* Probes could not be sent, so missing answers prove nothing for a while. */
void share_probes_missed(struct sharing *share, uint64_t now_ms);
void share_remove_node(struct sharing *share, uint64_t id, uint64_t now_ms);
/* Sends the table again to the rows that are late. */
void share_poll(struct sharing *share, uint64_t now_ms);

/* The node must have a row in share->table. */
struct share_peer *share_peer_of(struct sharing *share, uint64_t id, uint64_t now_ms);

static inline bool share_is_author(const struct sharing *share)
{
    return share->local.holder == share->self && share->table.version.author == share->self;
}

/* ---- share_review.c ---- */

/* Compares the nodes' health, and updates the diagnoses in `next`, which has no new rows. */
void share_review(struct sharing *share, struct share_table *next, uint64_t now_ms);
/* This node takes the address over. `former` is the previous holder's row, or NULL. */
void share_review_begin(struct sharing *share, const struct share_row *former, uint64_t now_ms);

/* ---- share_ports.c ---- */

/* The ports of the table that are in the list. */
struct bucket_set share_ports_among(const struct share_table *table,
                                    const struct steer_spread *list);
/* Whether the set has all ports that are spread. */
bool share_ports_cover(const struct share_table *table, const struct bucket_set *ports);
uint64_t share_required_digest(const struct share_offer *offer);
/* Lists the holder's ports in `next`. Returns whether they have changed. */
bool share_ports_update(struct sharing *share, struct share_table *next, uint64_t now_ms);
/* Sets their states from current reports, and returns those to spread. */
struct steer_spread share_ports_judge(const struct sharing *share, struct share_table *next,
                                      uint64_t now_ms);

#endif
