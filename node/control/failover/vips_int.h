/*
 * What the files of virtual addresses share: vips.c (life, turns), vips_facts.c (what we tell and
 * log), vips_status.c (what people see).
 */
#ifndef SKEIN_NODE_CONTROL_FAILOVER_VIPS_INT_H
#define SKEIN_NODE_CONTROL_FAILOVER_VIPS_INT_H

#include "gossip/core/forget.h"
#include "gossip/core/gossip.h"
#include "node/base/addr.h"
#include "node/control/cluster/objects.h"
#include "node/control/failover/vips.h"
#include "node/control/module/module.h"
#include "node/keeper/link/beat_link.h"
#include "node/net/open_sockets.h"
#include "node/vip/beat_thread.h"
#include "node/vip/claims/claim.h"
#include "node/vip/links/anycast.h"

#include <uv.h>

/*
 * The VirtualAddress objects as this node sees them: whether it can hold each, and why not.
 *
 * Pure but for the look-ups that its caller gives it. An address that two objects name belongs to
 * the older one. The key names object and address: another address under the same name is another
 * claim. Thread: the control thread.
 */

enum { VIPS_PROBLEM_MAX = 240 }; /* bytes, NUL included */

/* What an entry keeps while its key stays the same. */
struct vip_entry_state {
    uint64_t holders;         /* identifies who held it at the last survey; 0: no node */
    uint64_t other_gains;     /* how many gain commands have ended on other members */
    bool has_other_holder;    /* another member that is ready holds this anycast address */
    uint64_t bridge_until_ms; /* its mode was Anycast; it stays on `lo` until then; 0: it was not */
    struct fitness_duty duty; /* its peers are the other able members, as of the last survey */
    bool yields;              /* a fitter node can hold it */
    bool is_unfit;     /* that is so even without a symptom, whose effect on the share is bounded */
    bool is_announced; /* a multipath address is on `lo` */
    enum gateway_state gateway;
    uint64_t cut_ms;                  /* when `gateway` last became worse */
    struct gateway_evidence evidence; /* for `gateway` */
    enum address_use use;
    uint64_t held_ms; /* when this node was last seen to hold it; 0: never */
    uint64_t use_due_ms;
    struct share_scan scan;
    struct addr link_addr; /* of a shared address: this node's own on the same interface */
    uint64_t link_addr_due_ms;
    size_t port_count; /* of a shared address: the ports that this node serves there */
    char anycast_problem[ANYCAST_PROBLEM_MAX];
    uint64_t passed_packets, passed_bytes; /* as last read from the keeper */
};

struct vip_entry {
    char *id; /* the object's name; owned */
    uint64_t key;
    struct addr addr;
    uint64_t created_hlc;
    char link[17]; /* its interface here; "": none */
    int ifindex;
    enum claim_quorum quorum;
    uint64_t detection_ms; /* 0: unset */
    bool anycast;
    bool is_shared;
    bool is_by_client;
    bool is_multipath;
    bool is_duplicate; /* an older object has the address */
    bool is_reserved;  /* a member or the network needs the address; see vips_reserved.c */
    bool is_routed;    /* it is written as /32 or /128 */
    bool able;
    bool is_unselected; /* `problem` is that a selector excludes this node */
    bool preferred;
    char problem[VIPS_PROBLEM_MAX]; /* why it is not able; "" when it is */

    /* Of the latest report of the beat thread. */
    struct claim_view view; /* view.key 0: none yet */
    uint64_t since_wall_ms; /* we hold it since; 0: we do not */
    struct vip_entry_state state;
};

struct vips_set {
    struct vip_entry *entries; /* ascending keys */
    size_t count;
    size_t left_out; /* objects beyond CLAIM_VIPS_MAX */
};

/* What this node is. */
struct vips_self {
    Skein__Pair *const *labels; /* in force */
    size_t label_count;
    const char *cannot; /* why this node can hold no address at all; NULL: it can */
    /* As vip_link_find. */
    int (*link_find)(const struct addr *address, const char *name, char ret_name[17],
                     int *ret_ifindex, struct err_info *err);
    /* As vip_link_find_default; may be NULL. */
    int (*default_link_find)(const struct addr *address, char ret_name[17], int *ret_ifindex,
                             struct err_info *err);
    uint64_t now_ms;
};

/* Build anew from the objects; views and moments are taken over from `before` (emptied by this). */
void vips_set_build(struct vips_set *set, struct objects *objects, const struct vips_self *self,
                    struct vips_set *before);
void vips_set_deinit(struct vips_set *set);

/* NULL: none. */
struct vip_entry *vips_set_find(const struct vips_set *set, uint64_t key);
struct vip_entry *vips_set_named(const struct vips_set *set, const char *id);

/* The modes have different keys, so that a holder's fact never counts as a claim. */
uint64_t vips_key_of_other_mode(uint64_t key);

/*
 * From what members say to the world that the beat thread decides in.
 *
 * Pure. Thread: the control thread.
 */

/* Since when members are up and ready, kept from one world to the next. */
struct vips_steady {
    uint64_t id;
    uint64_t since_ms;
    uint64_t fact_ms; /* when its fact with the next two values was last present */
    uint64_t start;
    struct beat_member route;
};

struct vips_candidacy {
    uint64_t key;
    uint64_t fact_ms;
    struct claim_candidate candidate;
};

struct vips_memory {
    struct vips_steady *steady;
    size_t count;
    struct vips_candidacy *candidacies;
    size_t candidacy_count;
};

void vips_memory_deinit(struct vips_memory *memory);

/* ready: this node serves and takes addresses. Never NULL; for beat_link_world. */
struct beat_world *vips_world_new(const struct gossip *core, const struct vips_set *set, bool ready,
                                  struct vips_memory *memory, uint64_t now_ms);

/* The key of a fact about an address, and back: 0 when it is none. */
enum { VIPS_FACT_KEY_BYTES = 8 };
void vips_fact_key(uint64_t key, uint8_t ret_bytes[VIPS_FACT_KEY_BYTES]);
uint64_t vips_fact_key_of(const void *bytes, size_t len);

/* ---- shared state ---- */

enum { VIPS_COMMAND_TEXT_MAX = 200 };

struct vips_move {
    struct vips_move *prev, *next;
    uint64_t key;
    uint64_t to;
    uint64_t deadline_ms;
    admin_done done;
    void *arg;
};

struct vips {
    struct control *control;
    bool attached;
    const struct open_sockets *sockets;
    uint64_t self;
    struct beat_keys *keys;
    uv_async_t wake; /* a report is there */

    struct beat_link *thread;    /* NULL: no object yet, or it could not be started */
    uint64_t start;              /* drawn with the thread */
    char address[ADDR_TEXT_MAX]; /* where beats of others arrive */
    uint16_t port;               /* of our data plane; 0: none */
    int fd;                     /* the heartbeat socket, of which the keeper has a copy; -1: none */
    struct beat_legacy *legacy; /* from the previous process; NULL: none */
    struct leftovers *leftovers;
    bool has_leftovers; /* that the keeper has not removed yet; no world is posted meanwhile */
    struct rule_support *rule_support;
    uint64_t thread_tried_ms;
    uint64_t keeper_replacements;  /* at that time */
    char cannot[VIPS_PROBLEM_MAX]; /* why this node can hold nothing; "": it can */
    bool can_known;                /* the thread told whether it can act */
    bool draining;
    bool is_reserve; /* see struct fitness_verdict */

    struct vips_set set;
    struct vips_memory memory;
    struct beat_report *report; /* the latest; NULL: none yet */
    struct vips_move *moves;
    struct vips_samples *samples; /* NULL until an address is shared */
    bool objects_changed;
    bool world_changed;
    bool facts_changed;
    uint64_t set_ms; /* last build */
    uint64_t set_cost_ms;
    uint64_t world_ms; /* last world */
    uint64_t world_cost_ms;
    uint64_t events_left_out;
    uint64_t missed; /* the holder whose heartbeats stopped last */
    uint64_t missed_ms;
    uint64_t use_due_ms;

    uv_timer_t timer;     /* makes the loop turn when something is due */
    uint64_t withdraw_ms; /* see vips_withdraw; 0: the node is ready */
    bool keeps_last;
    uint64_t withdrawn_ms; /* when an anycast address was last removed; 0: never */

    struct vips_job *jobs; /* of commands, by IP address */
    size_t jobs_running;
    uint64_t jobs_due_ms;
    size_t members_up; /* when the jobs last followed the entries */
    uint64_t command_runs;
    uint64_t command_failures;

    uint64_t majority_due_ms;
    struct gossip_peak peak;
    struct recovery *recovery;
    char *risk; /* the warning that was logged last; NULL: none applies */
};

/* ---- vips.c ---- */

/* Derives the address that peers send heartbeats to from the socket's and from the settings. */
void vips_advertise(struct vips *vips, const struct addr *bound);

/* ---- vips_facts.c ---- */

/* Tell the cluster how we are reached, and what we are to each address. */
void vips_publish(struct vips *vips);
/* Facts of addresses that are no more. */
void vips_unpublish(struct vips *vips);
/* What a member says of an address; false: nothing. */
struct vips_told {
    bool able;
    bool is_unselected;
    bool yields;
    bool is_announced;
    uint32_t gateway;
    bool holds;
    uint64_t term;
    uint64_t since_wall_ms;
    uint64_t standbys[2];
    struct claim_deaf deaf;
    char link[17];
    char problem[VIPS_PROBLEM_MAX];
    char command[VIPS_COMMAND_TEXT_MAX];
    bool command_pending;
    uint32_t gains;
};
bool vips_told_read(const struct vips *vips, uint64_t key, uint64_t member,
                    struct vips_told *ret_told);

/* A report came: events to the log, views to the entries. */
void vips_take_report(struct vips *vips, struct beat_report *report);

/* The thread is gone with its keeper, so this node holds nothing. */
void vips_forget_reports(struct vips *vips);

/* A member's name, or its id in hexadecimal. */
enum { VIPS_NAME_MAX = 64 };
const char *vips_member_name(const struct vips *vips, uint64_t id, char out[VIPS_NAME_MAX]);

/* ---- vips_anycast.c ---- */

/* Lists the anycast and multipath addresses in the world. */
void vips_add_anycast(const struct vips *vips, struct beat_world *world, uint64_t now_ms);
void vips_take_anycast(struct vips *vips, const struct beat_report *report);
bool vips_holds_anycast(const struct vips *vips);
/* True if the node is not ready and keeps the address because no other node has it. */
bool vips_is_last_holder(const struct vips *vips, const struct vip_entry *entry);

/* True while this node keeps a former anycast address on `lo` for its first owner. */
bool vips_is_bridging(const struct vips *vips, const struct vip_entry *entry, uint64_t now_ms);

/* ---- vips_shared.c ---- */

void vips_add_offers(struct vips *vips, struct beat_world *world, uint64_t now_ms);
/* Call it before the report replaces vips->report. */
void vips_take_shares(struct vips *vips, const struct beat_report *report);
/* Of the latest report, or NULL. */
const struct beat_share_view *vips_share_view(const struct vips *vips, uint64_t key);
/* Whether another holder still sends new connections to this node. */
bool vips_has_buckets(const struct vips *vips);
/* Whether this node may have connections in buckets that it does not own. */
bool vips_keeps_other_buckets(const struct vips *vips, const struct beat_share_view *view);
/* A member's part of the new connections, from 0 to 1. */
double vips_share_of(const struct vips *vips, const struct vip_entry *entry, uint64_t member);
/* Writes a member's symptom and returns true, if it has one. */
bool vips_diagnosis_problem(const struct vips *vips, const struct vip_entry *entry, uint64_t member,
                            char out[VIPS_PROBLEM_MAX]);
/* Writes why this node cannot share the address, if there is a reason. */
void vips_share_problem(const struct vips *vips, const struct vip_entry *entry,
                        char out[VIPS_PROBLEM_MAX]);
void vips_share_warnings(const struct vips *vips, const struct vip_entry *entry,
                         struct claim_deaf deaf, Skein__VirtualAddressStatus *status);
void vips_share_metrics(const struct vips *vips, struct buf *out);

/* ---- vips_samples.c ---- */

/* Completes the world's offers. */
void vips_add_evidence(struct vips *vips, struct beat_world *world, uint64_t now_ms);

/* ---- vips_symptoms.c ---- */

/* Counts a symptom of this node like a failing link. */
void vips_add_symptom(const struct vips *vips, const struct vip_entry *entry,
                      struct fitness_duty *duty);
/* Continues a sentence that begins with the node's name. NULL: it has no symptom. Use mem_free. */
char *vips_diagnosis_text(const struct share_row *row);
/* Describes a loss of echoes for which no node is to blame, or returns "". */
const char *vips_common_loss_text(const struct beat_share_view *view);

/* ---- vips_reserved.c ---- */

/* Makes this node unable to hold the addresses that a member or the network needs. */
void vips_exclude_reserved(struct vips *vips);

/* ---- vips_holders.c ---- */

/* Reads the members' facts into the entries' state, and reports moves. */
void vips_follow_holders(struct vips *vips);

/* ---- vips_commands.c ---- */

struct vips_command_state {
    char text[VIPS_COMMAND_TEXT_MAX]; /* "": no command has run */
    bool is_pending;
    bool is_failing;
    uint32_t gains;
};

/* Turns changes of the entries into events. */
void vips_commands_follow(struct vips *vips);
/* Collects results and starts what is due; sets jobs_due_ms. */
void vips_commands_turn(struct vips *vips, uint64_t now_ms);
/* Kills what runs and forgets all events. */
void vips_commands_stop(struct vips *vips);
void vips_command_state(const struct vips *vips, const struct vip_entry *entry,
                        struct vips_command_state *ret_state);
/* True until the gain command of the address's owner has succeeded. */
bool vips_owner_is_gaining(const struct vips *vips, const struct vip_entry *entry);
void vips_commands_metrics(const struct vips *vips, struct buf *out);

/* ---- vips_holders.c ---- */

/* Whether a member counts toward the majority of a claim. */
bool vips_member_counts(const struct gossip_member *member);

struct vips_census {
    size_t members; /* that count */
    size_t up;      /* alive or suspect */
};
struct vips_census vips_census(const struct vips *vips);
/* True if one more failure leaves too few members to claim the address. */
bool vips_is_at_risk(const struct vip_entry *entry, struct vips_census census);
/* The warning for such an address. Use mem_free. */
char *vips_risk_text(const struct vips *vips, struct vips_census census);
/* Logs that warning and forgets dead members. Call in each turn, with or without addresses. */
void vips_watch_majority(struct vips *vips, bool serving);

/* ---- vips_status.c ---- */

/* What is wrong with an address here and what to do; "" nothing. Returns out. */
const char *vips_problem_text(const struct vips *vips, const struct vip_entry *entry,
                              char out[VIPS_PROBLEM_MAX]);

/* Hooks of the module. */
void vips_metrics(const void *self, struct buf *out);
void vips_problems(void *self, struct findings *findings);

#endif
