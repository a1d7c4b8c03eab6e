/*
 * Interprets a DNS response. Private to the resolver. Pure.
 */
#ifndef SKEIN_NODE_NET_DNS_RESOLVER_MESSAGE_H
#define SKEIN_NODE_NET_DNS_RESOLVER_MESSAGE_H

#include "node/base/addr.h"

#include <arpa/nameser.h>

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

#endif
