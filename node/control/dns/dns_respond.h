/*
 * Turns one query into its response. Thread: pure.
 */
#ifndef SKEIN_NODE_CONTROL_DNS_DNS_RESPOND_H
#define SKEIN_NODE_CONTROL_DNS_DNS_RESPOND_H

#include "node/base/buf.h"
#include "node/base/rng.h"
#include "node/control/dns/dns_table.h"

enum {
    DNS_QUERY_MAX = 1232, /* bytes; also the longest response over UDP */
    DNS_ANSWER_MAX = 8,   /* addresses in one response */
    DNS_TEXTS_MAX = 128,  /* TXT values in one response */
    DNS_RESPONSE_MAX = 65535,
};

enum dns_result {
    DNS_RESULT_ANSWERED, /* also without records */
    DNS_RESULT_NXDOMAIN,
    DNS_RESULT_TRUNCATED,
    DNS_RESULT_REFUSED,
    DNS_RESULT_MALFORMED,
    DNS_RESULT_DROPPED, /* there is no response */
    DNS_RESULTS,
};

struct dns_request {
    const uint8_t *bytes;
    size_t len;
    bool is_tcp;
    sa_family_t family; /* of the client */
    /* Over UDP, a response that is longer than the query by more than this is truncated. A
     * truncated response, and one with an error other than NXDOMAIN, is never longer. */
    size_t growth_max;
};

/* Replaces the content of `out`, which must have room for DNS_RESPONSE_MAX bytes. */
enum dns_result dns_respond(const struct dns_table *table, const struct dns_request *request,
                            struct rng *rng, struct buf *out);

#endif
