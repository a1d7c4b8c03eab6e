/*
 * The VirtualAddress objects as this node sees them: whether it can hold each, and why not.
 *
 * Pure but for the look-ups that its caller gives it. An address that two objects name belongs to
 * the older one. The key names object and address: another address under the same name is another
 * claim. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_FAILOVER_VIPS_SET_H
#define SKEIN_NODE_CONTROL_FAILOVER_VIPS_SET_H

#include "node/base/addr.h"
#include "node/control/cluster/objects.h"
#include "node/vip/anycast.h"
#include "node/vip/claim.h"

enum { VIPS_PROBLEM_MAX = 240 }; /* bytes, NUL included */

/* What an entry keeps while its key stays the same. */
struct vip_entry_state {
    uint64_t holders;         /* identifies who held it at the last survey; 0: no node */
    uint64_t other_gains;     /* how many gain commands have ended on other members */
    bool has_other_holder;    /* another member that is ready holds this anycast address */
    uint64_t bridge_until_ms; /* its mode was Anycast; it stays on `lo` until then; 0: it was not */
    char anycast_problem[ANYCAST_PROBLEM_MAX];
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
    bool is_duplicate; /* an older object has the address */
    bool is_reserved;  /* a member or the network needs the address; see vips_reserved.c */
    bool is_routed;    /* it is written as /32 or /128 */
    bool able;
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

/* The key of an object's address in the Failover mode. Never 0. */
uint64_t vips_key(const char *id, const struct addr *addr);

/* The modes have different keys, so that a holder's fact never counts as a claim. */
uint64_t vips_key_of_other_mode(uint64_t key);

#endif
