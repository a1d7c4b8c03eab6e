/*
 * URLs; see the header.
 */
#include "node/base/url.h"

#include <string.h>
#include <strings.h>

static const char *find_delimiter(const char *at, const char *end)
{
    while (at < end && *at != '/' && *at != '?' && *at != '#') {
        at++;
    }
    return at;
}

struct url_parts url_split(const char *text, size_t len)
{
    const char *end = text + len;
    const char *slash = find_delimiter(text, end);
    if (end - slash < 2 || memcmp(slash, "//", 2) != 0 || (slash != text && slash[-1] != ':')) {
        return (struct url_parts){.rest = text};
    }
    struct url_parts parts = {.scheme_len = (size_t)(slash - text), .authority = slash + 2};
    parts.rest = find_delimiter(parts.authority, end);
    parts.authority_len = (size_t)(parts.rest - parts.authority);
    parts.has_user = memchr(parts.authority, '@', parts.authority_len) != NULL;
    parts.is_http = parts.scheme_len == 5 && strncasecmp(text, "http:", 5) == 0;
    parts.is_https = parts.scheme_len == 6 && strncasecmp(text, "https:", 6) == 0;
    parts.has_plain_scheme =
        (parts.is_http || parts.is_https) && memcmp(text, "https", parts.scheme_len - 1) == 0;
    return parts;
}

bool url_has_plain_origin(const char *url, bool allows_http)
{
    const struct url_parts parts = url_split(url, strlen(url));
    return parts.has_plain_scheme && (parts.is_https || allows_http) && parts.authority_len != 0 &&
           !parts.has_user;
}

/* Accepts only the spellings of an origin on which all URL parsers agree. */
bool url_origin_parse(const char *url, struct url_origin *ret_origin)
{
    const struct url_parts parts = url_split(url, strlen(url));
    if (!parts.is_https && !parts.is_http) {
        return false;
    }
    const char *at = parts.authority;
    bool is_ipv6 = *at == '[';
    at += is_ipv6;
    size_t len = strspn(at, is_ipv6 ? "0123456789abcdefABCDEF:." : URL_NAME_CHARS);
    if (len == 0 || len >= sizeof(ret_origin->host) || (is_ipv6 && at[len] != ']')) {
        return false;
    }
    *ret_origin = (struct url_origin){.is_https = parts.is_https};
    memcpy(ret_origin->host, at, len);
    at += len + is_ipv6;
    unsigned port = parts.is_https ? 443 : 80;
    if (*at == ':') {
        ret_origin->states_port = true;
        for (port = 0, at++; *at >= '0' && *at <= '9' && port <= UINT16_MAX; at++) {
            port = (port * 10) + (unsigned)(*at - '0');
        }
    }
    ret_origin->port = (uint16_t)port;
    return port != 0 && port <= UINT16_MAX && (*at == '\0' || *at == '/' || *at == '?');
}

bool url_is_same_origin(const char *url, const char *other)
{
    struct url_origin left;
    struct url_origin right;
    return url_origin_parse(url, &left) && url_origin_parse(other, &right) &&
           left.is_https == right.is_https && left.port == right.port &&
           strcasecmp(left.host, right.host) == 0;
}

bool url_host_is_within(const char *host, const char *domain)
{
    size_t len = strlen(host);
    size_t start = len - MIN(len, strlen(domain));
    return strcasecmp(host + start, domain) == 0 && (start == 0 || host[start - 1] == '.');
}

int url_escape_value(const char *text, size_t len)
{
    int high = len >= 3 && text[0] == '%' ? hex_value(text[1]) : -1;
    int low = high >= 0 ? hex_value(text[2]) : -1;
    return low >= 0 ? (high * 16) + low : -1;
}

char url_take_byte(const char *text, size_t len, size_t *at)
{
    int value = url_escape_value(text + *at, len - *at);
    if (value < 0) {
        return text[(*at)++];
    }
    *at += 3;
    return (char)value;
}

char *url_write_escape(char byte, char *out)
{
    static const char digits[] = "0123456789ABCDEF";
    out[0] = '%';
    out[1] = digits[(uint8_t)byte >> 4];
    out[2] = digits[(uint8_t)byte & 15];
    return out;
}

void url_put_encoded(struct buf *out, const char *text, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        char escape[3];
        (void)(url_is_unreserved(text[i])
                   ? buf_putc(out, text[i])
                   : buf_put(out, url_write_escape(text[i], escape), sizeof(escape)));
    }
}

size_t url_mask_parameters(const struct url_mask *mask, const char *text, size_t len, char *out)
{
    size_t used = 0;
    size_t name = 0; /* where the current name starts in the output */
    for (size_t at = 0; at < len;) {
        char byte = out[used++] = text[at++];
        if (byte == '=' && mask->is_secret(mask->arg, out + name, used - 1 - name)) {
            size_t start = at;
            while (at < len && text[at] != '&' &&
                   (text[at] != ';' || at + 1 == len || text[at + 1] != ' ')) {
                at++;
            }
            size_t size = strlen(mask->replacement);
            size = out == text || at == start ? MIN(size, at - start) : size;
            memcpy(out + used, mask->replacement, size);
            used += size;
        }
        name = ascii_is_one_of(byte, "?&;#= ") ? used : name;
    }
    return used;
}
