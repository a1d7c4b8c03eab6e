/*
 * The search list of resolv.conf(5). c-ares does not export its own copy in all versions, and its
 * search ends at the first domain that fails. Private to the resolver.
 */
#ifndef SKEIN_NODE_NET_DNS_RESOLVER_SEARCH_H
#define SKEIN_NODE_NET_DNS_RESOLVER_SEARCH_H

#include "node/base/defs.h"

#include <stdio.h>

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

#endif
