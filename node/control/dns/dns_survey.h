/*
 * The members and their addresses at one moment, and the rules that turn them into answers.
 * docs/design/dns.md explains the rules. A survey borrows from the objects, gossip and the view of
 * owners, so it must be freed in the turn that made it. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_DNS_DNS_SURVEY_H
#define SKEIN_NODE_CONTROL_DNS_DNS_SURVEY_H

#include "node/control/cluster/owner_view.h"
#include "node/control/module/control.h"
#include "proto/facts.pb-c.h"
#include "proto/object.h"
#include "proto/validate/dns_zone.h"

/* The numbers are sent to other nodes. */
enum dns_node_state {
    DNS_NODE_SERVING = 1,
    DNS_NODE_FAULTY = 2,  /* it is ready, because some traffic has no better node */
    DNS_NODE_DRAINED = 3, /* by an operator or for a fault; it still serves whoever comes */
    DNS_NODE_STOPPING = 4,
    DNS_NODE_JOINING = 5,
    DNS_NODE_DOWN = 6,
};

/* The bit of DnsFact.families. */
static inline uint32_t dns_family_of(const struct addr *address)
{
    return address->sa.sa_family == AF_INET ? 1 : 2;
}

struct dns_node {
    uint64_t id;
    const char *name;
    enum dns_node_state state;
    bool is_self;
    bool is_witness; /* it is alive, so the probes in its fact are current */
    bool can_be_server;
    const char *site;                 /* the label `zone`, or NULL */
    Skein__Facts__DnsFact *fact;      /* owned; NULL: it has published none */
    const struct owner_member *owner; /* for labels; may be NULL */
};

enum dns_reach {
    DNS_REACH_PRESUMED,   /* a probe succeeds, or none has a result */
    DNS_REACH_UNVERIFIED, /* all probes fail, but the fault may lie with those that send them */
    DNS_REACH_OVERRULED,  /* it is unreachable, but so many are that the probes are ignored */
    DNS_REACH_LOST,
};

struct dns_address {
    struct addr addr;            /* with the port that other nodes probe; 0: they do not */
    const struct dns_node *node; /* NULL only for the entry that every virtual address has */
    const char *vip;             /* the name of a VirtualAddress, or NULL */
    bool is_public;
    enum dns_reach reach;
    bool was_reached; /* by a node whose probes now fail */
};

struct dns_survey {
    const struct control *control;
    const struct object *zones[DNS_ZONES_MAX]; /* those in force, the oldest first */
    size_t zone_count;
    struct dns_node *nodes; /* sorted by name */
    size_t node_count;
    const struct dns_node *self;
    struct dns_address *addresses;
    size_t address_count;
    bool has_public_server; /* a node that can be a name server has a public address */
    /* This node or a member that gossip has lost has a dead link in this family, or AF_UNSPEC. */
    sa_family_t doubted_family;
};

/* ---- dns_survey.c ---- */

struct dns_survey *dns_survey_new(const struct control *control);
void dns_survey_free(struct dns_survey *survey);

bool dns_survey_has_zone(const struct dns_survey *survey, const char *domain);

static inline bool dns_node_accepts_clients(const struct dns_node *node)
{
    return node->state <= DNS_NODE_DRAINED;
}

/* ---- dns_reach.c. Thread: pure. ---- */

/* Stands for an address and port in a fact. */
uint32_t dns_probe_key(const struct addr *address);

/* Sets `reach` of each address, and `doubted_family`, from the facts of the nodes. */
void dns_reach_decide(struct dns_survey *survey);

/* ---- dns_select.c ---- */

/* A name is answered with the addresses of the best rank that it has. */
enum dns_rank {
    DNS_RANK_SERVING,
    DNS_RANK_FAULTY,
    DNS_RANK_DRAINED,
    DNS_RANK_UNREACHABLE,
    DNS_RANK_DOWN,
    DNS_RANK_NONE,
};

/* What a name does with one address of the survey. */
enum dns_choice {
    DNS_UNSELECTED,
    DNS_PRIVATE, /* another node of the name has a public address */
    DNS_OUTRANKED,
    DNS_UNPREFERRED,
    DNS_CHOSEN,
};

/* Fills one choice for each address of the survey, and returns the rank of the chosen ones. */
enum dns_rank dns_select(const struct dns_survey *survey, const Skein__DnsName *name,
                         enum dns_choice *ret_choices);

/* `selector` may be NULL. */
bool dns_node_matches(const struct dns_node *node, const char *selector);

struct dns_name_server {
    char name[NAME_LONG_MAX_BYTES + 1];
    const char *node;
};

/* Whether the address qualifies its node for the default set of name servers. */
bool dns_can_be_server(const struct dns_survey *survey, const struct dns_address *address);
struct dns_name_server dns_default_server(const struct dns_node *node, const char *zone);

/* Returns the number of the zone's name servers. One may name a node that is no member. */
size_t dns_name_servers(const struct dns_survey *survey, const Skein__DnsZoneSpec *spec,
                        struct dns_name_server ret_servers[DNS_NAME_SERVERS_MAX]);

bool dns_server_has_address(const struct dns_name_server *server,
                            const struct dns_address *address);

#endif
