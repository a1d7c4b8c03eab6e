/*
 * The protocol that gives all nodes the bucket table of one virtual address. Pure.
 *
 * Only the holder writes the table. The other nodes report which version they have installed, and
 * in which buckets they may have connections. The holder takes the next step of a planned change
 * only when every row has the current version, and any mix of two adjacent versions reaches every
 * connection. Only the buckets of a silent node move without that wait.
 *
 * A Failover address has a table only while former holders have connections. It spreads no ports.
 *
 * In each turn, the caller feeds messages, calls share_tick, installs `table`, updates `local`, and
 * calls share_flush. Thread: one.
 */
#ifndef SKEIN_NODE_VIP_SHARE_H
#define SKEIN_NODE_VIP_SHARE_H

#include "node/vip/share_table.h"
#include "node/vip/steer_probe.h"

enum {
    SHARE_PAGE_BYTES = 1024,
    SHARE_MESSAGE_MAX = SHARE_PAGE_BYTES + 32,
    SHARE_PATIENCE_MS = 3000, /* more silence that is tolerated where it has a likely cause */
    SHARE_MEMORY_MS = 120000, /* for a table or a former holder about which nothing is heard */
};

/* What the control thread knows about this node. */
struct share_offer {
    bool is_shared;
    uint32_t weight; /* 0: it wants no new connections */
    struct addr addr;
    uint64_t shards;
    struct steer_udp_routes udp_routes;
    struct steer_spread spread;
    uint32_t required_ports; /* the first ones, without which a node gets no share */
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
};

/* The holder's knowledge of a row. */
struct share_peer {
    uint64_t id;
    uint64_t heard_ms;      /* when it last confirmed the current table */
    uint64_t pause_ms;      /* reports until then may have been sent before it announced a pause */
    uint64_t open_ms;       /* when it last listened on all spread ports */
    uint64_t probed_ms;     /* since when probes have had the chance to succeed */
    uint64_t passed_ms;     /* when its state was last other than SHARE_NO_PASSING */
    uint64_t failed_probes; /* since then */
    struct bucket_set passed; /* ports, by the last probe */
    struct bucket_set failed;
    struct share_report report;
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
    uint64_t ports_ms; /* when the holder's ports last changed */
    uint64_t alone_ms; /* when the holder last had no working path to any node */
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

static inline bool share_is_author(const struct sharing *share)
{
    return share->local.holder == share->self && share->table.version.author == share->self;
}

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
