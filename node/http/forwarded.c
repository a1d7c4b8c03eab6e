/*
 * Forwarded fields. Values that came are never parsed, only carried along in front of the router's
 * own, which is therefore always the last element.
 */
#include "node/http/forwarded.h"

#include "node/base/cidr.h"
#include "node/http/fwd_chain.h"
#include "node/http/fwd_client.h"
#include "node/http/h1_int.h"

#include <string.h>

static const uint64_t forwarded_names = FWD_CLAIMS & ~H1_BIT(H1_PROXY_CLAIM);

/* Five names, separators, line ends, "for=", "host=", "proto=", brackets, quotes, two schemes; and
 * what put_address and put_port write beyond their end. */
enum { NAMES_ROOM = 176 + sizeof(((struct fwd_peer *)NULL)->address) };

/* A decimal of at most five digits; returns its length. */
static uint8_t format_port(char out[6], unsigned port)
{
    char digits[5];
    uint8_t len = 0;
    do {
        digits[len++] = (char)('0' + port % 10);
        port /= 10;
    } while (port != 0);
    for (uint8_t i = 0; i < len; i++) {
        out[i] = digits[len - 1 - i];
    }
    return len;
}

void fwd_peer_init(struct fwd_peer *peer, const struct addr *client, uint16_t local_port,
                   bool secure)
{
    struct addr plain = addr_unmapped(client);
    char text[ADDR_TEXT_MAX];
    bool is_known = plain.sa.sa_family == AF_INET || plain.sa.sa_family == AF_INET6;
    const char *address = is_known ? addr_format_ip(&plain, text) : "unknown";
    memset(peer, 0, sizeof(*peer));
    size_t len = MIN(strlen(address), sizeof(peer->address) - 1);
    memcpy(peer->address, address, len);
    peer->address_len = (uint8_t)len;
    peer->port_len = format_port(peer->port, local_port);
    peer->quoted = plain.sa.sa_family == AF_INET6; /* RFC 7239 6 */
    peer->secure = secure;
}

_Static_assert(((FWD_APPEND | FWD_REPLACE | FWD_KEEP_CHAIN) & FWD_IF_NONE) == 0 &&
                   (FWD_NEVER & FWD_IF_NONE) != 0,
               "fwd_drop tests one bit");

uint64_t fwd_drop(enum fwd_policy policy)
{
    return (policy & FWD_IF_NONE) == 0 ? forwarded_names : 0;
}

/* RFC 7239 4: quotes must close inside the value, else they would swallow what is appended. */
static bool is_closed(const char *value, size_t len)
{
    bool quoted = false;
    for (size_t i = 0; i < len; i++) {
        if (value[i] == '"') {
            quoted = !quoted;
        } else if (value[i] == '\\' && quoted && ++i == len) {
            return false;
        }
    }
    return !quoted;
}

/* Whether a line of this name will be left in place: hop-by-hop ones are not. */
static bool is_kept(const struct h1_head *head, enum h1_name id)
{
    const struct h1_field *field = h1_find(head, id);
    while (field != NULL && (field->hop || field->drop)) {
        field = h1_find_next(head, field);
    }
    return field != NULL;
}

/* The values that came, each followed by ", ". */
static char *put_incoming(char *at, enum h1_name id, const struct h1_head *head, const char *bytes)
{
    const struct h1_field *field = h1_find(head, id);
    for (; field != NULL; field = h1_find_next(head, field)) {
        const char *value = bytes + field->value.off;
        if (field->hop || field->drop || field->value.len == 0 ||
            (id == H1_FORWARDED && !is_closed(value, field->value.len))) {
            continue;
        }
        at = h1_put(at, value, field->value.len);
        at = H1_PUT_TEXT(at, ", ");
    }
    return at;
}

/* The same for FWD_KEEP_CHAIN, which also keeps empty values. */
static __attribute__((noinline)) char *put_chain(char *at, const struct h1_head *head,
                                                 const char *bytes)
{
    const struct h1_field *field = h1_find(head, H1_X_FORWARDED_FOR);
    for (; field != NULL; field = h1_find_next(head, field)) {
        if (!field->hop && !field->drop) {
            at = h1_put(at, bytes + field->value.off, field->value.len);
            at = H1_PUT_TEXT(at, ", ");
        }
    }
    return at;
}

struct request_view {
    enum fwd_policy policy;
    const struct h1_head *head;
    const char *bytes;
};

/* Decide by policy whether a field is written, and put its name and what stands before the own
 * value. */
static bool begin_field(char **at, enum h1_name id, const char *name, size_t name_len,
                        const struct request_view *view)
{
    bool came = (view->head->present & H1_BIT(id)) != 0;
    if (view->policy == FWD_IF_NONE && came && is_kept(view->head, id)) {
        return false;
    }
    *at = h1_put(*at, name, name_len);
    if (view->policy == FWD_APPEND && came) {
        *at = put_incoming(*at, id, view->head, view->bytes);
    } else if (id == H1_X_FORWARDED_FOR && view->policy == FWD_KEEP_CHAIN) {
        *at = put_chain(*at, view->head, view->bytes);
    }
    return true;
}

#define BEGIN_FIELD(at, id, name, view) begin_field(at, id, name, sizeof(name) - 1, view)

static inline size_t own_room(const struct fwd_peer *peer, const struct h1_head *head)
{
    return NAMES_ROOM + 2u * head->host.len + 2u * peer->address_len + peer->port_len;
}

size_t fwd_room(const struct fwd_peer *peer, const struct h1_head *head)
{
    /* Two bytes for each value that came are paid for by its line's colon and CRLF. */
    size_t incoming = (head->present & forwarded_names) != 0 ? head->len : 0;
    return own_room(peer, head) + incoming;
}

/* All of the array, which takes fewer instructions than to copy what is used of it. */
static inline char *put_address(char *at, const struct fwd_peer *peer)
{
    memcpy(at, peer->address, sizeof(peer->address));
    return at + peer->address_len;
}

static inline char *put_port(char *at, const struct fwd_peer *peer)
{
    memcpy(at, peer->port, sizeof(peer->port));
    return at + peer->port_len;
}

static char *put_scheme(char *at, const struct fwd_peer *peer)
{
    at = H1_PUT_TEXT(at, "http");
    *at = 's';
    at += peer->secure;
    return H1_PUT_TEXT(at, "\r\n");
}

static inline __attribute__((always_inline)) char *
put_forwarded(char *at, const struct fwd_peer *peer, const struct h1_head *head, const char *host)
{
    at = H1_PUT_TEXT(at, "for=");
    at = peer->quoted ? H1_PUT_TEXT(at, "\"[") : at;
    at = put_address(at, peer);
    at = peer->quoted ? H1_PUT_TEXT(at, "]\"") : at;
    if (head->host.len > 0) {
        /* "host:port" and "[::1]" are no tokens; what has neither is its own canonical name */
        bool is_name = head->host.len == head->host_name_len && host[0] != '[';
        bool is_token = is_name || h1_is_token(host, head->host.len);
        at = H1_PUT_TEXT(at, ";host=");
        *at = '"';
        at = h1_put(at + !is_token, host, head->host.len);
        *at = '"';
        at += !is_token;
    }
    at = H1_PUT_TEXT(at, ";proto=");
    return put_scheme(at, peer);
}

/* All five with nothing in front of the own values. */
static char *put_all(char *at, const struct fwd_peer *peer, const struct h1_head *head,
                     const char *host)
{
    at = H1_PUT_TEXT(at, "X-Forwarded-For: ");
    at = put_address(at, peer);
    at = H1_PUT_TEXT(at, "\r\nX-Forwarded-Host: ");
    at = h1_put(at, host, head->host.len);
    at = H1_PUT_TEXT(at, "\r\nX-Forwarded-Port: ");
    at = put_port(at, peer);
    at = H1_PUT_TEXT(at, "\r\nX-Forwarded-Proto: ");
    at = put_scheme(at, peer);
    at = H1_PUT_TEXT(at, "Forwarded: ");
    return put_forwarded(at, peer, head, host);
}

/* peer and policy apply to the two lists of hops; url and url_policy to -Host, -Port and -Proto. */
static char *put_each(char *at, const struct fwd_peer *peer, enum fwd_policy policy,
                      const struct fwd_peer *url, enum fwd_policy url_policy,
                      const struct h1_head *head, const char *bytes)
{
    const struct request_view view = {.policy = policy, .head = head, .bytes = bytes};
    const struct request_view url_view = {.policy = url_policy, .head = head, .bytes = bytes};
    const char *host = bytes + head->host.off;
    if (BEGIN_FIELD(&at, H1_X_FORWARDED_FOR, "X-Forwarded-For: ", &view)) {
        at = put_address(at, peer);
        at = H1_PUT_TEXT(at, "\r\n");
    }
    if (head->host.len > 0 &&
        BEGIN_FIELD(&at, H1_X_FORWARDED_HOST, "X-Forwarded-Host: ", &url_view)) {
        at = h1_put(at, host, head->host.len);
        at = H1_PUT_TEXT(at, "\r\n");
    }
    if (BEGIN_FIELD(&at, H1_X_FORWARDED_PORT, "X-Forwarded-Port: ", &url_view)) {
        at = put_port(at, url);
        at = H1_PUT_TEXT(at, "\r\n");
    }
    if (BEGIN_FIELD(&at, H1_X_FORWARDED_PROTO, "X-Forwarded-Proto: ", &url_view)) {
        at = put_scheme(at, url);
    }
    if (BEGIN_FIELD(&at, H1_FORWARDED, "Forwarded: ", &view)) {
        at = put_forwarded(at, peer, head, host);
    }
    return at;
}

char *fwd_write(char *at, const struct fwd_peer *peer, enum fwd_policy policy,
                const struct h1_head *head, const char *bytes)
{
    if (policy == FWD_NEVER) {
        return at;
    }
    const char *host = bytes + head->host.off;
    bool is_bare = policy == FWD_REPLACE || (head->present & forwarded_names) == 0;
    if (is_bare && head->host.len > 0) {
        return put_all(at, peer, head, host);
    }
    return put_each(at, peer, policy, peer, policy, head, bytes);
}

int fwd_put(struct buf *out, const struct fwd_peer *peer, enum fwd_policy policy,
            const struct h1_head *head, const char *bytes)
{
    char *room = buf_reserve(out, fwd_room(peer, head));
    if (room == NULL) {
        return RC_FULL;
    }
    buf_grow(out, (size_t)(fwd_write(room, peer, policy, head, bytes) - room));
    return 0;
}

bool fwd_is_proxied(const struct h1_head *head)
{
    return (head->present & forwarded_names) != 0;
}

uint64_t fwd_drop_trusted(enum fwd_policy policy)
{
    return fwd_drop(policy) &
           (H1_BIT(H1_FORWARDED) | H1_BIT(H1_X_FORWARDED_FOR) | H1_BIT(H1_FORWARDED_ALIAS));
}

int fwd_put_trusted(struct buf *out, const struct fwd_peer *peer, enum fwd_policy policy,
                    const struct h1_head *head, const char *bytes)
{
    struct fwd_peer url = *peer;
    url.port_len = format_port(url.port, fwd_client_port(head, bytes, &url.secure));
    size_t size = own_room(&url, head);
    for (uint32_t i = 0; i < head->field_count; i++) {
        const struct h1_field *field = &head->fields[i];
        size += (H1_BIT(field->id) & forwarded_names) != 0 ? field->value.len + 2u : 0;
    }
    char *room = buf_reserve(out, size);
    if (room == NULL) {
        return RC_FULL;
    }
    buf_grow(out, (size_t)(put_each(room, peer, policy, &url, FWD_IF_NONE, head, bytes) - room));
    return RC_OK;
}
