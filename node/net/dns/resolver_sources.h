/*
 * Decides whether the system would get a name from DNS, so that c-ares never overrides the hosts
 * file or another NSS module. Private to the resolver.
 */
#ifndef SKEIN_NODE_NET_DNS_RESOLVER_SOURCES_H
#define SKEIN_NODE_NET_DNS_RESOLVER_SOURCES_H

#include "node/net/dns/resolver_search.h"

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

#endif
