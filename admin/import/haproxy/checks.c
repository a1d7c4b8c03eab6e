/*
 * Combines a backend's probe with the options of each server into health checks.
 */
#include "admin/import/haproxy/backend.h"

#include "node/base/socket_path.h"

#include <ctype.h>
#include <stdio.h>
#include <strings.h>

enum { PROBES_MAX = 100, INTERVAL_MS_MIN = 100, INTERVAL_MS_MAX = 86400000 };
enum { TIMEOUT_MS_MIN = 10, TIMEOUT_MS_MAX = 600000 };

bool hap_refuse_probe(struct config *config, const struct line *line, const char *cause)
{
    LOST(config, line, "%s %s: %s, so the checked servers are disabled", word(line, 0),
         word(line, 1), cause);
    return false;
}

bool hap_read_expectation(const struct line *line, struct expectation *ret_expectation)
{
    *ret_expectation = (struct expectation){0};
    for (size_t at = 2; at < line->words.count; at += 2) {
        bool negated = same(hap_take(line, at), "!");
        at += negated;
        const char *name = hap_take(line, at);
        const char *value = hap_take(line, at + 1);
        if (*name == '!') {
            negated = true;
            name++;
        }
        if (at + 1 >= line->words.count) {
            return false;
        }
        if (among(name, "ok-status error-status tout-status min-recv comment on-success on-error "
                        "status-code")) {
            if (negated || strcasecmp(value, "L7OKC") == 0) {
                return false;
            }
        } else if (ret_expectation->kind != NULL) {
            return false;
        } else {
            *ret_expectation = (struct expectation){name, value, negated};
        }
    }
    return ret_expectation->kind != NULL && *ret_expectation->pattern != '\0';
}

const char *hap_literal_pattern(struct config *config, const char *text)
{
    char *pattern = hap_new(config, 4 * strlen(text) + 1);
    for (char *out = pattern; *text != '\0'; text++) {
        unsigned char byte = (unsigned char)*text;
        if (!isgraph(byte)) {
            out += snprintf(out, 5, "\\x%02x", byte);
        } else {
            out += snprintf(out, 3, "%s%c", strchr(EXPRESSION_SPECIAL, byte) != NULL ? "\\" : "",
                            byte);
        }
    }
    return pattern;
}

static struct probe read_probe(struct config *config, const struct section *backend)
{
    struct probe probe = {.check = hap_keep(config, json_pack("{ss}", "type", "Tcp"))};
    struct line *option = hap_check_type(config, backend);
    if (option == NULL) {
        return probe;
    }
    option->used = true;
    (void)hap_take_all(option); /* both readers refuse any other number of words */
    bool is_translated = same(word(option, 1), "httpchk")
                             ? hap_read_http_probe(config, backend, option, &probe)
                             : hap_read_tcp_probe(config, backend, option, &probe);
    const char *fault = is_translated ? import_fault(config->import, "Backend",
                                                     json_pack("{sO}", "healthCheck", probe.check))
                                      : NULL;
    return is_translated && (fault == NULL || hap_refuse_probe(config, option, fault))
               ? probe
               : (struct probe){0};
}

/* ---- one server ---- */

static bool sends_proxy_header(const struct server *server)
{
    return server_is(server, "send-proxy") || server_is(server, "send-proxy-v2") ||
           server_is(server, "send-proxy-v2-ssl") || server_is(server, "send-proxy-v2-ssl-cn");
}

/* How HAProxy connects a probe. */
struct connection {
    long port;
    bool tls;
    bool proxy_header;
    const char *error; /* or NULL */
};

static struct connection connection_of(struct config *config, const struct server *server,
                                       const struct line *connect)
{
    const char *address = server_option(server, "addr");
    bool is_separate = has_member(server->options, "port") || *address != '\0';
    struct connection result = {
        .port = has_member(server->options, "port") ? hap_number(server_option(server, "port"))
                                                    : server->port,
        .tls = has_member(server->options, "check-ssl") ? server_is(server, "check-ssl")
                                                        : server_is(server, "ssl") && !is_separate,
        .proxy_header =
            server_is(server, "check-send-proxy") || (sends_proxy_header(server) && !is_separate),
    };
    if (connect != NULL && hap_position(connect, 2, "default") == connect->words.count) {
        result.tls = result.proxy_header = false;
    }
    for (size_t at = 2; connect != NULL && at < connect->words.count; at++) {
        const char *name = hap_take(connect, at);
        result.tls |= same(name, "ssl");
        result.proxy_header |= same(name, "send-proxy");
        if (same(name, "port") && hap_number(word(connect, at + 1)) > 0) {
            result.port = hap_number(hap_take(connect, ++at));
        } else if (same(name, "sni")) {
            put(server->options, "check-sni", json_string(hap_take(connect, ++at)));
        } else if (same(name, "comment")) {
            (void)hap_take(connect, ++at);
        } else if (!among(name, "default ssl send-proxy linger")) {
            result.error = hap_printf(config, "the check's connect rule has the option %s", name);
            break;
        }
    }
    if (result.port != 0 && socket_path_of(server->host) != NULL) {
        result.error = "the check of a Unix socket cannot have a port";
    }
    if (*address != '\0' && !same(address, server->host)) {
        result.error = "addr names another address than the server's";
    }
    return result;
}

static json_t *clamped(struct config *config, const struct line *line, long ms, long low, long high)
{
    return import_clamp_duration(config->import, IMPORT_HEALTH, hap_place(config, line),
                                 "a time of the check", ms, low, high);
}

static long interval_of(struct config *config, const struct server *server, const char *name)
{
    const char *text = server_option(server, has_member(server->options, name) ? name : "inter");
    return hap_read_ms(config, server->line, text);
}

static json_t *count_of(struct config *config, const struct server *server, const char *name,
                        long otherwise)
{
    long count = hap_number(server_option(server, name));
    return json_integer(import_clamp(config->import, IMPORT_HEALTH, hap_place(config, server->line),
                                     name, count > 0 ? count : otherwise, 1, PROBES_MAX));
}

static void put_timing(struct config *config, json_t *check, const struct section *backend,
                       const struct server *server)
{
    const struct line *line = server->line;
    long usual = interval_of(config, server, "inter");
    long changing = interval_of(config, server, "fastinter");
    long down = interval_of(config, server, "downinter");
    if (MIN(usual, MIN(changing, down)) < INTERVAL_MS_MIN) {
        NOTE(config, line,
             "inter, fastinter or downinter is %ldms; a time without a unit is in milliseconds",
             MIN(usual, MIN(changing, down)));
    }
    if (changing != down) {
        REPORT(config, line, IMPORT_APPROXIMATION,
               "the shorter of fastinter and downinter applies in both states");
    }
    put(check, "interval", clamped(config, line, usual, INTERVAL_MS_MIN, INTERVAL_MS_MAX));
    put(check, "intervalDown",
        clamped(config, line, MIN(changing, down), INTERVAL_MS_MIN, INTERVAL_MS_MAX));
    long timeout =
        import_milliseconds(hap_keep(config, hap_timeout(config, backend, "timeout check")));
    put(check, "timeout",
        clamped(config, line, timeout != 0 ? timeout : usual, TIMEOUT_MS_MIN, TIMEOUT_MS_MAX));
    put(check, "rise", count_of(config, server, "rise", 2));
    put(check, "fall", count_of(config, server, "fall", 3));
}

/* Returns why Skein would not probe the endpoint of `server` in this way, or NULL. */
static const char *compare_connection(const struct connection *connection, const json_t *check,
                                      const struct server *server, const struct server *probed)
{
    bool is_traffic_port = connection->port == server->port;
    bool only_connects =
        same(text_at(check, "type"), "Tcp") && !has_member(check, "steps") && !connection->tls;
    if (connection->proxy_header != (is_traffic_port && sends_proxy_header(server)) &&
        !only_connects) {
        return "a probe can send a PROXY header only as traffic does, and on its port";
    }
    bool is_h2 = same(server_option(server, "proto"), "h2") ||
                 (server_is(server, "ssl") && same(server_option(server, "alpn"), "h2"));
    if (is_h2 && is_traffic_port && has_member(check, "steps")) {
        return "this check cannot use HTTP/2";
    }
    const char *alpn = connection->tls ? server_option(probed, "check-alpn") : "";
    const char *asked =
        has_member(probed->options, "check-proto") ? server_option(probed, "check-proto") : alpn;
    bool fits = is_h2 && is_traffic_port ? same(asked, "h2")
                                         : same(asked, "h1") || strstr(asked, "http/1.") != NULL;
    return *asked == '\0' || fits ? NULL : "check-proto or check-alpn differs from the traffic";
}

/* The complete check of `server`, which takes its health from `probed`. NULL after an error. */
static json_t *check_of(struct config *config, struct server *server, const struct server *probed,
                        const struct section *backend, const struct probe *probe)
{
    if (server->refused || probe->check == NULL || probed->host == NULL) {
        server->refused = true;
        return NULL;
    }
    struct connection connection = connection_of(config, probed, probe->connect);
    const char *error = connection.error;
    if (probed != server && (!same(probed->host, server->host) || connection.tls)) {
        error = "track supports only a plaintext check of the same host";
    } else if (error == NULL) {
        error = compare_connection(&connection, probe->check, server, probed);
    }
    if (error != NULL) {
        hap_refuse_server(config, server, error);
        return NULL;
    }
    json_t *check = hap_keep(config, json_copy(probe->check));
    put_timing(config, check, backend, probed);
    put(check, "port", connection.port != server->port ? json_integer(connection.port) : NULL);
    /* Without the field, the HTTP probes of Passthrough routes would use TLS. */
    if (connection.tls != server_is(server, "ssl") ||
        (!hap_is_http(backend) && same(text_at(check, "type"), "Http"))) {
        put(check, "tls", json_boolean(connection.tls));
    }
    put(check, "closeOnDown", has_member(server->options, "on-marked-down") ? json_true() : NULL);
    put(check, "startDown",
        among(server_option(probed, "init-state"), "down fully-down") ? json_true() : NULL);
    return check;
}

static json_t *tracked_check(struct config *config, const struct section *backend,
                             struct server *server)
{
    char *name = hap_printf(config, "%s", server_option(server, "track"));
    if (strchr(name, '/') != NULL) {
        backend = hap_find(config->backends, strsep(&name, "/"));
    }
    struct list others = backend != NULL ? hap_read_servers(config, backend, 1) : (struct list){0};
    for (size_t i = 0; i < others.count; i++) {
        const struct server *other = others.items[i];
        if (same(word(other->line, 1), name) && server_is(other, "check") &&
            !other->follows_client_port) {
            struct probe probe = read_probe(config, backend);
            server->refused |= other->refused || server_is(other, "disabled");
            return check_of(config, server, other, backend, &probe);
        }
    }
    hap_refuse_server(config, server, "track does not name a server with a port and a check");
    return NULL;
}

/* ---- all servers ---- */

/* Sets the endpoint's own healthCheck to what differs from the Backend's. */
static void put_override(struct config *config, struct server *server, json_t *own, json_t *shared)
{
    static const char *const fields[] = {"port", "interval", "intervalDown", "rise", "fall"};
    own = hap_keep(config, json_copy(own));
    if (has_member(shared, "port") && !has_member(own, "port") && server->port != 0) {
        put(own, "port", json_integer(server->port));
    }
    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        json_t *value = json_object_get(own, fields[i]);
        json_t *common = json_object_get(shared, fields[i]);
        if (value != NULL && !json_equal(value, common)) {
            put(hap_object(server->options, "healthCheck"), fields[i], json_incref(value));
            (void)json_object_del(own, fields[i]);
            put(own, fields[i], json_incref(common));
        }
    }
    json_t *timeout = json_object_get(shared, "timeout");
    if (!json_equal(json_object_get(own, "timeout"), timeout)) {
        REPORT(config, server->line, IMPORT_HEALTH,
               "probes time out after %s, as those of the first server do", text_of(timeout));
        put(own, "timeout", json_incref(timeout));
    }
    if (!json_equal(own, shared)) {
        hap_refuse_server(config, server,
                          "its check differs from the first server's in more than port and timing");
    }
}

void hap_put_checks(struct config *config, json_t *spec, const struct section *backend,
                    const struct list *servers)
{
    struct probe probe = {0};
    bool has_probe = false;
    json_t *shared = NULL;
    for (size_t i = 0; i < servers->count && hap_spend(config, 256); i++) {
        struct server *server = servers->items[i];
        json_t *own = NULL;
        if (server_is(server, "check") && has_member(server->options, "track")) {
            hap_refuse_server(config, server, "check and track exclude each other");
        } else if (server_is(server, "check")) {
            probe = has_probe ? probe : read_probe(config, backend);
            has_probe = true;
            own = check_of(config, server, server, backend, &probe);
        } else if (has_member(server->options, "track") && server->host != NULL) {
            own = tracked_check(config, backend, server);
        }
        shared = shared != NULL ? shared : own;
        if (own != NULL) {
            put_override(config, server, own, shared);
        }
        put(server->options, "probed", own != NULL ? json_string("on") : NULL);
    }
    put(spec, "healthCheck", json_incref(shared));
    for (size_t i = 0; i < servers->count && shared != NULL; i++) {
        struct server *server = servers->items[i];
        if (!server_is(server, "probed")) {
            put(server->options, "healthCheck", json_pack("{sb}", "enabled", false));
        } else if (json_is_true(json_object_get(shared, "tls"))) {
            put(server->options, "probe-tls", json_string("on"));
        }
    }
}
