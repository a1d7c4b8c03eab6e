/*
 * The table of modules, and the state that they share. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_MODULE_CONTROL_H
#define SKEIN_NODE_CONTROL_MODULE_CONTROL_H

#include "node/base/defs.h"

#include <uv.h>

/*
 * A row X(name) stands for `const struct module name_module` (module.h), and for that module's
 * state in `control->name`. Hooks run in this order, except that `stop` runs in reverse.
 */
#define MODULE_TABLE(X)                                                                            \
    X(rate_sync)                                                                                   \
    X(lease_sync)                                                                                  \
    X(conflicts) /* repairs endpoint lists before routing is published */                          \
    X(ownership) /* publishes routing, so the rows below see it current */                         \
    X(adoption)                                                                                    \
    X(votes)                                                                                       \
    X(keyring)                                                                                     \
    X(tickets)                                                                                     \
    X(vips)                                                                                        \
    X(default_cert)                                                                                \
    X(admin_cert)                                                                                  \
    X(dns_zones) /* after ownership and vips, whose state it publishes */                          \
    X(on_demand) /* before acme, which orders from its approvals */                                \
    X(acme)                                                                                        \
    X(tier) /* measures traffic for guards, and begins status.problems */                          \
    X(guards)                                                                                      \
    X(oidc)                                                                                        \
    X(admin_keys) /* after oidc, whose thread fetches them */                                      \
    X(crls)                                                                                        \
    X(policies)                                                                                    \
    X(history)                                                                                     \
    X(crash_guard)                                                                                 \
    X(reachability)                                                                                \
    X(address_watch)                                                                               \
    X(admin_ports)                                                                                 \
    X(saved_ruleset)                                                                               \
    X(name_survey)                                                                                 \
    X(join_responder)                                                                              \
    X(census)                                                                                      \
    X(quotas)                                                                                      \
    X(list_parts)                                                                                  \
    X(bans)                                                                                        \
    X(cert_checks)                                                                                 \
    X(probes)                                                                                      \
    X(agents)                                                                                      \
    X(inherited_trust)                                                                             \
    X(confinement)                                                                                 \
    X(reported_problems)                                                                           \
    X(problems) /* collects the findings after the ticks of the rows above */                      \
    X(incidents)                                                                                   \
    X(writes) /* responds to writers once the rows above have applied their writes */              \
    X(purges) /* continues with the writes that have just ended */

#define X(name) MODULE_##name,
enum module_id { MODULE_TABLE(X) MODULE_NONE };
#undef X

enum node_phase {
    NODE_JOINING = 0,
    NODE_SERVING,
    NODE_DRAINING, /* not ready; after the delay refuses connections; waits for what is in flight */
    NODE_STOPPING, /* handles are being closed */
};

/* See routing/reservation.h. */
struct reservation {
    struct admin_reservation *holder; /* of the write that has the reservation, or NULL */
    size_t kept_objects, kept_pools;  /* the routing_mark of what that write has decoded */
    struct replaced_object *replaced; /* see reservation_overtaken */
    struct json_t *changed_endpoints; /* writes/overtaking.c; a set of ids, or NULL */
    uint64_t began_ms;
    uint64_t next_ms; /* no further reservation begins earlier */
    bool has_waiters; /* local writes that were blocked have not had their turn yet */
};

struct findings;

/* The node owns this. Pointers are NULL until their object exists. */
struct control {
    const struct settings *settings;
    const struct settings_resolved *resolved;
    const struct admin_ops *ops; /* their context is this structure */
    uv_loop_t loop;
    uv_timer_t wakeup; /* see control_wake */
    struct store_writer *writer;
    struct gossip_net *net;
    struct gossip *core;
    struct row_seal *seal;
    struct objects *objects;
    struct facts *facts;
    struct routing *routing;
    struct proxy *proxy;
    struct admin *admin;
    /* Adds the findings of the node's parts that are not modules. May be NULL. */
    void (*find_problems)(struct control *control, struct findings *findings);
    /* Returns `oldProcesses` of /v1/traffic for a Backend, or NULL without any. May be NULL. */
    struct json_t *(*read_old_load)(struct control *control, const char *backend);
    uint64_t change_count; /* counts applied changes; starts at a value no earlier run had */
    struct reservation reservation;

    enum node_phase phase;
    bool is_successor; /* the previous process of an upgrade still serves */
    /* The node updates these three before the `turn` hooks. */
    bool shares_folder; /* with the other process of an upgrade */
    bool is_ready;      /* the node serves, and has no problem */
    bool may_generate;  /* the node may create the keys and certificates that the cluster lacks */

#define X(name) struct name *name; /* NOLINT(bugprone-macro-parentheses) */
    MODULE_TABLE(X)
#undef X
};

/* Makes the loop turn within delay_ms. An earlier turn may use up the request. */
void control_wake(struct control *control, uint64_t delay_ms);

/* The callback of a timer that only ends the loop's wait, so that the `turn` hooks run. */
static inline void control_on_wakeup(uv_timer_t *timer UNUSED)
{
}

struct store_health;

/* Returns false if the disk takes no writes. *ret_disk then has the reason. */
bool control_disk_is_writable(const struct control *control, struct store_health *ret_disk);

#endif
