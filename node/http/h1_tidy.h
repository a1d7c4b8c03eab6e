/*
 * Rewrites an endpoint's response head, which may be malformed, into canonical form.
 * The strict parser then reads the result, so no other code sees the original bytes. The caller
 * must not reuse the connection. docs/reference/upstream.md lists the repairs. Thread: any.
 */
#ifndef SKEIN_NODE_HTTP_H1_TIDY_H
#define SKEIN_NODE_HTTP_H1_TIDY_H

#include "node/base/buf.h"
#include "node/http/h1_head.h"

#define H1_TIDY_ADVICE "; set lenientResponses on the Backend to accept it"

enum { H1_ENDS_CRLF = 1, H1_ENDS_LF = 2, H1_ENDS_MIXED = H1_ENDS_CRLF | H1_ENDS_LF };

struct h1_tidy {
    /* Set by the caller; all else starts as zero. */
    enum h1_method method;
    bool is_lenient;
    bool has_trusted_fields; /* as of an auth service: mixed line ends need is_lenient */
    size_t searched;    /* the length of the input that last gave RC_AGAIN for this head, or 0 */
    unsigned line_ends; /* H1_ENDS bits of the interim heads; the call adds those of this head */

    struct buf text;     /* what the head's spans refer to; deinitialize it after any result */
    size_t used;         /* the length of the original head */
    bool is_ambiguous;   /* the repair was a guess, so no cache may store the response */
    bool needs_leniency; /* it was refused, but is_lenient would accept it */
};

/* Has the results of h1_parse_response. */
MUST_CHECK int h1_tidy_response(struct h1_tidy *tidy, const char *bytes, size_t len,
                                const struct h1_limits *limits, struct h1_head *head);

#endif
