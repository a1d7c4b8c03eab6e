/*
 * The bucket table of a virtual address, and its encoding. Pure.
 *
 * Each bucket has one owner, which gets its new connections, and any number of keepers, which may
 * have older ones. The holder of the address owns STEER_REST.
 */
#ifndef SKEIN_NODE_VIP_STEERING_SHARE_TABLE_H
#define SKEIN_NODE_VIP_STEERING_SHARE_TABLE_H

#include "node/vip/steering/steer.h"
#include "node/vip/steering/symptom.h"

enum {
    SHARE_ROWS_MAX = STEER_NODES_MAX - 1, /* a plan also lists a node that has no row */
    SHARE_NODES_MAX = SHARE_ROWS_MAX - 1, /* leaves a row for the next holder */
    SHARE_TABLE_BYTES_MAX = 6144,
    SHARE_REPORT_BYTES_MAX = 224,
    SHARE_STEPS = 8, /* in which a node with a symptom loses its weight */
};

/* Also holds indexes into share_table.ports. */
struct bucket_set {
    uint8_t bytes[STEER_BUCKETS / 8 + 1];
};

static inline bool bucket_set_has(const struct bucket_set *set, size_t bucket)
{
    return (set->bytes[bucket / 8] >> bucket % 8 & 1) != 0;
}

static inline void bucket_set_add(struct bucket_set *set, size_t bucket)
{
    set->bytes[bucket / 8] |= (uint8_t)(1U << bucket % 8);
}

void bucket_set_merge(struct bucket_set *set, const struct bucket_set *other);
void bucket_set_fill(struct bucket_set *set);
size_t bucket_set_count(const struct bucket_set *set);

/* Why a node gets no buckets. The numbers are part of the encoding. */
enum share_state {
    SHARE_ACTIVE = 0,
    SHARE_PROBING,
    SHARE_NO_PASSING,
    SHARE_PORT_BLOCKED,
    SHARE_NO_REPLY, /* the last of the states that the path probe decides */
    SHARE_UNWILLING,
    SHARE_SILENT,
    SHARE_OTHER_PORTS,
    SHARE_OTHER_SHARDS,
    SHARE_NO_RULES,
    SHARE_OLD_RELEASE, /* a former holder that sends no reports */
    SHARE_STATE_COUNT,
};

/* Why a node keeps more weight than its symptom calls for. The numbers are part of the encoding. */
enum share_restraint {
    SHARE_UNRESTRAINED = 0,
    SHARE_HARMFUL,   /* the other nodes began to fail when they got its clients */
    SHARE_NO_ROOM,   /* the other nodes could not take its clients */
    SHARE_COMMON,    /* most nodes have the symptom */
    SHARE_OF_HOLDER, /* it came with the address from the previous holder */
    SHARE_RESTRAINT_COUNT,
};

struct share_diagnosis {
    enum symptom symptom;
    uint8_t percent;   /* of its trials that have failed */
    uint8_t reduction; /* of its weight, up to SHARE_STEPS */
    enum share_restraint restraint;
};

struct share_row {
    uint64_t id;
    struct addr addr; /* on the interface of the virtual address; unset: its cluster address */
    enum share_state state;
    struct steer_port port; /* that failed the probe */
    uint32_t weight;
    struct bucket_set owns;
    struct bucket_set keeps; /* includes `owns` */
    bool is_absent;          /* SHARE_SILENT, and its kernel has stopped answering too */
    bool is_filtered;        /* its firewall drops the packets that it passes on */
    uint16_t mtu;            /* see steer_link_mtu */
    struct share_diagnosis diagnosis;
};

/* A port of the holder. It is spread while its state is SHARE_ACTIVE. */
struct share_port {
    struct steer_port port;
    enum share_state state;
    uint64_t node; /* that cannot serve it */
};

struct share_version {
    uint64_t author;
    uint64_t term;
    uint64_t counter;
};

struct share_table {
    struct share_version version;
    uint32_t epoch; /* changes whenever new connections may go to other nodes than before */
    struct steer_spread spread;
    bool is_multipath; /* all nodes receive packets from clients, and pass them on */
    size_t port_count;
    struct share_port ports[STEER_PORTS_MAX];
    size_t count;                          /* 0: there is no table */
    struct share_row rows[SHARE_ROWS_MAX]; /* ascending IDs */
};

/* What a node has measured. All zero is unknown, as for release 0.5. */
struct share_health {
    struct symptom_evidence evidence;
    uint16_t mtu;
    bool is_filtered;
    bool loses_small_echoes;       /* not encoded */
    bool reaches_holder;           /* its probes pass on all ports that it tests */
    struct steer_port holder_port; /* one on which they fail, or 0 */
};

/* What a node tells the holder. */
struct share_report {
    struct share_version version; /* of the table that it has installed */
    struct addr addr;
    uint32_t weight; /* 0: it wants no new connections */
    uint64_t ports;  /* digests of its required ports and its Shards */
    uint64_t shards;
    bool has_address;
    bool has_rules;
    bool is_pausing; /* an upgrade in place interrupts its reports */
    struct bucket_set used;
    struct bucket_set open; /* the ports of the table on which it listens */
    struct share_health health;
};

static inline bool share_version_equal(const struct share_version *a, const struct share_version *b)
{
    return a->author == b->author && a->term == b->term && a->counter == b->counter;
}

uint64_t share_ports_digest(const struct steer_spread *spread);

/* ---- share_table.c ---- */

/* Returns NULL if the node has no row. */
struct share_row *share_table_find(const struct share_table *table, uint64_t id);
/* The table must have room. Both functions move other rows. */
struct share_row *share_table_add(struct share_table *table, uint64_t id);
void share_table_remove(struct share_table *table, struct share_row *row);

/* Owned buckets, without STEER_REST. */
size_t share_row_buckets(const struct share_row *row);

/* Whether clients' packets should enter the tier at other nodes, because of the row's symptom. */
bool share_row_is_bad_entry(const struct share_row *row);
/* Whether a row that owns buckets is no bad entry. */
bool share_table_has_good_entry(const struct share_table *table);

/* Gives STEER_REST to the author, and each bucket without an owner to a node that has too few. */
void share_table_assign_vacant(struct share_table *table);
/* The two steps toward the nodes' weights: future owners become keepers, and then owners. */
void share_table_prepare_moves(struct share_table *table);
void share_table_commit_moves(struct share_table *table);

/* ---- share_wire.c ---- */

/* The decoders return RC_INVALID. They ignore further bytes, which a later release may add. */
size_t share_table_encode(const struct share_table *table, uint8_t out[SHARE_TABLE_BYTES_MAX]);
MUST_CHECK int share_table_decode(const uint8_t *bytes, size_t len, struct share_table *ret_table);
size_t share_report_encode(const struct share_report *report, uint8_t out[SHARE_REPORT_BYTES_MAX]);
MUST_CHECK int share_report_decode(const uint8_t *bytes, size_t len,
                                   struct share_report *ret_report);

#endif
