/*
 * Reads the addresses and options of servers, and translates how HAProxy connects to them.
 */
#include "admin/import/haproxy/backend.h"

#include "node/base/socket_path.h"

/* The options of HAProxy 1.5 to 3.2. Those that are translated may still be refused by value. */
#define FLAGS                                                                                      \
    "check backup disabled ssl check-ssl send-proxy send-proxy-v2 send-proxy-v2-ssl "              \
    "send-proxy-v2-ssl-cn check-send-proxy force-tlsv13 no-tlsv12"
#define VALUES                                                                                     \
    "weight inter fastinter downinter rise fall port addr track init-state maxconn minconn id "    \
    "slowstart verify verifyhost sni check-sni proto check-proto alpn check-alpn cookie ca-file "  \
    "crt ciphers ssl-min-ver on-marked-down observe on-error error-limit proxy-v2-options "        \
    "resolvers"
#define HARMLESS_FLAGS                                                                             \
    "tfo no-tfo allow-0rtt ssl-reuse no-ssl-reuse tls-tickets no-tls-tickets no-sslv3 no-tlsv10 "  \
    "no-tlsv11 no-tlsv13 force-tlsv12 renegotiate no-renegotiate strict-maxconn "                  \
    "check-reuse-pool no-check-reuse-pool no-sni-auto no-check-sni-auto stick non-stick"
#define HARMLESS_VALUES                                                                            \
    "guid maxqueue max-reuse pool-conn-name pool-low-conn pool-max-conn pool-purge-delay "         \
    "check-pool-conn-name idle-ping tcp-ut cc ktls ws shard hash-key ssl-max-ver ciphersuites "    \
    "curves sigalgs client-sigalgs agent-addr agent-inter agent-port agent-send"
#define DNS_VALUES "resolve-prefer resolve-opts init-addr"
#define REFUSED_FLAGS                                                                              \
    "agent-check check-via-socks4 force-sslv3 force-tlsv10 force-tlsv11 sni-auto check-sni-auto"
#define REFUSED_VALUES                                                                             \
    "crl-file on-marked-up redir source usesrc interface namespace socks4 resolve-net npn "        \
    "tcp-md5sig log-proto log-bufsize"

void hap_refuse_server(struct config *config, struct server *server, const char *cause)
{
    LOST(config, server->line, "%s, so the server is disabled", cause);
    server->refused = true;
}

/* ---- options ---- */

void hap_read_server_options(struct config *config, struct line *line, size_t at, json_t *options)
{
    line->used = true;
    for (; at < line->words.count && hap_spend(config, 64); at++) {
        const char *name = hap_take(line, at);
        const char *cleared = same(name, "enabled") ? "disabled" : after(name, "no-");
        bool has_value = among(name, VALUES " " REFUSED_VALUES " " HARMLESS_VALUES " " DNS_VALUES);
        at += has_value;
        if (has_value && *hap_take(line, at) == '\0') {
            put(options, "error", json_sprintf("the option %s has no value", name));
        } else if (same(name, "init-addr") && strpbrk(word(line, at), ".:") != NULL) {
            REPORT(config, line, IMPORT_DNS,
                   "init-addr is left out: a name that does not resolve gets no traffic");
        } else if (among(name, HARMLESS_FLAGS " " HARMLESS_VALUES)) {
            REPORT(config, line, IMPORT_TUNING, "server option %s is left out", name);
        } else if (among(name, DNS_VALUES)) {
            REPORT(config, line, IMPORT_APPROXIMATION,
                   "server option %s is left out: the nodes use all addresses of a name", name);
        } else if (has_value || among(name, FLAGS " " REFUSED_FLAGS)) {
            put(options, name, json_string(has_value ? word(line, at) : "on"));
            if (line->variable && strchr(word(line, at), '$') != NULL) {
                put(options, "error", json_sprintf("%s has an unset environment variable", name));
            }
        } else if (cleared != NULL && among(cleared, FLAGS " " REFUSED_FLAGS)) {
            put(options, cleared, json_string("off"));
        } else {
            put(options, "error", json_sprintf("server option %s is not supported", name));
            (void)hap_take_all(line);
            return;
        }
    }
}

static void inherit_options(struct config *config, const struct section *defaults, json_t *options)
{
    if (defaults == NULL) {
        return;
    }
    inherit_options(config, defaults->defaults, options);
    for (size_t i = 0; i < defaults->lines.count && hap_spend(config, 8); i++) {
        if (same(word(defaults->lines.items[i], 0), "default-server")) {
            hap_read_server_options(config, defaults->lines.items[i], 1, options);
        }
    }
}

static bool is_valid_value(const char *name, const char *value)
{
    static const char *const choices[][2] = {
        {"verify", "none required"},
        {"on-marked-down", "shutdown-sessions"},
        {"observe", "none layer4 layer7"},
        {"on-error", "fastinter fail-check sudden-death mark-down"},
        {"init-state", "fully-up up down fully-down"},
        {"proto", "h1 h2"},
        {"ssl-min-ver", "SSLv3 TLSv1.0 TLSv1.1 TLSv1.2 TLSv1.3"},
    };
    for (size_t i = 0; i < ARRAY_LEN(choices); i++) {
        if (same(name, choices[i][0])) {
            return among(value, choices[i][1]);
        }
    }
    long number = hap_number(value);
    return same(name, "weight") ? number >= 0 && number <= 256
           : same(name, "port") ? number > 0 && number <= UINT16_MAX
           : among(name, "rise fall error-limit id")
               ? number > 0
               : number >= 0 || !among(name, "maxconn minconn");
}

static void validate_options(struct config *config, struct server *server)
{
    json_t *options = server->options;
    for (void *at = json_object_iter(options); at != NULL && hap_spend(config, 64);
         at = json_object_iter_next(options, at)) {
        const char *name = json_object_iter_key(at);
        const char *value = text_of(json_object_iter_value(at));
        if (same(name, "error")) {
            hap_refuse_server(config, server, value);
        } else if (among(name, REFUSED_VALUES) ||
                   (among(name, REFUSED_FLAGS) && same(value, "on"))) {
            hap_refuse_server(config, server,
                              hap_printf(config, "server option %s is not supported", name));
        } else if (!is_valid_value(name, value)) {
            hap_refuse_server(config, server,
                              hap_printf(config, "%s %s is not supported", name, value));
        }
    }
}

/* ---- addresses ---- */

const char *hap_socket_path(struct config *config, const char *address)
{
    const char *path = *address == '/' ? address : after(address, "unix@");
    if (path == NULL || *config->chroot == '\0') {
        return path;
    }
    const char *root = hap_between(config, config->chroot, "", "/");
    return hap_printf(config, "%s/%s", root != NULL ? root : config->chroot, path + (*path == '/'));
}

/* Returns why the address is not supported, or NULL. `client_port` is 0 if it is not known. */
static const char *read_address(struct config *config, struct server *server, const char *address,
                                long client_port)
{
    const char *socket = strchr(address, '$') == NULL ? hap_socket_path(config, address) : NULL;
    if (socket != NULL && *socket != '/') {
        return "is relative to HAProxy's working directory";
    }
    if (socket != NULL) {
        server->host = hap_printf(config, SOCKET_SCHEME "%s", socket);
        import_need_socket(config->import, hap_place(config, server->line), socket);
        return NULL;
    }
    const char *sign = strchr(address, '@');
    if (sign != NULL && among(hap_between(config, address, "", sign), "ipv4 ipv6 tcp tcp4 tcp6")) {
        address = sign + 1;
    }
    const char *path = strchr(address, '/');
    if (path != NULL && strpbrk(path, ":$") == NULL) {
        const char *front = hap_between(config, address, "", path);
        const char *last = strrchr(front, ':');
        if (last != NULL && hap_number(last + 1) > 0) {
            NOTE(config, server->line, "HAProxy ignores %s after the port, and so does Skein",
                 path);
            address = front;
        }
    }
    if (strpbrk(address, "$/@") != NULL) {
        return strchr(address, '$') != NULL ? "has an unset environment variable"
                                            : "is not a TCP address";
    }
    const char *colon = strrchr(address, ':');
    colon = colon != NULL && strchr(colon, ']') == NULL ? colon : address + strlen(address);
    const char *host = hap_between(config, address, "", colon);
    const char *port = colon + (*colon == ':');
    if (*host == '\0' || among(host, "* 0.0.0.0 :: [::]")) {
        return "stands for the address that the client connected to";
    }
    const char *inner = hap_between(config, host, "[", "]");
    host = inner != NULL ? inner : host;
    bool is_offset = *port == '+' || *port == '-';
    long number = *port != '\0' ? hap_number(port + is_offset) : 0;
    bool is_srv = *host == '_' && *port == '\0';
    server->follows_client_port = !is_srv && (is_offset || number == 0);
    server->port =
        (server->follows_client_port ? client_port : 0) + (*port == '-' ? -number : number);
    if (server->follows_client_port && client_port == 0) {
        return "needs the port of a bind line that is not known";
    }
    if (!is_srv && (number < 0 || server->port < 1 || server->port > UINT16_MAX)) {
        return "has no valid port";
    }
    server->host = strchr(host, ':') != NULL ? hap_printf(config, "[%s]", host) : host;
    return NULL;
}

static struct server *read_server(struct config *config, struct line *line, json_t *defaults,
                                  long port)
{
    bool is_template = same(word(line, 0), "server-template");
    const char *address = word(line, is_template ? 3 : 2);
    struct server *server = hap_new(config, sizeof(*server));
    server->line = line;
    server->options = hap_keep(config, json_copy(defaults));
    hap_read_server_options(config, line, is_template ? 4 : 3, server->options);
    validate_options(config, server);
    const char *cause = read_address(config, server, address, port);
    if (cause != NULL) {
        LOST(config, line, "server %s is left out: its address %s %s", word(line, 1), address,
             cause);
    } else if (is_template) {
        REPORT(config, line, IMPORT_DNS,
               "if %s has more addresses than the slots %s, Skein uses all of them, and HAProxy "
               "only one for each slot",
               address, word(line, 2));
    }
    return server;
}

struct list hap_read_servers(struct config *config, const struct section *backend, long port)
{
    struct list servers = {0};
    json_t *defaults = hap_keep(config, json_pack("{ss ss}", "weight", "1", "inter", "2s"));
    (void)json_object_update(defaults, config->server_defaults);
    inherit_options(config, backend->defaults, defaults);
    for (size_t i = 0; i < backend->lines.count && hap_spend(config, 256); i++) {
        struct line *line = backend->lines.items[i];
        if (same(word(line, 0), "default-server")) {
            hap_read_server_options(config, line, 1, defaults);
        } else if (among(word(line, 0), "server server-template")) {
            hap_push(config, &servers, read_server(config, line, defaults, port));
        }
    }
    return servers;
}

/* ---- connections ---- */

static void put_tls_files(struct config *config, json_t *tls, struct server *server)
{
    const char *missing = NULL;
    const char *ca = server_option(server, "ca-file");
    const char *crt = server_option(server, "crt");
    if (*ca != '\0' && !same(text_at(tls, "verify"), "Skip") &&
        !among(ca, "@system-ca /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-bundle.crt")) {
        put(tls, "ca", json_incref(hap_file(config, server->line, ca)));
        missing = has_member(tls, "ca") ? NULL : ca;
    }
    if (*crt != '\0') {
        put(tls, "clientCertificate",
            json_incref(json_array_get(hap_certificates(config, server->line, crt), 0)));
        missing = has_member(tls, "clientCertificate") ? missing : crt;
    }
    if (missing != NULL) {
        hap_refuse_server(config, server,
                          hap_printf(config, "%s is not beside this file", missing));
    }
}

/* Returns the name to send as SNI, or NULL. Traffic and probes have the same one. */
static const char *server_name(struct config *config, struct server *server)
{
    const char *sni = server_is(server, "ssl") ? server_option(server, "sni") : "";
    const char *name = hap_between(config, sni, "str(", ")");
    const char *for_checks = server_option(server, "check-sni");
    if (*sni != '\0' && (name == NULL || strpbrk(name, ",()") != NULL)) {
        hap_refuse_server(config, server, "sni supports only a fixed name such as str(a.example)");
        return NULL;
    }
    if (*for_checks == '\0') {
        return name;
    }
    if (server_is(server, "ssl") && (name == NULL || !same(name, for_checks))) {
        hap_refuse_server(config, server, "check-sni differs from sni");
    }
    return for_checks;
}

static json_t *read_tls(struct config *config, struct server *server)
{
    const char *name = server_name(config, server);
    const char *expected = server_option(server, "verifyhost");
    bool skips = same(server_option(server, "verify"), "none");
    const char *verify = skips ? "Skip" : name != NULL || *expected != '\0' ? "Full" : "CaOnly";
    json_t *tls = json_pack("{sb ss ss*}", "enabled", server_is(server, "ssl"), "verify", verify,
                            "serverName", name);
    if (!skips && name == NULL && *expected != '\0') { /* HAProxy prefers the name in SNI */
        put(tls, "subjectAltNames", json_pack("[s]", expected));
    }
    const char *lowest = server_option(server, "ssl-min-ver");
    if (same(lowest, "TLSv1.3") || server_is(server, "force-tlsv13") ||
        server_is(server, "no-tlsv12")) {
        put(tls, "profile", json_string("Modern"));
    } else {
        put(tls, "profile", among(lowest, "SSLv3 TLSv1.0 TLSv1.1") ? json_string("Old") : NULL);
        char *ciphers = hap_printf(config, "%s", server_option(server, "ciphers"));
        (void)draft_replace(ciphers, ", ;", ':'); /* OpenSSL accepts all these separators */
        put(tls, "ciphers", *ciphers != '\0' ? json_string(ciphers) : NULL);
    }
    put_tls_files(config, tls, server);
    return tls;
}

static void put_proxy_protocol(struct config *config, json_t *spec, struct server *server)
{
    bool tls = server_is(server, "send-proxy-v2-ssl") || server_is(server, "send-proxy-v2-ssl-cn");
    bool authority = false;
    if (!tls && !server_is(server, "send-proxy-v2")) {
        /* HAProxy 2.6 then sends a header of version 1, which the line does not ask for. */
        if (has_member(server->options, "proxy-v2-options") && !server_is(server, "send-proxy")) {
            hap_refuse_server(config, server, "proxy-v2-options needs send-proxy-v2");
        }
        put(spec, "proxyProtocol", server_is(server, "send-proxy") ? json_string("V1") : NULL);
        return;
    }
    put(spec, "proxyProtocol", json_string("V2"));
    char *rest = hap_printf(config, "%s", server_option(server, "proxy-v2-options"));
    while (rest != NULL && *rest != '\0') {
        const char *name = strsep(&rest, ",");
        tls |= among(name, "ssl cert-cn ssl-cipher");
        authority |= same(name, "authority");
        if (!among(name, "ssl cert-cn ssl-cipher authority")) {
            hap_refuse_server(config, server,
                              hap_printf(config, "proxy-v2-options %s is not supported", name));
        }
    }
    if (tls) {
        REPORT(config, server->line, IMPORT_APPROXIMATION,
               "the PROXY header has the TLS version, cipher and common name");
        (void)json_array_append_new(hap_array(spec, "proxyTlvs"), json_string("Tls"));
    }
    if (authority) {
        (void)json_array_append_new(hap_array(spec, "proxyTlvs"), json_string("Authority"));
    }
}

static void put_protocol(struct config *config, json_t *spec, const struct section *backend,
                         struct server *server)
{
    const char *alpn = server_is(server, "ssl") ? server_option(server, "alpn") : "";
    bool http2 = same(server_option(server, "proto"), "h2") || same(alpn, "h2");
    if (!hap_is_http(backend) && (*alpn != '\0' || has_member(server->options, "proto"))) {
        hap_refuse_server(config, server, "alpn and proto are not supported in mode tcp");
    } else if (http2) {
        put(spec, "protocol", json_string("Http2"));
    } else if (*alpn != '\0' && strstr(alpn, "http/1.") == NULL) {
        hap_refuse_server(config, server, hap_printf(config, "alpn %s is not supported", alpn));
    } else if (strstr(alpn, "h2") != NULL) {
        REPORT(config, server->line, IMPORT_PROTOCOL,
               "Skein chooses HTTP/1.1; write alpn http/1.1, or alpn h2 for gRPC");
    }
}

json_t *hap_server_transport(struct config *config, const struct section *backend,
                             struct server *server)
{
    json_t *spec = hap_keep(config, json_object());
    if (server_is(server, "ssl") || server_is(server, "probe-tls")) {
        put(spec, "tls", read_tls(config, server));
    }
    put_proxy_protocol(config, spec, server);
    put_protocol(config, spec, backend, server);
    const char *fault =
        has_member(spec, "tls") ? import_fault(config->import, "Backend", json_incref(spec)) : NULL;
    if (fault != NULL) {
        hap_refuse_server(config, server, fault);
        put(spec, "tls", json_pack("{ss}", "verify", "CaOnly"));
    }
    return spec;
}
