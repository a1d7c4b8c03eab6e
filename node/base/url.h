/*
 * URLs: their parts and origins, percent-encoding, and the masking of secrets. Thread: any; pure.
 */
#ifndef SKEIN_NODE_BASE_URL_H
#define SKEIN_NODE_BASE_URL_H

#include "node/base/ascii.h"
#include "node/base/buf.h"

#define URL_NAME_CHARS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"

/* The parts of a URL or a reference, which point into its text. Nothing is validated. */
struct url_parts {
    size_t scheme_len;     /* with the colon; 0 for "//host" and without an authority */
    const char *authority; /* NULL: the text has no "//" before its path */
    size_t authority_len;
    const char *rest; /* path, query and fragment */
    bool has_user;
    bool is_http; /* these two ignore case */
    bool is_https;
    bool has_plain_scheme; /* one of the two, in lower case */
};

struct url_parts url_split(const char *text, size_t len);

/* Whether the URL starts with https:// or, if allowed, http:// in lower case, and has a host and no
 * user. */
bool url_has_plain_origin(const char *url, bool allows_http);

struct url_origin {
    char host[256]; /* without brackets */
    uint16_t port;
    bool states_port;
    bool is_https;
};

/* Returns false for another scheme, and for an authority with a user or an escape. */
MUST_CHECK bool url_origin_parse(const char *url, struct url_origin *ret_origin);

/* Returns false if either URL cannot be parsed. */
bool url_is_same_origin(const char *url, const char *other);

/* Returns whether the host is the domain or a name below it. */
bool url_host_is_within(const char *host, const char *domain);

/* RFC 3986 section 2.3. */
static inline bool url_is_unreserved(int byte)
{
    return ascii_is_alnum(byte) || byte == '-' || byte == '.' || byte == '_' || byte == '~';
}

/* Returns the byte that the escape at the start of the text stands for, or -1 if there is none. It
 * reads no further than `len` bytes or a NUL. */
int url_escape_value(const char *text, size_t len);

/* Decodes one byte and advances *at. A malformed escape stands for itself, as in HTML forms. */
char url_take_byte(const char *text, size_t len, size_t *at);

/* Writes the three bytes of an escape, in upper case, and returns `out`. */
char *url_write_escape(char byte, char *out);

/* Appends the text with every byte escaped that is not unreserved. */
void url_put_encoded(struct buf *out, const char *text, size_t len);

struct url_mask {
    bool (*is_secret)(const void *arg, const char *name, size_t len); /* the name is not decoded */
    const void *arg;
    const char *replacement; /* for a value that is not empty */
};

/*
 * Copies a URL, a query or a Cookie header without the values of secret parameters, and returns the
 * new length. A parameter can also be part of another one's value, as in /login?next=/app?token=x.
 * `out` may be `text`; a replacement is then cut to the length of its value.
 */
size_t url_mask_parameters(const struct url_mask *mask, const char *text, size_t len, char *out);

#endif
