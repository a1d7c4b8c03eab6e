/*
 * Texts with variables, as header values and request ids have them:
 *
 *   "%{client.address} via %{node}"     "100%%"
 *
 * Everything but '%' stands for itself; "%%" is one '%'. A variable may be used where it is known:
 * those of the response only in what is done to responses. Syntax and rendering only: what a
 * variable stands for is the caller's matter. In a URL, "$1" to "$9" are the groups of a regular
 * expression and "$$" is one '$'.
 *
 * What is rendered never holds a control byte but tab, whatever the values were: each becomes a
 * blank. Pure, any thread; a compiled template is immutable.
 */
#ifndef SKEIN_NODE_BASE_TEMPLATE_H
#define SKEIN_NODE_BASE_TEMPLATE_H

#include "node/base/buf.h"
#include "node/base/errors.h"

enum {
    TEMPLATE_TEXT_MAX = 16384,
    TEMPLATE_PARTS_MAX = 64,
    TEMPLATE_NAME_MAX = 256, /* of a header in request.header.NAME */
};

enum template_var {
    TEMPLATE_LITERAL = 0,
    TEMPLATE_CLIENT_ADDRESS,     /* client.address */
    TEMPLATE_CLIENT_PORT,        /* client.port */
    TEMPLATE_HOST,               /* host: lower-case, without port */
    TEMPLATE_PATH,               /* path: as it came, without query */
    TEMPLATE_QUERY,              /* query: as it came, without '?' */
    TEMPLATE_METHOD,             /* method */
    TEMPLATE_REQUEST_ID,         /* request.id */
    TEMPLATE_REQUEST_TARGET,     /* request.target: the path and any query, as they came */
    TEMPLATE_TRACE_ID,           /* trace.id: empty unless the request is traced */
    TEMPLATE_ROUTE,              /* route: its name */
    TEMPLATE_NAMESPACE,          /* namespace: the route's */
    TEMPLATE_BACKEND,            /* backend: its name */
    TEMPLATE_ENDPOINT,           /* endpoint: address:port; responses only */
    TEMPLATE_NODE,               /* node */
    TEMPLATE_SCHEME,             /* scheme: http or https */
    TEMPLATE_LISTENER_PORT,      /* listener.port */
    TEMPLATE_TIME,               /* time: milliseconds since 1970 */
    TEMPLATE_RANDOM,             /* random: 128 bits in hex */
    TEMPLATE_REQUEST_HEADER,     /* request.header.NAME */
    TEMPLATE_REQUEST_LAST_VALUE, /* request.lastValue.NAME: the last element of a header's list */
    TEMPLATE_REQUEST_QUERY,      /* request.query.NAME: decoded */
    TEMPLATE_REQUEST_COOKIE,     /* request.cookie.NAME */
    TEMPLATE_FORWARDED_FOR,      /* forwardedFor: the received X-Forwarded-For, then the peer */
    TEMPLATE_SERVER_NAME,        /* tls.serverName: the SNI name in lower case */
    TEMPLATE_MATCH_GROUP,        /* match.I.N: group N of match.values[I]; the text is "I.N" */
    TEMPLATE_GROUP,              /* $1 to $9; the part's len is the number */
    TEMPLATE_RESPONSE_HEADER,    /* response.header.NAME; responses only */
    TEMPLATE_AUTH_USER,          /* auth.user: the verified user */
    TEMPLATE_AUTH_CLAIM,         /* auth.claim.NAME: a claim of the verified JWT */
    TEMPLATE_AUTH_HEADER,        /* auth.header.NAME: a header of the auth service's response */
    /* cert.*: the client's verified certificate; these come last */
    TEMPLATE_CERT_SUBJECT,
    TEMPLATE_CERT_ISSUER,
    TEMPLATE_CERT_CN,
    TEMPLATE_CERT_SERIAL,
    TEMPLATE_CERT_SHA1,
    TEMPLATE_CERT_VERSION,
    TEMPLATE_CERT_NOT_BEFORE,
    TEMPLATE_CERT_NOT_AFTER,
    TEMPLATE_CERT_DER,
    TEMPLATE_CERT_VERIFY,
    /* cert.presented.*: the client's certificate, even if it failed verification */
    TEMPLATE_CERT_PRESENTED_SUBJECT,
    TEMPLATE_CERT_PRESENTED_ISSUER,
    TEMPLATE_CERT_PRESENTED_PEM,
    TEMPLATE_VAR_COUNT,
};

/* Where a template is used, which decides what it may mention. */
enum template_place {
    TEMPLATE_IN_REQUEST = 0, /* an edit of the request */
    TEMPLATE_IN_RESPONSE,
    TEMPLATE_IN_ID,       /* the request id: made before the route is known */
    TEMPLATE_IN_URL,      /* as TEMPLATE_IN_REQUEST, with groups */
    TEMPLATE_IN_LOCATION, /* a response's URL, with groups; a '%' before anything but '{' is text */
    TEMPLATE_IN_MATCH,    /* a condition of a route */
    TEMPLATE_IN_RESPONSE_REPLACE, /* as TEMPLATE_IN_RESPONSE, with groups */
};

/* The suffix behind the name of a request's header, cookie or query parameter. */
enum template_form {
    TEMPLATE_PLAIN = 0,
    TEMPLATE_LAST_LINE,      /* :last */
    TEMPLATE_ANY,            /* :any: each line or cookie; only as a whole condition */
    TEMPLATE_WITHOUT_WWW,    /* :withoutWww; not in a condition */
    TEMPLATE_HAPROXY_COOKIE, /* :haproxy */
    TEMPLATE_NGINX_HEADER,   /* :nginx, of a header or a cookie */
    TEMPLATE_NGINX_QUERY,    /* :nginx */
    TEMPLATE_SECONDS,        /* :seconds, of the time */
    TEMPLATE_ISO8601,        /* :iso8601, of the time */
};

struct template_part {
    enum template_var var;
    uint16_t slot; /* the caller's to use while compiling */
    uint8_t form;  /* enum template_form */
    /* LITERAL: the bytes. *_HEADER and REQUEST_LAST_VALUE: the name in lower case. AUTH_CLAIM,
     * REQUEST_QUERY and REQUEST_COOKIE: the name. Otherwise NULL. A name ends with NUL. */
    const char *text;
    size_t len;
};

struct template
{
    struct template_part *parts;
    size_t count;
    bool has_vars;
    char *store; /* what the parts point into */
};

/* RC_INVALID, RC_TOO_BIG, or RC_NOT_FOUND for a variable that the place lacks; each with a text
 * that says where the trouble is and what is accepted. */
MUST_CHECK int template_new(const char *text, enum template_place place,
                            struct template **ret_template, struct err_info *err);
/* For a text without variables, in which "%" stands for itself. */
struct template *template_literal(const char *text);
void template_free(struct template *template); /* NULL is accepted */

/* The same check without a result. */
MUST_CHECK int template_check(const char *text, enum template_place place, struct err_info *err);

/* Whether a Location replacement has only valid variables, and at least one. Any other is text. */
bool template_is_location(const char *text);

#define TEMPLATE_BIT(var) ((uint64_t)1 << (var))
#define TEMPLATE_AUTH_BITS                                                                         \
    (TEMPLATE_BIT(TEMPLATE_AUTH_USER) | TEMPLATE_BIT(TEMPLATE_AUTH_CLAIM) |                        \
     TEMPLATE_BIT(TEMPLATE_AUTH_HEADER))

/* Returns the TEMPLATE_BIT of each variable in the text, up to any error. text may be NULL. */
uint64_t template_variables(const char *text);

/* Reads the "I.N" of a TEMPLATE_MATCH_GROUP. Returns false if the text has another form. */
bool template_match_group(const char *text, size_t len, size_t *ret_index, size_t *ret_group);

/* What a variable stands for: len bytes that stay until the next call. */
struct template_value {
    const char *at;
    size_t len;
};

typedef struct template_value template_source_fn(void *ctx, const struct template_part *part);

/* Append; out->full tells that it did not fit. */
void template_render(const struct template *template, template_source_fn *source, void *ctx,
                     struct buf *out);

#endif
