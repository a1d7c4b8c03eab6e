/*
 * Groups the servers by the addresses that they listen on, indexes their names, and opens ports.
 */
#include "admin/import/nginx/config.h"

#include "proto/validate/listener.h"
#include "proto/validate/validate.h"

enum { ORDER_OF_REGEX = 1000 };

void ngx_add_name(struct config *config, struct socket *socket, struct scope *server,
                  const char *name)
{
    char canonical[NAME_LONG_MAX_BYTES + 1];
    const char *host = ngx_lower(config, name);
    size_t len = strlen(name);
    if (among(name, " _ *") || json_object_get(socket->ignored, host) != NULL) {
        return;
    }
    if (*name == '.') {
        /* nginx ignores the whole name if one of its two meanings belongs to an earlier one.
         * It then also ignores a later name without the dot. */
        if (draft_find(socket->hosts, host + 1) != NULL ||
            draft_find(socket->hosts, TEXT(config, "**%s", host)) != NULL) {
            put(socket->ignored, host + 1, json_true());
            return;
        }
        ngx_add_name(config, socket, server, name + 1 + strspn(name + 1, "."));
        host = TEXT(config, "*%s", host);
    }
    bool is_suffix = after(host, "*.") != NULL;
    const char *route_host = is_suffix ? TEXT(config, "*%s", host) : host;
    if (route_host_canonical(route_host, canonical, NULL) == RC_OK && same(canonical, route_host)) {
        if (draft_find(socket->hosts, canonical) == NULL) {
            draft_map_set(socket->hosts, canonical, server);
        }
        return;
    }
    struct name_pattern *pattern = NEW(config, struct name_pattern);
    pattern->server = server;
    if (*name == '~') {
        pattern->regex = name + 1;
        pattern->precedence = ORDER_OF_REGEX;
    } else if (len > 2 && same(name + len - 2, ".*")) {
        pattern->regex =
            TEXT(config, "^%s.", ngx_quote(config, TEXT(config, "%.*s", (int)len - 1, host)));
        pattern->precedence = ORDER_OF_REGEX - MIN(len, (size_t)ORDER_OF_REGEX - 2);
    } else if (strpbrk(host, ":/ ") == NULL || *host == '[') {
        pattern->regex =
            TEXT(config, "%s%s$", is_suffix ? "." : "^", ngx_quote(config, host + is_suffix));
        pattern->precedence = is_suffix;
    } else {
        return; /* no request has such a host */
    }
    struct list *list = &socket->patterns;
    PUSH(config, list, pattern);
    (void)draft_spend(&config->draft, 8 * list->count);
    for (size_t i = list->count - 1;
         i > 0 && ((struct name_pattern *)list->items[i - 1])->precedence > pattern->precedence;
         i--) {
        list->items[i] = list->items[i - 1];
        list->items[i - 1] = pattern;
    }
}

/* Returns what is wrong with a listen directive, or NULL. */
static const char *read_listen(struct config *config, const struct nginx_directive *listen,
                               struct socket *socket)
{
    for (size_t i = 2; i < listen->words.count; i++) {
        const char *option = WORD(listen, i);
        if (socket->udp && among(option, "udp ssl proxy_protocol quic http3")) {
            if (!same(option, "udp")) {
                return TEXT(config, "the parameter %s cannot be used with udp", option);
            }
        } else if (
            !among(TEXT(config, "%.*s", (int)strcspn(option, "="), option),
                   "default_server default ssl http2 spdy quic http3 proxy_protocol reuseport bind "
                   "deferred backlog rcvbuf sndbuf ipv6only so_keepalive fastopen accept_filter")) {
            return TEXT(config, "the parameter %s is not supported", option);
        }
    }
    const char *text = WORD(listen, 1);
    const char *colon = strrchr(text, ':');
    const char *host = draft_number(text) >= 0 ? "*" : text;
    socket->port = draft_number(text) >= 0 ? draft_number(text) : 80;
    if (colon != NULL && strchr(colon, ']') == NULL) {
        host = TEXT(config, "%.*s", (int)(colon - text), text);
        socket->port = draft_number(colon + 1);
    }
    struct port_span ports;
    if (port_span_parse(colon != NULL ? colon + 1 : text, &ports)) {
        if (colon == NULL) {
            host = "*";
        }
        socket->port = ports.first;
        socket->last_port = port_span_is_range(ports) ? ports.last : 0;
    }
    struct addr addr;
    if (socket->port < 1 || socket->port > UINT16_MAX ||
        addr_parse(TEXT(config, "%s:1", same(host, "localhost") ? "127.0.0.1" : host), &addr,
                   NULL) != RC_OK) {
        return "expected a port, with or without an IP address";
    }
    if (addr_is_any(&addr) && addr.sa.sa_family == AF_INET6) {
        socket->ipv6 = listen;
    }
    socket->address =
        addr_is_any(&addr) ? "*" : addr_format_ip(&addr, draft_new(&config->draft, ADDR_TEXT_MAX));
    return NULL;
}

static void add_server(struct config *config, json_t *index, struct list *sockets,
                       struct scope *server, const struct nginx_directive *listen)
{
    struct socket read = {.directive = listen, .address = "*", .port = 80};
    read.udp = server->context == IN_STREAM_SERVER && ngx_has_word(listen, 2, "udp");
    const char *fault = listen != server->directive ? read_listen(config, listen, &read) : NULL;
    if (read.last_port != 0 && server->context != IN_STREAM_SERVER) {
        fault = "a range of ports is supported only in the stream block";
    }
    if (fault != NULL) {
        LOST(config, listen, "listen %s: %s; the server's traffic is refused", WORD(listen, 1),
             fault);
        server->closed = true;
        return;
    }
    if (ngx_has_word(listen, 2, "quic http3")) {
        DIFFERS(config, IMPORT_PROTOCOL, listen,
                "set Settings.tls.http3: true to serve HTTP/3 on every HTTPS port%s",
                config->import->is_strict ? ", and remove this line" : "");
        return;
    }
    const char *key = TEXT(config, "%s %ld %d", read.address, read.port, read.udp);
    struct socket *socket = draft_find(index, key);
    if (socket == NULL) {
        socket = memcpy(NEW(config, struct socket), &read, sizeof(read));
        socket->hosts = KEEP(config, json_object());
        socket->ignored = KEEP(config, json_object());
        socket->default_server = server;
        draft_map_set(index, key, socket);
        PUSH(config, sockets, socket);
    } else if (server->context == IN_STREAM_SERVER && socket->default_server != server) {
        LOST(config, listen, "an earlier server has the same address and port, which stays closed");
        socket->default_server->closed = true;
    }
    if (socket->last_port != read.last_port) {
        LOST(config, listen, "an earlier listen begins at the same port, but ends at another");
    }
    if (ngx_has_word(listen, 2, "default_server default") && !socket->has_default) {
        socket->default_server = server;
        socket->has_default = true;
    }
    if (socket->ipv6 == NULL) {
        socket->ipv6 = read.ipv6;
    }
    socket->tls |= ngx_has_word(listen, 2, "ssl") ||
                   (socket->default_server == server && ngx_is_on(server, "ssl", false));
    socket->proxy_protocol |= ngx_has_word(listen, 2, "proxy_protocol");
    struct list names = ngx_own(server, "server_name");
    for (size_t i = 0; i < names.count; i++) {
        const struct nginx_directive *directive = names.items[i];
        for (size_t j = 1; j < directive->words.count && config->draft.budget > 0; j++) {
            if (same(WORD(directive, j), "$hostname")) {
                LOST(config, directive, "write the machine's name in place of $hostname");
            }
            ngx_add_name(config, socket, server, WORD(directive, j));
        }
    }
}

struct list ngx_read_sockets(struct config *config, const struct scope *top)
{
    json_t *index = KEEP(config, json_object());
    struct list sockets = {0};
    for (size_t i = 0; i < top->servers.count && config->draft.budget > 0; i++) {
        struct scope *server = top->servers.items[i];
        struct list listens = ngx_own(server, "listen");
        for (size_t j = 0; j < listens.count; j++) {
            add_server(config, index, &sockets, server, listens.items[j]);
        }
        if (listens.count == 0 && top->context == IN_HTTP) {
            add_server(config, index, &sockets, server, server->directive);
        } else if (listens.count == 0) {
            LOST(config, server->directive, "the server has no listen directive");
        }
    }
    return sockets;
}

bool ngx_put_peers(struct config *config, const struct socket *socket, const struct scope *server,
                   json_t *spec)
{
    struct list trusted = ngx_settings(server, "set_real_ip_from");
    bool used = socket->proxy_protocol && trusted.count > 0 &&
                (server->context == IN_STREAM_SERVER ||
                 same(ngx_value(server, "real_ip_header", ""), "proxy_protocol"));
    put(spec, "proxyProtocol", socket->proxy_protocol ? json_true() : NULL);
    for (size_t i = 0; used && i < trusted.count; i++) {
        const struct nginx_directive *directive = trusted.items[i];
        struct cidr network;
        if (ngx_network(WORD(directive, 1), &network)) {
            (void)json_array_append_new(draft_array(spec, "allowPeers"),
                                        network_json(&network, false));
            DIFFERS(config, IMPORT_APPROXIMATION, directive,
                    "other peers cannot connect to port %ld", socket->port);
        }
    }
    return json_object_get(spec, "allowPeers") != NULL;
}

void ngx_open_socket(struct config *config, struct socket *socket, json_t *spec)
{
    const char *own = socket->tls ? "https" : "http";
    bool is_wildcard = same(socket->address, "*");
    const char *claim =
        TEXT(config, "bind %s %ld%s", socket->address, socket->port, socket->udp ? " udp" : "");
    if (json_object_get(config->import->ids, claim) != NULL) {
        LOST(config, socket->directive, "another block or file has this port, so it is left out");
        return;
    }
    put(config->import->ids, claim, json_true());
    if (socket->tls && spec != NULL) {
        put(config->tls_ports, TEXT(config, "%ld", socket->port), json_true());
    }
    if (spec == NULL) {
        socket->listener = "";
    } else if (is_wildcard && socket->port == (socket->tls ? 443 : 80) &&
               json_object_size(spec) == 0) {
        NOTE(config, socket->directive, "listen.%s of each node serves this port", own);
        socket->listener = own;
        if (socket->ipv6 != NULL) {
            import_add_ipv6(config->import, socket->ipv6->place, socket->tls);
        }
        return;
    } else if (++config->listeners > LISTENER_OBJECTS_MAX) {
        LOST(config, socket->directive, "at most %d ports can be imported", LISTENER_OBJECTS_MAX);
    } else {
        put(spec, "port", json_integer(socket->port));
        put(spec, "protocol", json_string(socket->tls ? "Https" : "Http"));
        put(spec, "addresses", is_wildcard ? NULL : json_pack("[s]", socket->address));
        put(spec, "ipv6", socket->ipv6 != NULL ? json_true() : NULL);
        put(spec, "namespaces", json_pack("[s]", config->import->namespace_));
        socket->listener = ngx_emit(config, "Listener", TEXT(config, "port-%ld", socket->port),
                                    socket->directive, spec);
    }
    if (is_wildcard && !socket->udp && (socket->port == 80 || socket->port == 443)) {
        DIFFERS(config, IMPORT_SETTINGS, socket->directive,
                "set listen.%s of each node to another port than %ld",
                socket->port == 80 ? "http" : "https", socket->port);
    }
}
