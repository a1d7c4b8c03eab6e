/*
 * A member of the cluster, as the node describes it to the admin API.
 */
#ifndef SKEIN_ADMIN_SERVER_MEMBER_H
#define SKEIN_ADMIN_SERVER_MEMBER_H

#include "node/base/addr.h"
#include "proto/objects.pb-c.h"

#include <stdbool.h>
#include <stdint.h>

enum { ADMIN_NAME_MAX = 64 }; /* bytes of a node's name, NUL included */

/* What limits a member's process. States are "on", "off" and "unavailable". */
struct admin_confinement {
    bool is_known; /* false: the member has not reported it, and the other fields are unset */
    bool is_root;
    bool no_new_privileges;
    uint64_t capabilities; /* bit N is the kernel's capability N */
    const char *filter;
    const char *landlock;
    const char *keeper;            /* NULL: not reported */
    char capabilities_reason[160]; /* why it has more than CAP_NET_BIND_SERVICE, or "" */
    char filter_reason[80];        /* why it is unavailable, or "" */
    char landlock_reason[80];
    char refused_path[128]; /* the latest that Landlock has refused, or "" */
};

struct admin_member {
    char id[20]; /* 16 hex digits */
    char name[ADMIN_NAME_MAX];
    char address[ADDR_TEXT_MAX];
    char version[32];
    char zone[ADMIN_NAME_MAX]; /* "": none */
    /* NULL if they are unknown. They are borrowed until the control loop continues. */
    Skein__Pair *const *labels;
    size_t label_count;
    const char *state; /* "alive", "suspect", "dead", "left" */
    bool is_self;
    bool ready;
    bool drained;            /* its Node object says so; the node itself may be down */
    uint64_t revision;       /* configuration revision it has */
    uint64_t lag;            /* writes it misses against the highest revision known; 0: in step */
    bool in_step;            /* its frontier equals ours */
    int64_t clock_offset_ms; /* its clock minus ours */
    bool clock_flagged;      /* above the limit */
    uint32_t rtt_us;         /* 0: unknown */
    uint64_t heard_ms_ago;   /* UINT64_MAX: never */
    uint64_t lag_ms;         /* for so long it has not had what we have; 0: it has, or is unknown */
    uint64_t bytes_in;       /* of gossip, from it and to it, since the start of this node */
    uint64_t bytes_out;
    uint32_t syncs;        /* full exchanges with it in that time */
    int local_health;      /* 0: it trusts its view of the others, up to 8; -1: not told */
    const char *disk;      /* whether it takes writes: "Ok", "Stalled", "Full", "Failing"; NULL: not
                              told */
    char disk_reason[200]; /* what is wrong with it, or "" */
    uint64_t disk_since_wall_ms; /* by that node's clock */
    char reason[256];            /* why it is not ready, or which fault it serves with; or "" */
    struct admin_confinement confinement;
};

#endif
