/*
 * HTTP requests of the node itself to a URL, such as an OpenID provider or a trace collector.
 * Redirects are not followed. Requests use the proxy of outbound_proxy.h.
 *
 * Thread: one thread at a time uses a client, and not a worker, because fetch_poll blocks and
 * verifies certificates. Any thread may call fetch_wake.
 */
#ifndef SKEIN_NODE_NET_FETCH_H
#define SKEIN_NODE_NET_FETCH_H

#include "node/base/addr.h"
#include "node/base/buf.h"

struct fetch_client;

/* Receives a header of the response. The value is "" if the header is absent or does not fit. */
struct fetch_header {
    const char *name;
    char *value;
    size_t size;
};

/* The caller zeroes it, fills in the request and initializes `response` with its size limit.
 * Everything that the request points to must stay valid until the fetch is done or cancelled. */
struct fetch {
    const char *url;            /* http:// or https:// */
    const char *ca;             /* PEM; NULL: the system CAs, with SSL_CERT_FILE and SSL_CERT_DIR */
    const char *const *headers; /* "Name: value", ending with NULL; may be NULL */
    const char *body;           /* NULL: GET, otherwise POST */
    size_t body_len;
    uint32_t timeout_ms;    /* for the whole request; required */
    bool needs_only_status; /* a body that breaks off, stalls or is too large is no error */
    bool keeps_nothing;     /* the client keeps neither the connection nor the parsed system CAs */
    bool keeps_connection;  /* despite keeps_nothing */
    bool obeys_proxy_variables; /* without outbound.proxy, https_proxy and no_proxy apply */
    /* Despite may_connect, a proxy gets the host's name, unless the node finds a denied address for
     * it. By default, the proxy gets an address that may_connect has allowed. */
    bool proxy_may_resolve;
    const struct fetch_header *captures; /* ends with a NULL name; may be NULL */
    struct buf *redirect; /* receives the absolute URL to which a 3xx points; may be NULL */
    /* Decides on every address that the name resolves to, just before connecting. A request with
     * this check gets a connection of its own. May be NULL. */
    bool (*may_connect)(const struct fetch *fetch, const struct addr *address);
    void (*on_done)(struct fetch *fetch); /* called by fetch_poll; may be NULL */
    void *owner;

    /* The result. */
    bool done;
    int rc;          /* RC_OK, RC_TIMEOUT, RC_TOO_BIG, RC_AUTH (address or certificate), RC_IO */
    bool was_sent;   /* the server may have received the request */
    unsigned status; /* with RC_OK */
    uint64_t retry_after_ms; /* 0: the response has no Retry-After */
    struct buf response;     /* the body */
    struct err_info error;   /* without RC_OK; printable ASCII */

    struct fetch_transfer *transfer; /* private */
};

/* Returns NULL if libcurl cannot be loaded. */
struct fetch_client *fetch_client_new(struct err_info *err);
/* No fetch may be running. NULL is accepted. */
void fetch_client_free(struct fetch_client *client);

void fetch_start(struct fetch_client *client, struct fetch *fetch);
/* Ends a fetch without on_done. Does nothing if it is not running. */
void fetch_cancel(struct fetch_client *client, struct fetch *fetch);

/* Advances all fetches. Returns after one is done, after fetch_wake, or within `wait_ms`. */
void fetch_poll(struct fetch_client *client, uint32_t wait_ms);
void fetch_wake(struct fetch_client *client);

#endif
