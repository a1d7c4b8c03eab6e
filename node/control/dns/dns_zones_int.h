/*
 * The state of the module of dns_zones.h, which its status and problems read.
 */
#ifndef SKEIN_NODE_CONTROL_DNS_DNS_ZONES_INT_H
#define SKEIN_NODE_CONTROL_DNS_DNS_ZONES_INT_H

#include "node/base/hashtable.h"
#include "node/control/dns/dns_delegation.h"
#include "node/control/dns/dns_ports.h"
#include "node/control/dns/dns_zones.h"

struct findings;

/* How long resolvers may send clients to a member. */
struct dns_presence {
    uint64_t member;
    uint32_t ttl_s;      /* the longest TTL of the present answers with it; 0: it is in none */
    uint64_t expires_ms; /* of the earlier answers */
    UT_hash_handle hh;
};

struct dns_challenge {
    char *id;
    struct dns_text text;
    UT_hash_handle hh;
};

struct dns_zones {
    struct control *control;
    bool is_active; /* a zone exists */
    bool is_retired;
    bool is_outdated; /* the answers may have changed */
    bool is_urgent;   /* they must follow in this turn */
    uint64_t refreshed_ms;
    enum dns_node_state state; /* as published */
    uint64_t faulty_since_ms;  /* 0: this node has no fault */
    struct dns_challenge *challenges;
    struct dns_presence *presences;
    struct data_probes *probes;
    struct dns_ports ports;
    struct dns_delegations *delegations;
};

/* ---- dns_fact.c ---- */

struct data_probes *dns_probes_new(struct dns_zones *zones);
/* Probes the addresses of the other nodes. With NULL, it probes none. */
void dns_probes_update(struct dns_zones *zones, const struct dns_survey *survey);

enum dns_node_state dns_own_state(const struct dns_zones *zones);

/* Publishes this node's state, and its probes of the survey's addresses. */
void dns_fact_publish(struct dns_zones *zones, const struct dns_survey *survey);

/* ---- dns_faults.c ---- */

struct dns_fault_listener {
    /* `is_problem` is false for what an operator may have intended. */
    void (*found)(void *arg, const char *text, bool is_problem);
    void *arg;
};

/* Reports what is wrong with the names and the name servers of a zone. */
void dns_faults_find(const struct dns_survey *survey, const Skein__DnsZoneSpec *spec,
                     const struct dns_fault_listener *listener);

/* Says what the probes of an address show, as a clause about its node. NULL: nothing is wrong.
 * Use mem_free. */
char *dns_reach_text(const struct dns_address *address);

void dns_zones_problems(void *self, struct findings *findings);

/* ---- dns_status.c ---- */

void dns_zones_status(const void *self, const struct object *object);
void dns_zones_metrics(const void *self, struct buf *out);

#endif
