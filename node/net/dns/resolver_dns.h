/*
 * DNS queries with c-ares on a libuv loop. Private to the resolver. Thread: the loop's.
 */
#ifndef SKEIN_NODE_NET_DNS_RESOLVER_DNS_H
#define SKEIN_NODE_NET_DNS_RESOLVER_DNS_H

#include "node/net/dns/resolver.h"
#include "node/net/dns/resolver_message.h"
#include "node/net/dns/resolver_search.h"

enum {
    DNS_RUNNING_MAX = 64, /* further queries wait; retries get at most half */
    DNS_FAMILIES = 2,     /* arrays by family have IPv4 or SRV first, then IPv6 */
};

struct dns_query;

/* Starts zeroed, except for loop. It holds no memory once all queries have ended. */
struct dns_client {
    uv_loop_t *loop;
    struct dns_query *waiting[2]; /* indexed by is_retry */
    unsigned running[2];
    const char *servers; /* "ADDRESS:PORT,..."; NULL: those of resolv.conf */
};

struct dns_answer {
    const char *error; /* NULL: some records were found */
    /* Without an error, one family may still be DNS_FAILED. With one, all are DNS_FAILED if any
     * query of the search failed. */
    enum dns_outcome outcomes[DNS_FAMILIES];
    const char *origin; /* the absolute name that has the records */
    bool has_origin_failed;
    struct dns_records records;
};

struct dns_question {
    const char *name; /* name, search and origin are copied */
    const struct dns_search *search;
    /* The origin of the records in use, or NULL. If its query fails, the search ends there, so that
     * a later search domain cannot replace these records. */
    const char *origin;
    bool is_srv;
    bool is_retry;
    int family; /* of the addresses, or AF_UNSPEC */
    /* Called from the loop after the query has ended. The answer is valid during the call. */
    void (*done)(void *arg, struct dns_answer *answer);
    void *arg;
};

struct dns_query *dns_query_start(struct dns_client *client, const struct dns_question *question);

/* End a query without a call of done. NULL is accepted. */
void dns_query_close(struct dns_query *query);

#endif
