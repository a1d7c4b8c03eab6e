/*
 * Reads the addresses of bind lines, and decides which frontend gets each address and port.
 */
#include "admin/import/haproxy/frontend.h"

#include "admin/import/haproxy/config.h"
#include "node/base/cidr.h"
#include "proto/validate/listener.h"

static bool is_wildcard(const char *address)
{
    return among(address, "0.0.0.0 ::");
}

static bool is_alike(const struct bind *one, const struct bind *other)
{
    return one->entry.frontend == other->entry.frontend &&
           one->entry.accept_proxy == other->entry.accept_proxy &&
           one->strict_sni == other->strict_sni &&
           (one->entry.tls == other->entry.tls || json_equal(one->entry.tls, other->entry.tls)) &&
           json_equal(one->certificates, other->certificates) &&
           json_equal(one->names, other->names);
}

/* A TcpRoute and a listener cannot share a port if one has a wildcard that covers the other. */
static bool conflicts(const struct bind *rival, const struct bind *bind, const char *address)
{
    bool ipv6 = strchr(address, ':') != NULL;
    bool found = has_address(rival, address);
    for (void *at = json_object_iter(rival->addresses);
         at != NULL && rival->has_routes != bind->has_routes;
         at = json_object_iter_next(rival->addresses, at)) {
        const char *other = json_object_iter_key(at);
        found |=
            (strchr(other, ':') != NULL) == ipv6 && (is_wildcard(other) || is_wildcard(address));
    }
    return found;
}

/* Adds an address to the binds of its port. An implied 0.0.0.0 yields to one that a line names. */
static void add_address(struct config *config, struct list *rivals, struct bind bind,
                        const char *address, bool implied)
{
    struct bind *own = NULL;
    for (size_t i = 0; i < rivals->count && hap_spend(config, 64); i++) {
        struct bind *rival = rivals->items[i];
        if (implied && has_address(rival, address)) {
            return;
        }
        if (json_is_false(json_object_get(rival->addresses, address))) {
            (void)json_object_del(rival->addresses, address);
        }
        if (is_alike(rival, &bind)) {
            own = rival;
        } else if (conflicts(rival, &bind, address)) {
            LOST(config, bind.line, "%s has the same port%s, so its traffic is refused",
                 word(rival->entry.frontend->head, 1),
                 has_address(rival, address)
                     ? " and address"
                     : ", which a TcpRoute and a listener can share only on specific addresses");
            rival->entry.closed = true;
            return;
        }
    }
    if (own == NULL) {
        bind.addresses = hap_keep(config, json_object());
        own = memcpy(hap_new(config, sizeof(bind)), &bind, sizeof(bind));
        hap_push(config, rivals, own);
    }
    own->entry.closed |= bind.entry.closed;
    put(own->addresses, address, json_boolean(!implied));
}

/* Returns the canonical IP address, or NULL. */
static const char *read_address(struct config *config, const char *text, bool ipv6)
{
    const char *bare = hap_between(config, text, "[", "]");
    text = bare != NULL ? bare : text;
    if (*text == '\0' || among(text, "* 0")) {
        return ipv6 ? "::" : "0.0.0.0";
    }
    if (same(text, "localhost")) {
        return ipv6 ? "::1" : "127.0.0.1";
    }
    struct addr addr;
    if (addr_parse_ip(text, strlen(text), &addr) != RC_OK) {
        return NULL;
    }
    addr = addr_unmapped(&addr);
    return addr_format_ip(&addr, hap_new(config, ADDR_TEXT_MAX));
}

static void add_ports(struct frontends *all, struct bind bind, const char *address, long port,
                      long last)
{
    struct config *config = all->config;
    bool dual_stack = same(address, "::") && !hap_has_word(bind.line, "v6only");
    bool has_routes = bind.has_routes;
    if (is_wildcard(address) && hap_has_word(bind.line, "transparent")) {
        LOST(config, bind.line, "transparent: Skein cannot intercept traffic to other addresses");
    }
    for (; port <= last && config->draft.budget > 0; port = bind.last_port + 1) {
        bind.last_port = bind.range.first != 0
                             ? (long)port_set_next(all->range_starts, (uint32_t)port + 1) - 1
                             : port;
        long number = port != 0 ? port : bind.entry.tls != NULL ? 443 : 80;
        struct list *rivals = hap_group(config, all->ports, hap_printf(config, "%ld", number));
        bind.entry.port = port;
        /* listen.https can serve what a TcpRoute could only by taking its port. */
        bind.has_routes = has_routes || (bind.entry.tls != NULL && port == 443);
        add_address(config, rivals, bind, address, false);
        if (dual_stack) {
            add_address(config, rivals, bind, "0.0.0.0", true);
        }
    }
}

struct range_bind {
    struct bind bind;
    const char *address;
};

/* A range waits for all other binds, which may divide it. */
static void add_ports_or_range(struct frontends *all, struct bind bind, const char *address,
                               long port, long last)
{
    const struct port_span ports = {(uint16_t)port, (uint16_t)last};
    if (all->config->draft.budget == 0 ||
        !hap_plan_range(all->config, &bind, ports, all->range_starts)) {
        add_ports(all, bind, address, port, last);
        return;
    }
    struct range_bind *range = hap_new(all->config, sizeof(*range));
    bind.range = ports;
    *range = (struct range_bind){bind, address};
    hap_push(all->config, &all->ranges, range);
}

/* Reads one of the comma-separated addresses of a bind line. */
static void read_listen_address(struct frontends *all, struct bind bind, const char *text)
{
    struct config *config = all->config;
    const struct line *line = bind.line;
    char *host = hap_printf(config, "%s", text);
    const char *family = strchr(host, '@') != NULL ? strsep(&host, "@")
                         : *host == '/'            ? "unix"
                                                   : "tcp";
    if (among(family, "quic4 quic6")) {
        bind.entry.port = hap_number(strrchr(host, ':') != NULL ? strrchr(host, ':') + 1 : "");
        hap_push(config, &all->quic, memcpy(hap_new(config, sizeof(bind)), &bind, sizeof(bind)));
        return;
    }
    if (among(family, "unix abns abnsz")) {
        bind.has_routes = true;
        draft_map_set(all->sockets,
                      same(family, "unix") ? hap_printf(config, "%s%s", config->bind_prefix, host)
                                           : text,
                      memcpy(hap_new(config, sizeof(bind)), &bind, sizeof(bind)));
        return;
    }
    char *range = strrchr(host, ':');
    /* An unset variable stands for the port of the nodes' own listener. */
    bool unset = range != NULL && range[1] == '$' && hap_is_http(bind.entry.frontend);
    long port = -1;
    if (range != NULL) {
        *range++ = '\0';
        port = hap_number(strsep(&range, "-"));
    }
    long last = range != NULL ? hap_number(range) : port;
    const char *address = read_address(config, host, strchr(family, '6') != NULL);
    if (!among(family, "tcp tcp4 tcp6 ipv4 ipv6") || strchr(host, '$') != NULL ||
        (!unset && (port < 1 || last < port || last > UINT16_MAX))) {
        LOST(config, line, "bind %s %s", text,
             line->variable ? "has an unset environment variable" : "names no TCP port");
    } else if (address == NULL) {
        LOST(config, line,
             "bind %s: the import resolves no name, so the port stays closed; use "
             "an IP address",
             text);
    } else {
        add_ports_or_range(all, bind, address, unset ? 0 : port, unset ? 0 : last);
    }
}

static bool tests_handshake(const struct section *frontend)
{
    for (size_t i = 0; i < frontend->rules.count; i++) {
        const struct rule *rule = frontend->rules.items[i];
        for (size_t j = 0; j < rule->tests.count; j++) {
            const struct test *test = rule->tests.items[j];
            if (test->subject == HOST || test->subject == TLS) {
                return true;
            }
        }
    }
    return false;
}

/* Decides whether a bind in mode tcp needs routes by server name instead of a TcpRoute. */
static void choose_tcp_kind(struct config *config, struct bind *bind)
{
    const struct section *frontend = bind->entry.frontend;
    bool terminates = bind->entry.tls != NULL;
    if (!tests_handshake(frontend)) {
        bind->has_routes = bind->by_name || json_array_size(bind->certificates) > 1;
        return;
    }
    bind->has_routes = true;
    if (!terminates) {
        bind->entry.tls = hap_keep(config, json_pack("{ss}", "termination", "Passthrough"));
    }
    if (terminates ? hap_mentions(config, frontend, "req.ssl_") ||
                         hap_mentions(config, frontend, "req_ssl_")
                   : hap_mentions(config, frontend, "ssl_fc")) {
        LOST(config, bind->line, "%s, so the port's traffic is refused",
             terminates ? "req.ssl_sni and the like see no handshake on a bind with ssl"
                        : "ssl_fc and ssl_fc_sni see no handshake on a bind without ssl");
        bind->entry.closed = true;
    }
}

static void read_bind(struct frontends *all, struct entry entry, struct line *line, size_t at)
{
    const struct section *frontend = entry.frontend;
    struct bind bind = {.entry = entry, .line = line, .has_routes = true};
    line->used = true;
    hap_read_bind_options(all, &bind, at + 1);
    if (!hap_is_http(frontend)) {
        choose_tcp_kind(all->config, &bind);
    }
    for (char *rest = hap_printf(all->config, "%s", word(line, at)); rest != NULL;) {
        read_listen_address(all, bind, strsep(&rest, ","));
    }
}

/* Whether a line might gain an effect if its frontend were in mode http. */
static bool needs_http_mode(const struct line *line)
{
    const struct keyword *row = hap_keyword("frontend", word(line, 0), word(line, 1));
    bool harmless = row != NULL && row->kind != IMPORT_NOTE && row->kind != IMPORT_ERROR;
    return same(word(line, 0), "stats") ||
           (!harmless && !among(word(line, 0), "acl bind mode no option timeout tcp-request"));
}

/* Whether a frontend in mode tcp only chooses among HTTP backends, which then parse its requests.
 */
static bool is_http_in_effect(struct config *config, const struct section *frontend)
{
    size_t backends = 0;
    const struct line *fallback = hap_setting(frontend, "default_backend");
    for (size_t i = 0; i <= frontend->lines.count && hap_spend(config, 8); i++) {
        const struct line *line = i < frontend->lines.count ? frontend->lines.items[i] : fallback;
        if (among(word(line, 0), "use_backend default_backend")) {
            const struct section *backend = hap_find(config->backends, word(line, 1));
            if (backend == NULL || !hap_is_http(backend)) {
                return false;
            }
            backends++;
        } else if (line != NULL && needs_http_mode(line)) {
            return false;
        }
    }
    for (const struct section *up = frontend->defaults; up != NULL; up = up->defaults) {
        if (hap_find(up->settings, "http-request") != NULL ||
            hap_find(up->settings, "http-response") != NULL) {
            return false;
        }
    }
    return backends > 0 && !hap_mentions(config, frontend, "req.ssl_") &&
           !hap_mentions(config, frontend, "req_ssl_");
}

static void read_frontend(struct frontends *all, struct section *frontend)
{
    struct config *config = all->config;
    if (!hap_is_http(frontend) && is_http_in_effect(config, frontend)) {
        REPORT(config, frontend->head, IMPORT_APPROXIMATION,
               "all its backends are in mode http, so it gets HTTP routes");
        draft_map_set(frontend->settings, "mode",
                      hap_line(config, frontend->head, (const char *[]){"mode", "http", NULL}));
        const struct line *forwardfor = hap_take_all(hap_setting(frontend, "option forwardfor"));
        if (forwardfor != NULL) {
            NOTE(config, forwardfor,
                 "option forwardfor is ignored for a frontend in mode tcp, as in HAProxy 2.6; "
                 "HAProxy 3.0 applies it, so set it in the backends if they trust the header");
        }
        draft_map_set(frontend->settings, "option forwardfor",
                      hap_line(config, frontend->head, (const char *[]){"no", NULL}));
    }
    hap_compile(config, frontend);
    /* A misspelled line may be an access rule. */
    struct entry entry = {.frontend = frontend,
                          .closed = !hap_is_understood(config, frontend) ||
                                    hap_must_close(config, frontend)};
    if (strchr(word(frontend->head, 2), ':') != NULL) {
        read_bind(all, entry, frontend->head, 2);
    } else if (hap_find(frontend->settings, "bind") == NULL &&
               same(word(frontend->head, 0), "frontend")) {
        LOST(config, frontend->head, "the frontend has no bind");
    }
    for (size_t i = 0; i < frontend->lines.count && config->draft.budget > 0; i++) {
        if (same(word(frontend->lines.items[i], 0), "bind")) {
            read_bind(all, entry, frontend->lines.items[i], 1);
        }
    }
}

/* Returns the binds that need routes, grouped by their frontend. */
static json_t *open_ports(struct frontends *all)
{
    struct config *config = all->config;
    json_t *groups = hap_keep(config, json_object());
    size_t listeners = 0;
    for (void *at = json_object_iter(all->ports); at != NULL;
         at = json_object_iter_next(all->ports, at)) {
        const struct list *binds = hap_find(all->ports, json_object_iter_key(at));
        for (size_t i = 0; i < binds->count && config->draft.budget > 0; i++) {
            struct bind *bind = binds->items[i];
            if (bind->has_routes && ++listeners > LISTENER_OBJECTS_MAX) {
                LOST(config, bind->line, "at most %d listeners can be imported",
                     LISTENER_OBJECTS_MAX);
                continue;
            }
            hap_open_port(all, bind, json_object_iter_key(at));
            if (bind->entry.listener != NULL) {
                const char *key = hap_printf(config, "%p", (void *)bind->entry.frontend);
                hap_push(config, hap_group(config, groups, key), bind);
            }
        }
    }
    return groups;
}

/* Skein serves HTTP/3 on the UDP port of each HTTPS listener, with that listener's routes. */
static void need_http3(struct frontends *all, const struct bind *quic)
{
    struct config *config = all->config;
    const struct list *binds = hap_find(all->ports, hap_printf(config, "%ld", quic->entry.port));
    for (size_t i = 0; binds != NULL && i < binds->count; i++) {
        const struct bind *bind = binds->items[i];
        if (bind->entry.frontend == quic->entry.frontend && hap_terminates_tls(bind)) {
            import_need_setting(config->import, hap_place(config, quic->line), "tls.http3", "true");
            return;
        }
    }
    REPORT(config, quic->line, IMPORT_PROTOCOL,
           "HTTP/3 is left out: the frontend has no bind with ssl on the same TCP port");
}

void hap_translate_frontends(struct config *config, const struct list *frontends)
{
    struct port_set range_starts = {0};
    struct frontends all = {.config = config,
                            .range_starts = &range_starts,
                            .ports = hap_keep(config, json_object()),
                            .sockets = hap_keep(config, json_object()),
                            .loops = hap_keep(config, json_object()),
                            .tls_options = hap_keep(config, json_object()),
                            .error_files = hap_keep(config, json_object())};
    for (size_t i = 0; i < config->sections.count; i++) {
        const struct section *section = config->sections.items[i];
        if (same(word(section->head, 0), "global")) {
            hap_read_tls_defaults(&all, section);
        }
    }
    for (size_t i = 0; i < frontends->count && config->draft.budget > 0; i++) {
        read_frontend(&all, frontends->items[i]);
    }
    for (size_t i = 0; i < all.ranges.count; i++) {
        const struct range_bind *at = all.ranges.items[i];
        add_ports(&all, at->bind, at->address, at->bind.range.first, at->bind.range.last);
    }
    for (size_t i = 0; i < all.quic.count; i++) {
        need_http3(&all, all.quic.items[i]);
    }
    if (json_object_size(all.ports) == 0) {
        LOST(config, &(struct line){0},
             "no frontend can be imported; name all files of a split configuration with -f");
    }
    json_t *groups = open_ports(&all);
    for (void *at = json_object_iter(groups); at != NULL; at = json_object_iter_next(groups, at)) {
        hap_emit_hosts(&all, hap_find(groups, json_object_iter_key(at)));
    }
    for (void *at = json_object_iter(all.sockets); at != NULL;
         at = json_object_iter_next(all.sockets, at)) {
        const struct bind *bind = hap_find(all.sockets, json_object_iter_key(at));
        if (!bind->merged) {
            LOST(config, bind->line, "bind %s names no TCP port", json_object_iter_key(at));
        }
    }
}
