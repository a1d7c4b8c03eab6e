/*
 * What the files of the resolver share.
 */
#ifndef SKEIN_NODE_NET_DNS_RESOLVER_INT_H
#define SKEIN_NODE_NET_DNS_RESOLVER_INT_H

#include "node/base/addr.h"
#include "node/base/defs.h"
#include "node/net/dns/resolver.h"
#include "node/net/fair_queue.h"

#include <arpa/nameser.h>
#include <stdio.h>

/* ---- Interprets a DNS response. Private to the resolver. Pure. ---- */

enum { DNS_NAME_BYTES = 256 };

enum dns_outcome {
    DNS_NO_DATA = 0, /* the name exists and has no record of this type */
    DNS_NO_NAME,     /* NXDOMAIN */
    DNS_FOUND,
    DNS_ALIAS,  /* the response ends at a CNAME and says nothing about its target */
    DNS_FAILED, /* the response proves neither that records exist nor that they do not */
};

struct dns_srv {
    char target[DNS_NAME_BYTES]; /* in lower case, with the final dot */
    uint16_t port;
    uint16_t priority;
    uint16_t weight;
};

/* Release both arrays with mem_free. */
struct dns_records {
    uint32_t ttl_s; /* the lowest of all records, CNAMEs included */
    struct addr *addrs;
    struct dns_srv *services; /* sorted, by priority first; without the target "." */
    size_t count;             /* of addrs or services */
};

struct dns_reply {
    enum dns_outcome outcome;
    const char *error;      /* static; set with DNS_FAILED */
    bool has_alias;         /* the question's name is a CNAME */
    char name[NS_MAXDNAME]; /* the end of the CNAME chain, without the final dot */
};

/* Interprets the response to a question of type A, AAAA or SRV. Only DNS_FOUND adds records. */
void dns_message_read(const uint8_t *bytes, size_t len, int type, struct dns_records *records,
                      struct dns_reply *ret_reply);

/*
 * The search list of resolv.conf(5). c-ares does not export its own copy in all versions, and its
 * search ends at the first domain that fails. Private to the resolver.
 */

enum { DNS_SEARCH_DOMAINS_MAX = 32 };

/* Starts zeroed. */
struct dns_search {
    char *domains[DNS_SEARCH_DOMAINS_MAX]; /* without the final dot; "" is the root */
    size_t count;
    unsigned ndots;
    bool no_tld_query;
};

/* The absolute names to try for one name, in order. */
struct dns_candidates {
    char *names[DNS_SEARCH_DOMAINS_MAX + 1];
    size_t count;
    size_t as_is; /* the index of the name without a search domain; SIZE_MAX: none */
};

/* Replaces the content with that of the file, which may be NULL, and of the environment. */
void dns_search_read(struct dns_search *search, FILE *resolv_conf);
void dns_search_deinit(struct dns_search *search);

void dns_search_expand(const struct dns_search *search, const char *name,
                       struct dns_candidates *ret_candidates);
void dns_candidates_deinit(struct dns_candidates *candidates);

/*
 * Decides whether the system would get a name from DNS, so that c-ares never overrides the hosts
 * file or another NSS module. Private to the resolver.
 */

enum name_source {
    NAME_SOURCE_DNS,     /* DNS is the first source that can have the name */
    NAME_SOURCE_HOSTS,   /* the hosts file has it, or it is localhost */
    NAME_SOURCE_NSS,     /* the system does not use DNS */
    NAME_SOURCE_UNKNOWN, /* another source may answer before DNS */
};

/* A copy of the system's configuration, at most a second old. Starts zeroed. */
struct name_sources {
    uint64_t expiry_ms;
    char *hosts;             /* the words of the hosts file, between spaces */
    enum name_source others; /* the source of all other names */
    int family;              /* the address family that AI_ADDRCONFIG selects */
    struct dns_search search;
};

/* Reads the system's files if the copy is too old. */
void name_sources_refresh(struct name_sources *sources);
/* The same from streams, which may be NULL. */
void name_sources_read(struct name_sources *sources, FILE *hosts, FILE *nsswitch,
                       FILE *resolv_conf);

enum name_source name_sources_find(const struct name_sources *sources, const char *host);
void name_sources_deinit(struct name_sources *sources);

/* Whether Docker's embedded name server has supplied these addresses itself, for a container. */
bool dns_records_are_of_container(const struct dns_records *records);

/*
 * DNS queries with c-ares on a libuv loop. Private to the resolver. Thread: the loop's.
 */

enum {
    DNS_RUNNING_MAX = 64,  /* further queries wait; retries get at most half */
    DNS_SPARE_SLOTS = 192, /* for namespaces that have no running query */
    DNS_FAMILIES = 2,      /* arrays by family have IPv4 or SRV first, then IPv6 */
};

struct dns_query;

/* Starts zeroed, except for loop. It holds no memory once all queries have ended. */
struct dns_client {
    uv_loop_t *loop;
    struct fair_queue queue;
    const char *servers; /* "ADDRESS:PORT,..."; NULL: those of resolv.conf */
};

struct dns_answer {
    const char *error; /* NULL: some records were found */
    /* Without an error, one family may still be DNS_FAILED. With one, all are DNS_FAILED if any
     * query of the search failed. */
    enum dns_outcome outcomes[DNS_FAMILIES];
    const char *origin; /* the absolute name that has the records */
    bool has_origin_failed;
    bool is_server_closed; /* no server listens at the name server's address */
    struct dns_records records;
};

struct dns_question {
    const char *name; /* name, search and origin are copied */
    const struct dns_search *search;
    const char *servers; /* in place of the client's, or NULL; borrowed until the query ends */
    /* The origin of the records in use, or NULL. If its query fails, the search ends there, so that
     * a later search domain cannot replace these records. */
    const char *origin;
    uint64_t tenant;
    bool is_srv;
    bool is_retry;
    int timeout_ms; /* of the first attempt; 0: the default */
    int family;     /* of the addresses, or AF_UNSPEC */
    /* Called from the loop after the query has ended. The answer is valid during the call. */
    void (*done)(void *arg, struct dns_answer *answer);
    void *arg;
};

struct dns_query *dns_query_start(struct dns_client *client, const struct dns_question *question);

/* End a query without a call of done. NULL is accepted. */
void dns_query_close(struct dns_query *query);

/*
 * Turns SRV records into addresses. Each target is watched as an ordinary name, so it has its own
 * TTL, retries and hold time. Private to the resolver.
 */

struct srv_set;

/* changed is called from the loop when a target has changed. `suffix` is what resolver_name_at has
 * added to the SRV name, or ""; it is borrowed. */
struct srv_set *srv_set_new(struct resolver *resolver, uint64_t tenant, const char *suffix,
                            void (*changed)(void *arg), void *arg);
void srv_set_free(struct srv_set *set); /* NULL is accepted */

/* Replace the records, which are sorted by priority, and the times of their targets. */
void srv_set_update(struct srv_set *set, const struct dns_srv *records, size_t count,
                    uint64_t interval_ms, uint64_t hold_ms);

/* When the addresses of withdrawn targets, which stay while no new target resolves, are due to go
 * at the next update. UINT64_MAX: never. */
uint64_t srv_set_expiry_ms(const struct srv_set *set);

/* Calls resolver_prompt for the targets that have this address and port, or no address. */
void srv_set_prompt(const struct srv_set *set, const struct addr *addr);

/* Add the targets' addresses and state to the view of the SRV name. */
void srv_set_view(const struct srv_set *set, struct resolver_view *view);

#endif
