/*
 * Checks that the parent of each zone delegates it to the nodes. A thread reads the parent's
 * records, and the control thread compares them with the present name servers when it is asked.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_DNS_DNS_DELEGATION_H
#define SKEIN_NODE_CONTROL_DNS_DNS_DELEGATION_H

#include "node/control/dns/dns_client.h"
#include "node/control/dns/dns_survey.h"

/* ---- dns_parent.c. It blocks. ---- */

enum { DNS_DELEGATED_MAX = 16 };

struct dns_delegated {
    char name[NAME_LONG_MAX_BYTES + 1];
    struct dns_addresses addresses;
};

struct dns_parent_check {
    /* Set by the caller: */
    char zone[NAME_LONG_MAX_BYTES + 1];
    struct dns_addresses resolvers; /* none: those of the system */
    struct dns_addresses nodes;     /* that may be queried if the parent names them */
    const atomic_bool *cancelled;

    bool is_read; /* the parent has responded; otherwise `error` says why not */
    struct err_info error;
    char parent[NAME_LONG_MAX_BYTES + 1];
    struct dns_delegated servers[DNS_DELEGATED_MAX];
    size_t server_count;
    bool is_forwarded; /* the caller's resolvers reach the zone without a delegation */
    bool is_unresolvable;
    struct dns_addresses silent; /* those of `nodes` that did not answer for the zone */
};

void dns_parent_read(struct dns_parent_check *check);

/* ---- dns_delegation.c ---- */

enum dns_delegation_state {
    DNS_DELEGATION_UNKNOWN,
    DNS_DELEGATION_OK,
    DNS_DELEGATION_OUTDATED, /* it works, but differs from the zone's own records */
    DNS_DELEGATION_WRONG,
};

struct dns_delegation {
    enum dns_delegation_state state;
    uint64_t checked_wall_ms; /* 0: not yet */
    char reason[512];
};

struct dns_delegations;

struct dns_delegations *dns_delegations_new(void);
/* Cancels a check that runs. NULL is accepted. */
void dns_delegations_free(struct dns_delegations *delegations);

/* Collects a finished check, and starts one that is due. Call it once a second. */
void dns_delegations_tick(struct dns_delegations *delegations, const struct dns_survey *survey);

/* The states of all zones. A node checks again when that of another one changes and differs. */
uint32_t dns_delegations_digest(const struct dns_delegations *delegations,
                                const struct dns_survey *survey);

/* The name of another node that finds the zone's delegation wrong, or NULL. */
const char *dns_delegation_objector(const struct dns_survey *survey, const struct object *zone);

/* Makes the next check of the zone due soon, because an operator is looking at its result. */
void dns_delegations_hasten(struct dns_delegations *delegations, const char *zone);

struct dns_delegation dns_delegation_of(const struct dns_delegations *delegations,
                                        const struct dns_survey *survey,
                                        const Skein__DnsZoneSpec *spec);

#endif
