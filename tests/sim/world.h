/*
 * A small world for many cores: virtual time, a hostile network, disks, crashes; all from one seed.
 *
 * One queue of events ordered by (time, number). Datagrams are lost, doubled, delayed and so
 * reordered; streams keep order, stall with loss and break now and then; every message goes through
 * the real codec. A crash loses memory and what the disk has not committed. Nothing depends on
 * addresses or on real time, so a seed and its options replay exactly.
 */
#ifndef SKEIN_TESTS_SIM_WORLD_H
#define SKEIN_TESTS_SIM_WORLD_H

#include "gossip/core/message.h"
#include "gossip/net/codec.h"
#include "tests/sim/disk.h"
#include "tests/sim/memory.h"
#include "tests/sim/oracle.h"
#include "tests/sim/served.h"
#include "tests/support/chance.h"

enum {
    SIM_NODES_MAX = 1024,
    SIM_FACTS = 24,            /* that a node can say */
    SIM_GUARD_ROWS = 3,        /* that may vanish at once on a peer's word */
    SIM_FACT_GRAVES = 4,       /* few: forgetting must not hurt */
    SIM_SPREAD_MS = 10,        /* one step of the histogram */
    SIM_SPREAD_FROM_MS = 5000, /* by then all have started */
    SIM_SPREAD_STEPS = 1000,   /* the last one: that or longer */
    SIM_CHURN_KIND = 3,
    SIM_OBJECT_KIND = 2,
    SHELF_MAX = 4,
};

struct sim_options {
    uint64_t seed;
    size_t nodes;
    double loss;                    /* of datagrams, all the time */
    double faults;                  /* crashes, partitions and the like per second and 5 nodes */
    uint32_t keys;                  /* that clients write to */
    uint32_t writes;                /* per second, all nodes together */
    double facts;                   /* changes of what nodes say of themselves, likewise */
    size_t rollbacks;               /* nodes that run as version 0.2 after every second start */
    size_t old;                     /* so many nodes speak the wire format before facts */
    uint64_t hostile_ms;            /* how long faults and writes go on */
    uint64_t settle_ms;             /* how long the cluster may take to agree afterwards */
    struct gossip_settings timings; /* zeros: lan */
    bool calm;                      /* nothing happens but what the caller does (figures.c) */
    size_t starved;        /* slot + 1 of a node that is let run now and then only; 0: none */
    bool plain;            /* only writes that fit a datagram */
    size_t walled;         /* streams to so many nodes are refused, by a firewall */
    uint32_t page_records; /* deletion records per page; 0: as shipped */
    bool verbose;
};

struct sim_result {
    bool ok;
    char fault[512];
    uint64_t trace;      /* hash of everything that happened */
    uint64_t settled_ms; /* from the end of faults to agreement */
    uint64_t datagrams;
    uint64_t bytes; /* of datagrams and of messages on streams, unsealed */
    uint64_t stream_msgs;
    uint64_t acknowledged;
    uint64_t refused;
    uint64_t crashes;
    uint64_t cuts;           /* sessions that broke */
    uint64_t syncs;          /* sessions that completed */
    uint64_t repairs;        /* by audit */
    uint64_t concurrent;     /* writes that lost unseen, counted at each node that was told */
    uint64_t mistaken;       /* of these, seen by the winner's writer after all */
    uint64_t generations;    /* begun */
    uint64_t retired;        /* by each node for itself */
    uint64_t purged;         /* deletions forgotten */
    uint64_t lost_rows;      /* let go, or held back, on a peer's word */
    uint64_t stopped;        /* sessions that would have taken too many */
    uint64_t quarantined;    /* in the end, at the node with most */
    uint64_t false_deaths;   /* living members declared dead, counted at each that did */
    uint64_t healthy_deaths; /* of these, without the starved one on either side */
    /* Without faults: from durable at the origin to held by every node. */
    uint32_t spread[SIM_SPREAD_STEPS];
};

void sim_run(const struct sim_options *options, struct sim_result *ret_result);

/* skein_sim figures ...: see README.md. Returns the exit code. */
int figures_main(int argc, char **argv);

/* False: this build has no mutants, or not this one. */
bool sim_set_mutant(unsigned mutant);

/* The time in which that share of all writes reached everybody. */
double sim_spread_s(const struct sim_result *result, double share);

/* ---- inside ---- */

enum event_kind {
    EVENT_TICK = 1,
    EVENT_DATAGRAM,
    EVENT_ACCEPT, /* a stream reaches its other end */
    EVENT_OPENED, /* and is known to be open at ours */
    EVENT_DATA,
    EVENT_CLOSED,
    EVENT_DISK,
    EVENT_CLIENT,
    EVENT_FACT,
    EVENT_FAULT,
    EVENT_RESTART, /* a node that is down */
    EVENT_STOP,    /* a node that has left */
    EVENT_MEND,    /* a network cut ends */
    EVENT_CHECK,
    EVENT_HEAL, /* all faults end */
};

struct link;

struct event {
    uint64_t at;
    uint64_t no;
    enum event_kind kind;
    uint32_t epoch; /* of the node; other epochs ignore it */
    size_t node;
    size_t from;
    uint64_t id; /* DATAGRAM: sender, to_id; MEND: number of the cut */
    uint64_t to_id;
    struct link *link;
    unsigned side;  /* of the link that the event reaches */
    uint8_t *bytes; /* owned */
    size_t len;
};

struct link {
    struct link *prev;
    struct link *next;
    struct {
        size_t node;
        uint32_t epoch;
        uint64_t stream;
        uint64_t last_at; /* data towards this side keeps order */
        bool open;
    } side[2]; /* 0: opener */
    uint64_t to_id;
    size_t refs; /* events in the queue */
    bool broken;
    bool refused; /* nobody listens at the other end */
};

struct disk_op {
    struct disk_op *prev;
    struct disk_op *next;
    struct disk_batch *batch;
    uint64_t token;
};

/* The latest that a node knew of a member (of.generation 0) or of the writes of an origin. */
struct seen {
    UT_hash_handle hh;
    struct origin of;
    uint32_t generation;
    uint64_t count; /* incarnation, or frontier */
    uint64_t at;    /* last looked at */
};

/* shelf.c */
struct shelved {
    struct disk disk;
    size_t called;
};
struct shelf {
    struct shelved disks[SHELF_MAX];
    size_t count;
};

struct node {
    struct world *world;
    size_t slot;
    size_t called; /* it has the name of that slot's node: it runs with an old disk of it */
    char name[16];
    struct addr addr;
    struct gossip *core;  /* NULL: down */
    struct memory memory; /* of the core, and of what it said and wrote until it arrives */
    uint32_t epoch;
    bool gone;               /* for good */
    bool refuses;            /* its machine, streams: no node runs there, or a firewall is wrong */
    bool drops_streams;      /* a firewall drops its TCP packets in both directions */
    bool is_first;           /* it has no join addresses */
    uint64_t mono_behind_ms; /* its memory was reverted by so much */
    bool leaving;
    uint64_t paused_until;
    uint64_t tick_at;
    uint64_t next_stream;  /* inbound numbers */
    int64_t clock_ms;      /* its wall clock minus the true one ... */
    int64_t clock_drift;   /* ... and by how many thousandths it runs fast ... */
    uint64_t clock_at;     /* ... since then */
    uint64_t narrow_until; /* large datagrams from and to it vanish */
    struct disk disk;
    struct disk backup;
    bool has_backup;
    struct disk_batch *parts; /* of the open transaction */
    struct disk_op *ops;      /* not committed yet */
    uint64_t disk_free_at;
    uint64_t disk_slow_until;
    uint64_t disk_full_until;
    unsigned pause_checks;
    bool agreed;        /* its operator, to rows that vanish */
    size_t lost;        /* rows, on a peer's word, in the present event */
    uint64_t revision;  /* after its last event */
    struct seen *seen;  /* watch.c */
    uint64_t let_go[2]; /* members and origins, by its core, when it was last looked at */
    uint64_t sent;      /* messages, since it was last looked at */
    size_t most_stages; /* in that time */
    struct served served;
    uint64_t said[SIM_FACTS]; /* facts since its start: hash of the value; 0: none */
};

struct world {
    struct sim_options options;
    struct sim_result *result;
    struct rng rng;
    uint64_t now;
    uint64_t last_no;
    struct event **heap; /* owned array of owned events */
    size_t heap_count;
    size_t heap_size;
    struct node nodes[SIM_NODES_MAX];
    bool cut[SIM_NODES_MAX][SIM_NODES_MAX]; /* from, to */
    uint64_t cut_no;                        /* the present cut */
    struct link *links;
    struct codec_scratch scratch;
    struct buf out;
    struct oracle oracle;
    struct served_records records;
    size_t chunk_rows; /* of every core */
    bool calm;         /* faults are over */
    uint64_t heal_at;
    uint64_t agreed_at;    /* after that, and after the last return; 0: not yet */
    struct node *returned; /* with an old disk, after all had agreed ... */
    size_t returns;        /* ... for the so many-th time */
    struct shelf shelf;
    struct ready_run *ready;       /* ready.c; NULL: nodes serve from their start */
    struct write_history *history; /* damage.c; NULL in other scenarios */
    uint64_t last_id;              /* identities given */
};

struct gossip_now node_now(const struct node *node);
/* What its wall clock is wrong by now. */
int64_t node_clock_ms(const struct node *node);
void node_set_clock(struct node *node, int64_t ms, int64_t drift);

/* world.c: a run in steps */
struct world *world_new(const struct sim_options *options, struct sim_result *result);
void world_run(struct world *world, uint64_t until);
void world_free(struct world *world);

/* events.c */
struct event *world_push(struct world *world, uint64_t at, enum event_kind kind);
/* One that exists, back into its place. */
void world_queue(struct world *world, struct event *event);
struct event *world_pop(struct world *world);
void world_clear(struct world *world);

/* net.c */
uint64_t net_delay(struct world *world);
void net_send(void *ctx, const struct addr *to, uint64_t to_id, const struct gossip_msg *msg);
void net_stream_open(void *ctx, uint64_t stream, const struct addr *to, uint64_t to_id);
void net_stream_send(void *ctx, uint64_t stream, const struct gossip_msg *msg);
void net_stream_close(void *ctx, uint64_t stream);
void net_event(struct world *world, struct event *event);
void net_node_died(struct world *world, const struct node *node);
void net_link_unref(struct world *world, struct link *link);

/* node.c */
void node_start(struct node *node);
void node_crash(struct node *node);
/* gossip_write has just accepted a write. */
void node_wrote(struct node *node);
uint64_t node_floor(const struct node *node);
void node_disk_event(struct node *node);
void node_require_held(struct world *world);
/* The numbers of all writes that anybody knows now are taken: images of disks may be anywhere. */
void node_take_numbers(struct world *world);
/* Its disk is there again, and what it holds counts. */
void node_require_disk(struct node *node);

/* shelf.c */
/* A node crashes, and its disk goes to the shelf; old: one from there takes its place, if there is
 * any. */
void shelf_exchange(struct node *node, bool old);
/* One of the disks there counts a write of this number as seen. */
bool shelf_knows(const struct world *world, const struct dot *dot);
void shelf_deinit(struct shelf *shelf);

/* watch.c */
void watch_node(struct node *node);
/* All have agreed for a while: what it holds is what there is, however much there was. */
void watch_at_rest(struct node *node);
/* It stopped: what was in memory may come back older, what is its own may not. lost: nor is its
 * disk what it was. */
void watch_stopped(struct node *node, bool lost);

/* facts.c */
static inline bool node_is_old(const struct node *node)
{
    return node->slot < node->world->options.old;
}
void facts_change(struct world *world);
void facts_heard(void *ctx, uint64_t member, uint16_t topic, const void *key, size_t key_len,
                 const void *value, size_t value_len);
bool facts_agree(struct world *world, char *why, size_t size);

/* faults.c */
void fault_strike(struct world *world);
/* A node that has a backup crashes and comes back with it. */
void fault_restore(struct world *world, struct node *node);
/* All have agreed: backups are made, and clients write on. */
void fault_go_on(struct world *world);
/* A node, or one that was gone for good, comes back with a disk that nobody counts on any more.
 * NULL: there is none. */
struct node *fault_return(struct world *world);
void fault_client(struct world *world);
void fault_write(struct node *node);

#endif
