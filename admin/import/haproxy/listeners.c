/*
 * Chooses what serves a port: a TcpRoute, a Listener, or listen.http or listen.https of the nodes.
 */
#include "admin/import/haproxy/frontend.h"

#include "admin/import/haproxy/backend.h"
#include "proto/validate/listener.h"

/* The addresses that no wildcard of the bind covers. */
static json_t *addresses_of(struct config *config, const struct bind *bind)
{
    json_t *list = hap_keep(config, json_array());
    for (void *at = json_object_iter(bind->addresses); at != NULL;
         at = json_object_iter_next(bind->addresses, at)) {
        const char *address = json_object_iter_key(at);
        const char *wildcard = strchr(address, ':') != NULL ? "::" : "0.0.0.0";
        if (same(address, wildcard) || !has_address(bind, wildcard)) {
            (void)json_array_append_new(list, json_string(address));
        }
    }
    return list;
}

/* The fields that a Listener and a TcpRoute have in common. */
static void put_port(struct frontends *all, const struct bind *bind, const char *port, json_t *spec)
{
    const struct list *rivals = hap_find(all->ports, port);
    json_t *addresses = addresses_of(all->config, bind);
    put(spec, "port", bind->entry.port != 0 ? json_integer(bind->entry.port) : NULL);
    put(spec, "endPort", bind->last_port > bind->entry.port ? json_integer(bind->last_port) : NULL);
    if (json_array_size(addresses) > 1 || !has_address(bind, "0.0.0.0") || rivals->count > 1) {
        put(spec, "addresses", json_incref(addresses));
    }
    put(spec, "proxyProtocol", bind->entry.accept_proxy ? json_true() : NULL);
    (void)json_object_update(spec, bind->peers);
}

/* A node keeps the ports of its own settings, so the object would stay PortNotAvailable. */
static void name_setting_to_move(struct config *config, const struct bind *bind)
{
    static const struct {
        long port;
        const char *setting;
    } own[] = {
        {80, "listen.http"}, {443, "listen.https"}, {7946, "cluster.bind"}, {7980, "admin.listen"}};
    for (size_t i = 0; i < ARRAY_LEN(own); i++) {
        bool is_traffic = after(own[i].setting, "listen.") != NULL;
        bool shares = is_traffic && bind->has_routes && !has_address(bind, "0.0.0.0");
        if (own[i].port < bind->entry.port || bind->last_port < own[i].port) {
            continue;
        }
        if (shares && has_address(bind, "::")) {
            REPORT(config, bind->line, IMPORT_SETTINGS,
                   "required setting: IPv6 has its own Listener, so %s of the nodes must have no "
                   "IPv6 address, and no other Listener may add one",
                   own[i].setting);
        } else if (!shares) {
            REPORT(config, bind->line, IMPORT_SETTINGS,
                   "required setting: on each node, set %s to %sanother port than %ld; until then, "
                   "this %s stays PortNotAvailable",
                   own[i].setting, is_traffic ? "[] or to " : "", own[i].port,
                   bind->has_routes ? "Listener" : "TcpRoute");
        }
    }
}

static json_t *tcp_tls(struct config *config, const struct bind *bind)
{
    json_t *tls = json_copy(bind->entry.tls);
    json_t *certificate = json_incref(json_array_get(bind->certificates, 0));
    if (certificate == NULL) {
        const char *name =
            import_name(config->import, "Certificate", config->import->namespace_,
                        word(bind->entry.frontend->head, 1), hap_new(config, IMPORT_NAME_SIZE));
        REPORT(config, bind->line, IMPORT_CERTIFICATE,
               "handshakes fail until you create the Certificate %s", name);
        certificate = json_string(name);
    }
    (void)json_object_del(tls, "termination");
    put(tls, "certificate", certificate);
    return tls;
}

static void emit_tcp_route(struct frontends *all, struct bind *bind, const char *port)
{
    struct config *config = all->config;
    struct list results = hap_derive_connections(all, bind);
    const struct result *result = results.count > 0 ? results.items[0] : NULL;
    const struct line *head = bind->entry.frontend->head;
    if (results.count > 1) {
        LOST(config, result->line,
             "a TcpRoute treats all admitted clients alike, so the port stays closed");
        return;
    }
    if (result == NULL || json_object_get(result->spec, "to") == NULL) {
        NOTE(config, head, "%s reaches no backend, so its port stays closed", word(head, 1));
        return;
    }
    put_port(all, bind, port, result->spec);
    put(result->spec, "tls", bind->entry.tls != NULL ? tcp_tls(config, bind) : NULL);
    name_setting_to_move(config, bind);
    (void)hap_emit(config, "TcpRoute", word(head, 1), head, result->spec);
}

/* The Backend for the clients of an SNI frontend that use no TLS, or NULL. */
static const char *non_tls_backend(struct frontends *all, struct bind *bind)
{
    if (bind->entry.tls == NULL || hap_terminates_tls(bind)) {
        return NULL;
    }
    struct list results = hap_derive_connections(all, bind);
    for (size_t i = 0; i < results.count; i++) {
        const struct result *result = results.items[i];
        const char *name =
            text_at(json_array_get(json_object_get(result->spec, "to"), 0), "backend");
        if (*name == '\0' || hap_find(all->loops, name) != NULL) {
            continue;
        }
        if (hap_only_forwards(all->config, &results)) {
            return name;
        }
        LOST(all->config, result->line,
             "nonTls has no address lists or limits, so clients without TLS are disconnected; "
             "if all clients use TLS, add: tcp-request content reject unless "
             "{ req.ssl_hello_type 1 }");
    }
    return NULL;
}

static const char *emit_listener(struct frontends *all, struct bind *bind, const char *port)
{
    struct config *config = all->config;
    const char *namespace_ = config->import->namespace_;
    const struct entry *entry = &bind->entry;
    json_t *spec = hap_keep(config, json_object());
    put_port(all, bind, port, spec);
    put(spec, "protocol", json_string(entry->tls != NULL ? "Https" : "Http"));
    put(spec, "namespaces", json_pack("[s]", namespace_));
    for (size_t i = 0; !bind->by_name && i < json_array_size(bind->certificates); i++) {
        json_t *id = json_sprintf("%s/%s", namespace_,
                                  json_string_value(json_array_get(bind->certificates, i)));
        put(spec, "defaultCertificate", i == 0 ? json_incref(id) : NULL);
        (void)json_array_append_new(hap_array(spec, "certificates"), id);
    }
    const char *non_tls = non_tls_backend(all, bind);
    if (non_tls != NULL) {
        put(spec, "nonTls", json_pack("{ss ss}", "namespace", namespace_, "backend", non_tls));
    }
    name_setting_to_move(config, bind);
    return hap_emit(config, "Listener",
                    hap_printf(config, "%.50s-%ld", word(entry->frontend->head, 1), entry->port),
                    bind->line, spec);
}

static void use_node_listener(struct frontends *all, struct bind *bind, const char *port)
{
    struct config *config = all->config;
    bind->entry.listener = bind->entry.tls != NULL ? "https" : "http";
    bind->by_name |= json_array_size(bind->certificates) > 1;
    const json_t *addresses = addresses_of(config, bind);
    const char *value = "";
    for (size_t i = 0; i < json_array_size(addresses) && config->draft.budget > 0; i++) {
        const char *address = json_string_value(json_array_get(addresses, i));
        bool ipv6 = strchr(address, ':') != NULL;
        value = hap_printf(config, "%s%s\"%s%s%s:%s\"", value, i > 0 ? ", " : "", ipv6 ? "[" : "",
                           address, ipv6 ? "]" : "", bind->entry.port != 0 ? port : "PORT");
        if (same(address, "::")) {
            import_add_ipv6(config->import, hap_place(config, bind->line), bind->entry.tls != NULL);
        } else if (ipv6 && !has_address(bind, "::")) {
            REPORT(config, bind->line, IMPORT_LISTENERS,
                   "%s is served only if listen.%s of the node has it", address,
                   bind->entry.listener);
        }
    }
    REPORT(config, bind->line, IMPORT_SETTINGS,
           "required setting: listen.%s of each node serves this port; set it to [%s]",
           bind->entry.listener, value);
    const char *non_tls = non_tls_backend(all, bind);
    if (non_tls != NULL) {
        REPORT(config, bind->line, IMPORT_SETTINGS,
               "required setting: to forward clients without TLS, add tls.nonTls: {namespace: %s, "
               "backend: %s} to Settings",
               config->import->namespace_, non_tls);
    }
}

/* Records the addresses of a listener in import.ids, where later files find them. */
static void claim_addresses(struct config *config, const struct bind *bind, const char *port)
{
    for (void *at = json_object_iter(bind->addresses); at != NULL;
         at = json_object_iter_next(bind->addresses, at)) {
        const char *key = hap_printf(config, "bind %s %s", json_object_iter_key(at), port);
        config->listener_taken |= json_object_get(config->import->ids, key) != NULL;
        put(config->import->ids, key, json_true());
    }
}

void hap_open_port(struct frontends *all, struct bind *bind, const char *port)
{
    claim_addresses(all->config, bind, port);
    if (json_array_size(addresses_of(all->config, bind)) > LISTENER_ADDRESSES_MAX) {
        LOST(all->config, bind->line, "a port can have %d addresses, so it stays closed",
             LISTENER_ADDRESSES_MAX);
        return;
    }
    hap_read_peers(all->config, bind);
    hap_find_loops(all, bind);
    /* The nodes' own listeners cannot require a PROXY header from everyone, or test peers. */
    if (bind->has_routes && !bind->entry.accept_proxy && !bind->before_set_src &&
        has_address(bind, "0.0.0.0") && same(port, bind->entry.tls != NULL ? "443" : "80")) {
        use_node_listener(all, bind, port);
    } else if (bind->has_routes) {
        bind->entry.listener = emit_listener(all, bind, port);
    } else {
        all->config->range = bind->range;
        emit_tcp_route(all, bind, port);
        all->config->range = (struct port_span){0};
    }
}

/*
 * Finds the backends through which an SNI frontend passes connections to a TLS bind of the same
 * file. A Passthrough route cannot lead to a listener of Skein, so emit.c puts the routes of that
 * bind on the SNI frontend's listener instead.
 */

static struct bind *find_target(struct frontends *all, const char *server)
{
    const char *path = hap_socket_path(all->config, server);
    struct bind *socket = path != NULL ? hap_find(all->sockets, path) : NULL;
    server += after(server, "unix@") != NULL || after(server, "ipv4@") != NULL ? 5 : 0;
    if (socket == NULL) { /* the same words in both lines, or an abstract socket */
        socket = hap_find(
            all->sockets,
            hap_printf(all->config, "%s%s", path != NULL ? all->config->bind_prefix : "", server));
    }
    const char *colon = strrchr(server, ':');
    const struct list *binds = colon != NULL ? hap_find(all->ports, colon + 1) : NULL;
    if (binds == NULL) {
        return socket != NULL && socket->entry.tls != NULL ? socket : NULL;
    }
    const char *host = hap_between(all->config, server, "", colon);
    host = same(host, "localhost") || *host == '\0' ? "127.0.0.1"
           : same(host, "[::1]")                    ? "::1"
                                                    : host;
    const char *wildcard = after(host, "127.") != NULL ? "0.0.0.0"
                           : same(host, "::1")         ? "::"
                                                       : host;
    struct bind *found = NULL;
    for (size_t i = 0; i < binds->count && hap_spend(all->config, 8); i++) {
        struct bind *bind = binds->items[i];
        if (json_object_get(bind->addresses, host) != NULL ||
            (found == NULL && json_object_get(bind->addresses, wildcard) != NULL)) {
            found = bind;
        }
    }
    return found != NULL && found->has_routes && found->entry.tls != NULL ? found : NULL;
}

/* Returns why the target's routes cannot stand for the backend, or NULL. */
static const char *obstacle(const struct section *backend, const struct line *server,
                            const struct bind *target)
{
    bool sends_header = false;
    for (size_t at = 3; at < server->words.count; at++) {
        const char *option = word(server, at);
        if (after(option, "send-proxy") != NULL) {
            sends_header = true;
        } else if (among(option, "inter rise fall")) {
            at++;
        } else if (!among(option, "check check-send-proxy tfo")) {
            return "the server has further options";
        }
    }
    if (!hap_terminates_tls(target)) {
        return "that bind does not terminate TLS";
    }
    if (!sends_header || !target->entry.accept_proxy) {
        return "the client's address is lost without send-proxy and accept-proxy";
    }
    for (const struct section *up = target->entry.frontend; up != NULL; up = up->defaults) {
        if (hap_find(up->settings, "tcp-request connection") != NULL) {
            return "that frontend has tcp-request connection rules";
        }
    }
    for (size_t i = 0; i < backend->lines.count; i++) {
        const struct line *line = backend->lines.items[i];
        if (line != server && among(word(line, 0), "server server-template default-server")) {
            return "the backend has further servers or server options";
        }
    }
    return backend->rules.count > 0 ? "the backend has rules" : NULL;
}

static void examine(struct frontends *all, struct section *backend)
{
    struct config *config = all->config;
    for (size_t i = 0; i < backend->lines.count && hap_spend(config, 8); i++) {
        const struct line *line = backend->lines.items[i];
        struct bind *target =
            same(word(line, 0), "server") ? find_target(all, word(line, 2)) : NULL;
        if (target == NULL) {
            continue;
        }
        hap_compile(config, backend);
        const char *cause = obstacle(backend, line, target);
        if (cause != NULL) {
            LOST(config, line,
                 "a Passthrough route cannot lead to a TLS listener of Skein, and the frontends "
                 "cannot be merged: %s",
                 cause);
            continue;
        }
        /* No Backend is emitted. Its stand-in is not a valid name, so no object can keep it. */
        const char *stand_in = hap_printf(config, "the loop of %s", word(backend->head, 1));
        put(backend->emitted, "0", json_string(stand_in));
        draft_map_set(all->loops, stand_in, target);
        backend->used = false;
        target->merged = target->by_name = true;
        REPORT(config, line, IMPORT_APPROXIMATION,
               "the routes of %s are served directly on the port of the SNI frontend",
               word(target->entry.frontend->head, 1));
    }
}

void hap_find_loops(struct frontends *all, const struct bind *bind)
{
    const struct list *rules = &bind->entry.frontend->rules;
    bool passes_through = bind->entry.tls != NULL && !hap_terminates_tls(bind);
    for (size_t i = 0; passes_through && i < rules->count && hap_spend(all->config, 8); i++) {
        struct section *backend = ((struct rule *)rules->items[i])->backend;
        if (backend != NULL && hap_find(all->loops, text_at(backend->emitted, "0")) == NULL) {
            examine(all, backend);
        }
    }
}
