/*
 * Walking forwarded fields from the right; see fwd_client.h.
 *
 * Elements are found from the left, since quotes can only be read in that direction, and the last
 * few are kept in a ring.
 */
#include "node/http/fwd_client.h"

#include "node/base/ascii.h"
#include "node/http/h1_int.h"
#include "node/http/message.h"

struct hop {
    const char *at;
    size_t len; /* 0: nothing that can be an address */
};

struct hops {
    struct hop ring[FWD_HOPS_MAX];
    struct hop first;
    size_t count; /* of all, also of those that left the ring */
};

static void add_hop(struct hops *hops, const char *at, size_t len)
{
    ascii_trim(&at, &len);
    hops->ring[hops->count++ % FWD_HOPS_MAX] = (struct hop){.at = at, .len = len};
    if (hops->count == 1) {
        hops->first = hops->ring[0];
    }
}

/* The elements of one line. quotes: commas inside of them separate nothing. */
static void add_line(struct hops *hops, const char *line, size_t len, bool quotes)
{
    bool quoted = false;
    size_t begin = 0;
    for (size_t i = 0; i < len; i++) {
        if (quotes && line[i] == '"') {
            quoted = !quoted;
        } else if (quoted && line[i] == '\\') {
            i++;
        } else if (line[i] == ',' && !quoted) {
            add_hop(hops, line + begin, i - begin);
            begin = i + 1;
        }
    }
    if (quoted) {
        add_hop(hops, line, 0); /* nobody knows where its elements end */
    } else {
        add_hop(hops, line + begin, len - begin);
    }
}

static void add_lines(struct hops *hops, const struct h1_head *head, const char *bytes,
                      enum h1_name id)
{
    const struct h1_field *field = h1_find(head, id);
    for (; field != NULL; field = h1_find_next(head, field)) {
        add_line(hops, bytes + field->value.off, field->value.len, id == H1_FORWARDED);
    }
}

static bool parse_port(const char *text, size_t len, struct addr *addr)
{
    int64_t port = len <= 5 ? decimal_parse(text, len, UINT16_MAX) : -1;
    addr_set_port(addr, port >= 0 ? (uint16_t)port : 0);
    return port >= 0;
}

/* "10.0.0.1", "10.0.0.1:80", "2001:db8::1", "[2001:db8::1]", "[2001:db8::1]:80" */
static bool parse_node(const char *text, size_t len, struct addr *ret_addr)
{
    const char *colon = memchr(text, ':', len);
    if (len != 0 && text[0] == '[') {
        const char *end = memchr(text, ']', len);
        if (end == NULL || addr_parse_ip(text + 1, (size_t)(end - text) - 1, ret_addr) != RC_OK ||
            ret_addr->sa.sa_family != AF_INET6) {
            return false;
        }
        size_t left = len - (size_t)(end - text) - 1;
        return left == 0 || (end[1] == ':' && parse_port(end + 2, left - 1, ret_addr));
    }
    if (colon != NULL && memchr(colon + 1, ':', len - (size_t)(colon - text) - 1) == NULL) {
        size_t host = (size_t)(colon - text);
        return addr_parse_ip(text, host, ret_addr) == RC_OK &&
               parse_port(colon + 1, len - host - 1, ret_addr);
    }
    return addr_parse_ip(text, len, ret_addr) == RC_OK;
}

/* RFC 7239 4: one parameter ("for=") of an element, whose parameters are separated by semicolons.
 */
static bool find_parameter(const char *text, size_t len, const char *name, struct hop *ret_value)
{
    size_t name_len = strlen(name);
    for (size_t at = 0; at < len;) {
        size_t end = at;
        bool quoted = false;
        while (end < len && (quoted || text[end] != ';')) {
            if (text[end] == '\\') {
                return false; /* no address needs it */
            }
            quoted = text[end] == '"' ? !quoted : quoted;
            end++;
        }
        while (at < end && (text[at] == ' ' || text[at] == '\t')) {
            at++;
        }
        if (end - at > name_len && h1_same_word(text + at, name, name_len)) {
            const char *value = text + at + name_len;
            size_t value_len = end - at - name_len;
            if (value_len >= 2 && value[0] == '"' && value[value_len - 1] == '"') {
                value++;
                value_len -= 2;
            }
            *ret_value = (struct hop){.at = value, .len = value_len};
            return true;
        }
        at = end + 1;
    }
    return false;
}

static bool parse_element(const char *text, size_t len, struct addr *ret_addr)
{
    struct hop node;
    return find_parameter(text, len, "for=", &node) && parse_node(node.at, node.len, ret_addr);
}

/* Returns false if the header does not settle the client. *client is then the last good guess. */
static bool find_client(const struct fwd_source *source, const struct h1_head *head,
                        const char *bytes, struct addr *client)
{
    if (!cidr_set_has(source->trusted, client)) {
        return true;
    }
    size_t name_len = strlen(source->header);
    enum h1_name id = h1_name_id(source->header, name_len);
    bool plain = id != H1_FORWARDED;
    struct hops hops = {.count = 0};
    for (uint32_t i = 0; i < head->field_count; i++) {
        const struct h1_field *field = &head->fields[i];
        if (h1_field_is(field, bytes, source->header, name_len)) {
            if (hops.count != 0 && plain && id != H1_X_FORWARDED_FOR) {
                return false; /* nothing says which line the proxy wrote */
            }
            add_line(&hops, bytes + field->value.off, field->value.len, !plain);
        }
    }
    for (size_t i = 0; i < MIN(hops.count, (size_t)FWD_HOPS_MAX); i++) {
        const struct hop *hop = source->select == FWD_FIRST
                                    ? &hops.first
                                    : &hops.ring[(hops.count - 1 - i) % FWD_HOPS_MAX];
        struct addr addr;
        bool good =
            plain ? parse_node(hop->at, hop->len, &addr) : parse_element(hop->at, hop->len, &addr);
        if (!good) {
            return false;
        }
        *client = addr;
        if (source->select != FWD_LAST_UNTRUSTED || !cidr_set_has(source->trusted, &addr)) {
            return true;
        }
    }
    return hops.count <= FWD_HOPS_MAX;
}

struct addr fwd_client_from(const struct fwd_source *source, const struct addr *peer,
                            const struct h1_head *head, const char *bytes)
{
    struct addr client = *peer;
    return find_client(source, head, bytes, &client) ? client : (struct addr){0};
}

struct addr fwd_client(const struct cidr_set *trusted, const struct addr *peer,
                       const struct h1_head *head, const char *bytes)
{
    bool plain = (head->present & H1_BIT(H1_X_FORWARDED_FOR)) != 0;
    const struct fwd_source source = {trusted, plain ? "X-Forwarded-For" : "Forwarded",
                                      FWD_LAST_UNTRUSTED, false};
    struct addr client = *peer;
    (void)find_client(&source, head, bytes, &client);
    return client;
}

static struct hop last_element(const struct h1_head *head, const char *bytes, enum h1_name id)
{
    struct hops hops = {.count = 0};
    add_lines(&hops, head, bytes, id);
    return hops.count != 0 ? hops.ring[(hops.count - 1) % FWD_HOPS_MAX] : (struct hop){0};
}

/* A proxy that writes X-Forwarded-For may pass on a client's Forwarded, so that one is ignored. */
static struct hop reported_scheme(const struct h1_head *head, const char *bytes)
{
    if ((head->present & (H1_BIT(H1_X_FORWARDED_PROTO) | H1_BIT(H1_X_FORWARDED_FOR))) != 0) {
        return last_element(head, bytes, H1_X_FORWARDED_PROTO);
    }
    struct hop element = last_element(head, bytes, H1_FORWARDED);
    struct hop scheme;
    return find_parameter(element.at, element.len, "proto=", &scheme) ? scheme : (struct hop){0};
}

static bool is_https(struct hop scheme)
{
    return scheme.len == 5 && h1_same_word(scheme.at, "https", 5);
}

bool fwd_is_https(const struct h1_head *head, const char *bytes)
{
    return is_https(reported_scheme(head, bytes));
}

uint16_t fwd_client_port(const struct h1_head *head, const char *bytes, bool *secure)
{
    struct hop scheme = reported_scheme(head, bytes);
    struct hop host = last_element(head, bytes, H1_X_FORWARDED_HOST);
    if (scheme.len != 0) {
        *secure = is_https(scheme);
    }
    if (host.len == 0) {
        host = (struct hop){.at = bytes + head->host.off, .len = head->host.len};
    }
    char name[URI_HOST_MAX + 1];
    struct uri_host parts;
    if (uri_host_canon(host.at, host.len, name, &parts) == RC_OK && parts.port > 0) {
        return (uint16_t)parts.port;
    }
    return *secure ? 443 : 80;
}
