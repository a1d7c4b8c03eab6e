/*
 * Canonical forms of names, hosts, paths, addresses and networks.
 *
 * Every canonical form is a fixed point: canonicalising it again changes nothing. Two texts mean
 * the same exactly when their canonical forms have the same bytes, so all comparisons are strcmp.
 */
#include "proto/validate/validate.h"

#include "node/base/host_address.h"
#include "node/base/port_span.h"
#include "node/base/socket_path.h"
#include "node/base/url.h"
#include "proto/codec/scalar.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <stdio.h>
#include <string.h>

enum { DNS_TEXT_BYTES = NAME_LONG_MAX_BYTES + 2 }; /* with the final dot and NUL */

static bool is_lower_alnum(char c)
{
    return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9');
}

bool name_is_label(const char *text, size_t len)
{
    if (len == 0 || len > NAME_MAX_BYTES || !is_lower_alnum(text[0]) ||
        !is_lower_alnum(text[len - 1])) {
        return false;
    }
    for (size_t i = 0; i < len; i++) {
        if (!is_lower_alnum(text[i]) && text[i] != '-') {
            return false;
        }
    }
    return true;
}

bool name_is_dns(const char *text, size_t len)
{
    if (len > NAME_LONG_MAX_BYTES) {
        return false;
    }
    for (;;) {
        const char *dot = memchr(text, '.', len);
        size_t label_len = dot != NULL ? (size_t)(dot - text) : len;
        if (!name_is_label(text, label_len)) {
            return false;
        }
        if (dot == NULL) {
            return true;
        }
        text += label_len + 1;
        len -= label_len + 1;
    }
}

/* Every byte of out is written from text, in lower case. False: too long. */
static bool copy_lower(const char *text, size_t len, char *out)
{
    if (len > NAME_LONG_MAX_BYTES) {
        return false;
    }
    for (size_t i = 0; i < len; i++) {
        out[i] = (char)tolower((unsigned char)text[i]);
    }
    out[len] = '\0';
    return true;
}

/* Unlike names of objects, host names may have underscores, as those of containers often do. */
static bool is_host_name(const char *lower, size_t len)
{
    char name[NAME_LONG_MAX_BYTES + 1];
    if (!copy_lower(lower, len, name)) {
        return false;
    }
    for (char *at = strchr(name, '_'); at != NULL; at = strchr(at, '_')) {
        *at = 'a';
    }
    return name_is_dns(name, len);
}

bool name_has_long_label(const char *text)
{
    while (*text != '\0') {
        size_t len = strcspn(text, ".:");
        if (len > NAME_MAX_BYTES) {
            return true;
        }
        text += len + (text[len] != '\0');
    }
    return false;
}

/* Names the usual mistakes in a host or an address. */
static int check_host_spelling(const char *text, struct err_info *err)
{
    const char *cause = NULL;
    const char *at = text;
    while (*at != '\0' && (unsigned char)*at < 0x80) {
        at++;
    }
    if (strstr(text, "://") != NULL) {
        cause = "is a URL; remove the scheme (such as https://) and any path";
    } else if (strchr(text, '/') != NULL) {
        cause = "has a path; remove the / and what follows it";
    } else if (strchr(text, ',') != NULL) {
        cause = "has a comma; this field takes one value";
    } else if (strncmp(at, "\xe2\x80", 2) == 0) {
        cause = "has a typographic quote, dash or space; use ASCII characters";
    } else if (*at != '\0') {
        cause = "has non-ASCII characters; write the name in Punycode (xn--...), as idn2 prints it";
    } else if (name_has_long_label(text)) {
        cause = "is too long: each part between dots may have at most 63 characters";
    }
    return cause != NULL ? err_set(err, RC_INVALID, "\"%.80s\" %s", text, cause) : RC_OK;
}

int host_canonical(const char *text, char *out, struct err_info *err)
{
    size_t len = strlen(text);
    if (len > 1 && text[len - 1] == '.') {
        len--;
    }
    char lower[NAME_LONG_MAX_BYTES + 1];
    if (!copy_lower(text, len, lower)) {
        return err_set(err, RC_INVALID, "is %zu bytes long; a host has at most %d", len,
                       NAME_LONG_MAX_BYTES);
    }
    if (check_host_spelling(text, err) != RC_OK) {
        return RC_INVALID;
    }
    if (strchr(lower, ':') != NULL) {
        return err_set(err, RC_INVALID, "\"%.80s\" has a port, which is not allowed in a host",
                       text);
    }
    const char *name = strncmp(lower, "*.", 2) == 0 ? lower + 2 : lower;
    if (!is_host_name(name, strlen(name))) {
        return err_set(
            err, RC_INVALID,
            "\"%.80s\" is not a host such as shop.example.com or *.example.com (one label)", text);
    }
    memcpy(out, lower, len + 1);
    return RC_OK;
}

bool host_is_catch_all(const char *host)
{
    return strcmp(host, "*") == 0 || strncmp(host, "**.", 3) == 0;
}

int route_host_canonical(const char *text, char *out, struct err_info *err)
{
    struct addr address;
    if (text[0] == '[' && host_address_parse(text, &address)) {
        (void)host_address_format(&address, out);
        return RC_OK;
    }
    const char *bare = text + (text[0] == '[');
    if (strpbrk(text, ":[") != NULL && addr_parse_ip(bare, strcspn(bare, "]"), &address) == RC_OK) {
        char host[ADDR_TEXT_MAX];
        return err_set(err, RC_INVALID, "write this IP address as \"%s\"",
                       host_address_format(&address, host));
    }
    if (!host_is_catch_all(text) || strlen(text) > NAME_LONG_MAX_BYTES) {
        return host_canonical(text, out, err);
    }
    char rest[NAME_LONG_MAX_BYTES + 1] = "";
    if (text[1] != '\0' && host_canonical(text + 1, rest, NULL) != RC_OK) {
        return err_set(err, RC_INVALID, "\"%.80s\" is not a wildcard such as **.example.com", text);
    }
    out[0] = '*';
    memcpy(out + 1, rest, strlen(rest) + 1);
    return RC_OK;
}

/* RFC 3986 3.3: pchar, and the slash between segments. */
static bool is_path_byte(unsigned char c)
{
    return url_is_unreserved(c) || (c != '\0' && strchr("/!$&'()*+,;=:@", c) != NULL);
}

static bool has_dot_segment(const char *path)
{
    while (path != NULL) {
        path++; /* the slash */
        size_t len = strcspn(path, "/");
        if ((len == 1 && path[0] == '.') || (len == 2 && path[0] == '.' && path[1] == '.')) {
            return true;
        }
        path = strchr(path, '/');
    }
    return false;
}

/* One escape at text ("%41"); writes one or three bytes. */
static int decode_escape(const char *text, char *out, size_t *ret_used, struct err_info *err)
{
    int byte = url_escape_value(text, 3);
    if (byte < 0) {
        return err_set(err, RC_INVALID,
                       "\"%.3s\" is not an escape; %% is followed by two hex digits", text);
    }
    if (byte == 0) {
        return err_set(err, RC_INVALID, "%%00 is not accepted in a path");
    }
    if (url_is_unreserved(byte)) {
        out[0] = (char)byte;
        *ret_used = 1;
        return RC_OK;
    }
    url_write_escape((char)byte, out);
    *ret_used = 3;
    return RC_OK;
}

int path_canonical(const char *text, bool exact, char *out, struct err_info *err)
{
    if (strlen(text) > PATH_MAX_BYTES) {
        return err_set(err, RC_INVALID, "is %zu bytes long; at most %d are accepted", strlen(text),
                       PATH_MAX_BYTES);
    }
    if (text[0] != '/' && text[0] != '\0') {
        return err_set(err, RC_INVALID, "\"%.80s\" does not start with /", text);
    }
    char path[PATH_MAX_BYTES + 1] = "/";
    size_t len = 0;
    for (const char *c = text; *c != '\0';) {
        if (*c == '%') {
            size_t used = 0;
            int rc = decode_escape(c, path + len, &used, err);
            if (rc != RC_OK) {
                return rc;
            }
            len += used;
            c += 3;
        } else if (is_path_byte((unsigned char)*c)) {
            path[len++] = *c++;
        } else if (*c == '?' || *c == '#') {
            return err_set(err, RC_INVALID, "has a %c; a path has no query and no fragment", *c);
        } else {
            return err_set(err, RC_INVALID, "has the byte 0x%02X, which must be written as %%%02X",
                           (unsigned char)*c, (unsigned char)*c);
        }
    }
    len = MAX(len, 1);
    while (!exact && len > 1 && path[len - 1] == '/') {
        len--;
    }
    path[len] = '\0';
    if (has_dot_segment(path)) {
        return err_set(err, RC_INVALID, "\"%.80s\" has a . or .. segment", text);
    }
    memcpy(out, path, len + 1);
    return RC_OK;
}

static int address_error(const char *text, struct err_info *err)
{
    return err_set(err, RC_INVALID,
                   "\"%.80s\" is not an address such as 10.1.0.4:8080, [2001:db8::1]:8080 or "
                   "name.example:8080",
                   text);
}

static bool is_any_or_multicast(const uint8_t *addr, size_t len)
{
    static const uint8_t zero[16];
    if (memcmp(addr, zero, len) == 0) {
        return true;
    }
    return len == 4 ? addr[0] >= 224 : addr[0] == 0xff;
}

/* The 4 bytes in a v4-mapped address, else NULL. RFC 4291 2.5.5.2. */
static const uint8_t *mapped_v4(const uint8_t addr[16])
{
    static const uint8_t prefix[12] = {[10] = 0xff, [11] = 0xff};
    return memcmp(addr, prefix, sizeof prefix) == 0 ? addr + 12 : NULL;
}

/* host is without brackets. */
static int ip_canonical(const char *text, const char *host, bool v6, char out[INET6_ADDRSTRLEN + 2],
                        struct err_info *err)
{
    uint8_t addr[16];
    size_t len = v6 ? 16 : 4;
    if (inet_pton(v6 ? AF_INET6 : AF_INET, host, addr) != 1) {
        return address_error(text, err);
    }
    const uint8_t *v4 = v6 ? mapped_v4(addr) : addr;
    if (is_any_or_multicast(v4 != NULL ? v4 : addr, v4 != NULL ? 4 : len)) {
        return err_set(err, RC_INVALID, "\"%.80s\" is not a unicast address", text);
    }
    char plain[INET6_ADDRSTRLEN];
    (void)inet_ntop(v4 != NULL ? AF_INET : AF_INET6, v4 != NULL ? v4 : addr, plain, sizeof plain);
    (void)snprintf(out, INET6_ADDRSTRLEN + 2, v4 != NULL ? "%s" : "[%s]", plain);
    return RC_OK;
}

/* A name whose last label is all digits is a mistyped IPv4 address, and resolvers take it as one.
 */
static bool looks_like_v4(const char *host)
{
    const char *last = strrchr(host, '.');
    last = last != NULL ? last + 1 : host;
    return *last != '\0' && last[strspn(last, "0123456789")] == '\0';
}

/* A host name in lower case. A final dot stays, because it turns off the resolver's search list. */
static bool dns_name_canonical(const char *text, size_t len, char out[DNS_TEXT_BYTES])
{
    bool is_absolute = len > 0 && text[len - 1] == '.';
    len -= is_absolute;
    if (!copy_lower(text, len, out) || !is_host_name(out, len) || looks_like_v4(out)) {
        return false;
    }
    if (is_absolute) {
        memcpy(out + len, ".", 2);
    }
    return true;
}

/* _service._tcp.name, without a port (RFC 2782). */
static bool srv_canonical(const char *text, char out[ENDPOINT_ADDRESS_MAX])
{
    char name[DNS_TEXT_BYTES];
    if (text[0] != '_' || !dns_name_canonical(text, strlen(text), name)) {
        return false;
    }
    const char *rest = strchrnul(name, '.');
    if (strncmp(rest, "._tcp.", 6) != 0 || rest[6] == '\0') {
        return false;
    }
    memcpy(out, name, strlen(name) + 1);
    return true;
}

/* The spellings of nginx, HAProxy, Caddy and URLs. "unix:8080" is a host with a port. */
static bool address_is_unix_socket(const char *text)
{
    const char *scheme = strstr(text, "://unix:");
    text = scheme != NULL ? scheme + 3 : text;
    if (strncasecmp(text, "unix:", 5) == 0) {
        return !isdigit((unsigned char)text[5]);
    }
    return strncasecmp(text, "unix@", 5) == 0 || strncasecmp(text, "unix/", 5) == 0 ||
           strncasecmp(text, "http+unix:", 10) == 0;
}

int endpoint_address_canonical(const char *text, char out[ENDPOINT_ADDRESS_MAX],
                               struct err_info *err)
{
    const char *colon = strrchr(text, ':');
    size_t host_len = colon != NULL ? (size_t)(colon - text) : 0;
    uint64_t port = 0;
    if (address_is_unix_socket(text)) {
        return err_set(err, RC_INVALID, "\"%.80s\" is a Unix socket; expected HOST:PORT", text);
    }
    if (check_host_spelling(text, err) != RC_OK) {
        return RC_INVALID;
    }
    if (srv_canonical(text, out)) {
        return RC_OK;
    }
    if (text[0] == '_' && colon == NULL) {
        return err_set(err, RC_INVALID,
                       "\"%.80s\" is not an SRV name such as _http._tcp.name.example", text);
    }
    if (host_len == 0 || host_len >= DNS_TEXT_BYTES) {
        return address_error(text, err);
    }
    if (!u64_parse(colon + 1, strlen(colon + 1), &port) || colon[1] == '0' || port > 65535) {
        struct port_span ports;
        const char *last_colon = strrchr(text, ':');
        if (last_colon != NULL && port_span_parse(last_colon + 1, &ports) &&
            port_span_is_range(ports)) {
            return err_set(err, RC_INVALID,
                           "\"%.80s\" has a range of ports; use endPort of a TcpRoute or UdpRoute, "
                           "and clientPorts of its Backend",
                           text);
        }
        return err_set(err, RC_INVALID, "\"%.80s\" has no port from 1 to 65535", text);
    }
    char host[DNS_TEXT_BYTES];
    memcpy(host, text, host_len);
    host[host_len] = '\0';
    char canonical[DNS_TEXT_BYTES];
    int rc = RC_OK;
    if (host[0] == '[' && host[host_len - 1] == ']') {
        host[host_len - 1] = '\0';
        rc = ip_canonical(text, host + 1, true, canonical, err);
    } else if (looks_like_v4(host)) {
        rc = ip_canonical(text, host, false, canonical, err);
    } else if (!dns_name_canonical(host, host_len, canonical)) {
        return address_error(text, err);
    }
    if (rc == RC_OK) {
        (void)snprintf(out, ENDPOINT_ADDRESS_MAX, "%s:%u", canonical, (unsigned)port);
    }
    return rc;
}

static int socket_address_canonical(const char *text, char out[ENDPOINT_ADDRESS_MAX],
                                    struct err_info *err)
{
    if (strstr(text, "://" SOCKET_SCHEME "/") != NULL) {
        return err_set(err, RC_INVALID,
                       "\"%.80s\" has a scheme; remove it, and write a Unix socket as "
                       "unix:/run/app/web.sock. The Backend sets the protocol and TLS",
                       text);
    }
    if (strncasecmp(text, SOCKET_SCHEME, strlen(SOCKET_SCHEME)) != 0) {
        return err_set(err, RC_INVALID, "\"%.80s\": write a Unix socket as unix:/run/app/web.sock",
                       text);
    }
    const char *path = text + strlen(SOCKET_SCHEME);
    if (strncmp(path, "///", 3) == 0) {
        path += 2;
    } else if (strncmp(path, "//", 2) == 0) {
        return err_set(err, RC_INVALID,
                       "\"%.80s\" has two slashes; write a Unix socket as unix:/run/app/web.sock",
                       text);
    } else if (path[0] == '@') {
        return err_set(err, RC_INVALID,
                       "\"%.80s\" is an abstract socket; only sockets in a folder are supported",
                       text);
    }
    if (socket_path_check(path, err) != RC_OK) {
        return RC_INVALID;
    }
    (void)snprintf(out, ENDPOINT_ADDRESS_MAX, SOCKET_SCHEME "%s", path);
    return RC_OK;
}

int backend_address_canonical(const char *text, char out[ENDPOINT_ADDRESS_MAX],
                              struct err_info *err)
{
    const char *colon = strchr(text, ':');
    bool has_path_for_port = colon != NULL && colon[1] == '/' && colon[2] != '/';
    if (text[0] == '/' || has_path_for_port || address_is_unix_socket(text)) {
        return socket_address_canonical(text, out, err);
    }
    return strstr(text, "://") == NULL
               ? endpoint_address_canonical(text, out, err)
               : err_set(err, RC_INVALID,
                         "\"%.80s\" is a URL; remove the scheme and write HOST:PORT. For HTTPS, "
                         "also set spec.tls on the Backend, such as tls: {serverName: HOST}",
                         text);
}

bool endpoint_address_is_ip(const char *address)
{
    char host[NAME_LONG_MAX_BYTES + 1];
    const char *colon = strrchr(address, ':');
    size_t len = colon != NULL ? (size_t)(colon - address) : strlen(address);
    return socket_path_of(address) == NULL &&
           (address[0] == '[' || (copy_lower(address, len, host) && looks_like_v4(host)));
}

bool endpoint_address_is_name(const char *address)
{
    return socket_path_of(address) == NULL && !endpoint_address_is_ip(address);
}
