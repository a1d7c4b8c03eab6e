/*
 * Shards: which routes and which nodes they select, and who owns what.
 *
 * A route is in every shard that selects it; a host, or the port of a TcpRoute, is owned by the
 * owners of all shards that its routes are in. Everything here is a function of the Shard and
 * Namespace objects and of the members that count, so that all nodes agree. Without Shard objects
 * nothing of this is asked. Thread: the control thread; no clocks, no data plane.
 */
#ifndef SKEIN_NODE_CONTROL_CLUSTER_SHARDS_H
#define SKEIN_NODE_CONTROL_CLUSTER_SHARDS_H

#include "node/control/cluster/owner_view.h"
#include "node/place/place.h"
#include "proto/object.h"

enum {
    SHARDS_MAX = 64, /* that are in force: the oldest; a mask has a bit for each */
    SHARD_OWNERS_SHOWN = 64,
};

struct selector;

/* One Shard in force. */
struct shard {
    const struct object *object; /* NULL: it is gone, until shards_rebuild */
    char *id;
    uint64_t order; /* a hash of the id: what masks of different times have in common */
    struct selector *routes;
    struct selector *namespaces;
    struct selector *nodes;
    bool unsound;            /* written by a node with other rules: it selects nothing */
    struct place *place;     /* NULL: nothing was placed yet */
    struct place *before;    /* of the view or the objects before; NULL: none */
    struct place *with_self; /* in mode Refuse, while this node does not count: as if it did */
    bool all;                /* all members own each host, then and now */
    bool all_moved;          /* with `all`: there is one that was not there before */
    size_t node_count;       /* members that it selects and that count */

    /* Kept up by who places hosts. */
    size_t route_count;
    size_t host_count;
    size_t moved; /* hosts that got another owner by the last change */
    uint64_t moved_total;
    uint64_t moved_wall_ms; /* when; 0: never */
};

struct shards {
    struct shard *list[SHARDS_MAX]; /* oldest first */
    size_t count;
    size_t left_out; /* Shard objects beyond SHARDS_MAX */
    struct shard_object *objects;
    struct namespace_labels *namespaces;
    const struct object **addresses; /* all VirtualAddresses */
    size_t address_count;
    uint64_t version; /* rises with each shards_rebuild */

    /* Masks; see shard_exposure.h. */
    uint64_t refusing;      /* in mode Refuse */
    uint64_t isolating;     /* of those, the ones with a nodeSelector */
    uint64_t owners_only;   /* the ones with `owners` but no nodeSelector and no VirtualAddress */
    uint64_t exposing_here; /* shards_exposing for this node */
    uint64_t adaptive;      /* in mode Adaptive */
    uint64_t adapting_here; /* of those, the ones that select this node */
};

/* All zero is empty. */
void shards_deinit(struct shards *shards);

/* As routing_change, of Shards, Namespaces and VirtualAddresses. False: it affects no Shard. */
bool shards_change(struct shards *shards, const struct object *now, const struct object *before);

/* Put what shards_change brought in force; places are kept as `before`. */
void shards_rebuild(struct shards *shards);

/* Place anew over these members. */
void shards_place(struct shards *shards, const struct owner_view *view);
/* The placement if `joiner`, which may be NULL, counted too. Free it with place_free. */
struct place *shard_place_with(const struct shard *shard, const struct owner_view *view,
                               const struct owner_member *joiner);
/* The `before` of all are not needed any more. */
void shards_forget_before(struct shards *shards);

/* A copy with these changes on top (kinds other than Shard are passed over), placed over view; for
 * asking what would be. shards_free_copy. */
struct shards *shards_copy(const struct shards *shards, const struct owner_view *view,
                           const struct object *const *now, const char *const *gone, size_t count);
void shards_free_copy(struct shards *shards);

/* Bits of the shards that select this Route or TcpRoute. */
uint64_t shards_select(const struct shards *shards, const struct object *route);

/* The host of a Route that has none: NAME-NAMESPACE.DOMAIN of the oldest shard with a domain that
 * selects it. False: there is none, or it is too long. out: NAME_LONG_MAX_BYTES + 1 bytes. */
bool shards_host(const struct shards *shards, const struct object *route, char *out);
/* Any of them has a domain. */
bool shards_has_domain(const struct shards *shards);

/* The owners over all shards of the mask, each once. Returns how many; at most cap are written. */
size_t shards_owners(const struct shards *shards, uint64_t mask, uint64_t key, uint64_t *ret_ids,
                     size_t cap);
bool shards_own(const struct shards *shards, uint64_t mask, uint64_t key, uint64_t member);

/* Of this mask those whose mode is not Refuse. */
uint64_t shards_forwarding(const struct shards *shards, uint64_t mask);

/* The Adaptive Shards of this mask that select the member, which may be NULL. */
uint64_t shards_adapting(const struct shards *shards, uint64_t mask,
                         const struct owner_member *member);

/* Whether this member owns it, and a hash of who does through which shards and of what others do.
 */
bool shards_look(const struct shards *shards, uint64_t mask, uint64_t key, uint64_t member,
                 uint64_t *ret_print);

/* Whether a host has an owner within one shard (by idx) that it did not have before. */
bool shards_moved(const struct shards *shards, size_t idx, uint64_t key);

/* A hash of what placement depends on: equal on nodes that place alike. */
uint64_t shards_hash(const struct shards *shards, const struct owner_view *view);

/* Why its hosts have no owner or too few (mem_free), or NULL. */
char *shard_owner_problem(const struct shard *shard, const struct owner_view *view);

/* The idx-th problem of a shard as a text (mem_free); NULL: there are no more. */
char *shard_problem(const struct shards *shards, const struct shard *shard,
                    const struct owner_view *view, size_t idx);

bool shard_selects_member(const struct shard *shard, const struct owner_member *member);

struct shard *shards_find(const struct shards *shards, const char *id);

/* ---- Reports a Shard whose small zones own far more hosts than their capacity suggests ---- */

/* Returns a text for the Shard's status (mem_free), or NULL. */
char *shard_zone_problem(const struct shard *shard, const struct owner_view *view);

#endif
