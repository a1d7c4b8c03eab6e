/*
 * Translates an upstream block, or the address of a proxy_pass, into a Backend.
 */
#include "admin/import/nginx/config.h"

enum { WEIGHT_MAX = 256, ATTEMPTS_MAX = 8 };

static const struct nginx_directive *find_upstream(struct config *config, const struct scope *scope,
                                                   const char *target)
{
    return draft_find(scope->definitions, ngx_lower(config, TEXT(config, "upstream %s", target)));
}

bool ngx_has_unix_socket(struct config *config, const struct scope *scope, const char *target)
{
    const struct nginx_directive *upstream = find_upstream(config, scope, target);
    bool found = after(target, "unix:") != NULL;
    for (size_t i = 0; upstream != NULL && i < upstream->children.count; i++) {
        found |= after(WORD(upstream->children.items[i], 1), "unix:") != NULL;
    }
    return found;
}

static json_t *add_endpoint(struct config *config, json_t *spec, const struct nginx_directive *at,
                            const char *address, const char *port)
{
    const char *bracket = strrchr(address, ']');
    bool has_port = strchr(bracket != NULL ? bracket : address, ':') != NULL;
    address = ngx_lower(config, has_port ? address : TEXT(config, "%s:%s", address, port));
    if (after(address, "127.") != NULL || after(address, "localhost:") != NULL ||
        after(address, "[::1]") != NULL) {
        NOTE(config, at, "%s is on each node's own machine", address);
    }
    json_t *endpoints = draft_array(spec, "endpoints");
    (void)draft_spend(&config->draft, 256 + (8 * json_array_size(endpoints)));
    for (size_t i = 0; i < json_array_size(endpoints); i++) {
        if (text_at_is(json_array_get(endpoints, i), "address", address)) {
            return json_array_get(endpoints, i);
        }
    }
    json_t *endpoint = json_pack("{ss}", "address", address);
    (void)json_array_append_new(endpoints, endpoint);
    return endpoint;
}

static const char *option_or(const struct nginx_directive *line, const char *name,
                             const char *otherwise)
{
    const char *value = ngx_option(line, name);
    return value != NULL ? value : otherwise;
}

/* Sets what Skein has only once for all endpoints. A backup takes the values of the others. */
static bool put_shared(struct config *config, json_t *spec, const struct nginx_directive *line)
{
    long failures = draft_number(option_or(line, "max_fails=", "1"));
    long connections = draft_number(option_or(line, "max_conns=", "0"));
    long long window = ngx_milliseconds(option_or(line, "fail_timeout=", "10s"));
    if (failures < 0 || connections < 0 || window < 0) {
        LOST(config, line, "max_fails, max_conns or fail_timeout has an invalid value");
        return false;
    }
    json_t *own = KEEP(config, json_object());
    if (failures > 0 && window > 0) {
        put(own, "passiveCheck",
            json_pack("{si so so si}", "failures", (int)failures, "window", ngx_duration(window),
                      "eject", ngx_duration(window), "maxEjectedPercent", 100));
    }
    if (connections > 0) {
        put(own, "limits", json_pack("{si}", "connectionsPerEndpoint", (int)connections));
    }
    const json_t *shared = json_object_get(spec, "shared");
    if (!ngx_has_word(line, 2, "backup down") && shared == NULL) {
        put(spec, "shared", json_incref(own));
    } else if (!ngx_has_word(line, 2, "backup down") && !json_equal(shared, own)) {
        LOST(config, line,
             "all servers get the max_fails, fail_timeout and max_conns of the first");
    }
    return true;
}

static bool read_server(struct config *config, json_t *spec, const struct nginx_directive *line)
{
    for (size_t i = 2; i < line->words.count; i++) {
        const char *option = WORD(line, i);
        if (!among(TEXT(config, "%.*s", (int)strcspn(option, "="), option),
                   "weight max_fails fail_timeout max_conns backup down resolve")) {
            LOST(config, line, "the server parameter %s is not supported", option);
            return false;
        }
    }
    json_t *endpoint = add_endpoint(config, spec, line, WORD(line, 1), "80");
    long weight = draft_number(option_or(line, "weight=", "1"));
    if (weight < 1) {
        LOST(config, line, "the weight must be a positive number");
        return false;
    }
    put(endpoint, "weight", json_integer(integer_at(endpoint, "weight") + weight));
    put(endpoint, "backup", ngx_has_word(line, 2, "backup") ? json_true() : NULL);
    put(endpoint, "state", ngx_has_word(line, 2, "down") ? json_string("Disabled") : NULL);
    return put_shared(config, spec, line);
}

static bool read_hash(struct config *config, const struct scope *scope, json_t *spec,
                      const struct nginx_directive *line)
{
    const char *key = WORD(line, 1);
    const struct nginx_directive *map = draft_find(scope->definitions, ngx_lower(config, key));
    if (same(WORD(map, 0), "map")) {
        key = WORD(map, 1);
        NOTE(config, line,
             "Skein hashes %s, so requests with the same %s can reach different servers", key,
             WORD(line, 1));
    }
    static const char *const named[][2] = {
        {"$http_", "Header"}, {"$cookie_", "Cookie"}, {"$arg_", "Query"}};
    json_t *hash = among(key, "$uri $request_uri")  ? json_pack("{ss}", "on", "Path")
                   : among(key, "$host $http_host") ? json_pack("{ss}", "on", "Host")
                                                    : NULL;
    for (size_t i = 0; hash == NULL && i < ARRAY_LEN(named); i++) {
        const char *rest = after(key, named[i][0]);
        if (rest != NULL && strpbrk(rest, "$:-. ") == NULL) {
            char *name = TEXT(config, "%s", rest);
            for (char *at = name; i == 0 && (at = strchr(at, '_')) != NULL;) {
                *at = '-';
            }
            hash = json_pack("{ss ss}", "on", named[i][1], "name", name);
        }
    }
    if (hash == NULL && !among(key, "$remote_addr $binary_remote_addr")) {
        LOST(config, line, "a hash of %s is not supported", key);
        return false;
    }
    NOTE(config, line, "the hash assigns keys to other servers than nginx's does%s",
         same(key, "$request_uri") ? ", and leaves out the query" : "");
    put(spec, "balance", json_string(hash != NULL ? "Hash" : "Source"));
    put(spec, "hash", hash);
    return true;
}

static bool read_upstream(struct config *config, const struct scope *scope, json_t *spec,
                          const struct nginx_directive *upstream)
{
    bool valid = true;
    for (size_t i = 0; i < upstream->children.count && config->draft.budget > 0; i++) {
        const struct nginx_directive *line = upstream->children.items[i];
        const char *name = WORD(line, 0);
        int method = draft_index(name, "least_conn ip_hash random");
        if (same(name, "server")) {
            valid &= read_server(config, spec, line);
        } else if (same(name, "hash") && among(WORD(line, 2), " consistent")) {
            valid &= read_hash(config, scope, spec, line);
        } else if (method >= 0 && (line->words.count == 1 || same(WORD(line, 1), "two"))) {
            put(spec, "balance",
                json_string((const char *[]){"LeastConn", "Source", "Random"}[method]));
        } else if (line->words.count > 4 || line->has_block ||
                   !among(name, "zone keepalive keepalive_requests keepalive_time "
                                "keepalive_timeout resolver resolver_timeout ntlm")) {
            LOST(config, line, "%s is not supported in an upstream block", name);
            valid = false;
        }
    }
    json_t *endpoints = json_object_get(spec, "endpoints");
    json_int_t largest = WEIGHT_MAX;
    for (size_t i = 0; i < json_array_size(endpoints); i++) {
        largest = MAX(largest, integer_at(json_array_get(endpoints, i), "weight"));
    }
    for (size_t i = 0; largest > WEIGHT_MAX && i < json_array_size(endpoints); i++) {
        json_t *endpoint = json_array_get(endpoints, i);
        put(endpoint, "weight",
            json_integer(MAX(integer_at(endpoint, "weight") * WEIGHT_MAX / largest, 1)));
        NOTE(config, upstream, "the weights are scaled down to at most %d", WEIGHT_MAX);
    }
    json_t *shared = KEEP(config, json_incref(json_object_get(spec, "shared")));
    (void)json_object_del(spec, "shared");
    if (json_array_size(endpoints) == 1) {
        (void)json_object_del(shared, "passiveCheck"); /* nginx never ejects its only server */
    }
    (void)json_object_update(spec, shared);
    if (valid && endpoints == NULL) {
        LOST(config, upstream, "the upstream has no server");
    }
    return valid && endpoints != NULL;
}

static json_t *read_retries(struct config *config, const struct scope *scope, size_t servers)
{
    const struct nginx_directive *next = ngx_setting(scope, "proxy_next_upstream");
    long tries = draft_number(ngx_value(scope, "proxy_next_upstream_tries", "0"));
    size_t attempts = MIN(tries > 0 ? MIN(servers, (size_t)tries) : servers, ATTEMPTS_MAX + 1) - 1;
    if (ngx_has_word(next, 1, "off") || tries == 1) {
        return json_pack("{si}", "attempts", 0);
    }
    if (servers == 1 || scope->context == IN_STREAM_SERVER) {
        return servers > 1 ? json_pack("{si}", "attempts", (int)attempts) : NULL;
    }
    json_t *retries = json_pack("{si s[]}", "attempts", (int)attempts, "on");
    json_t *on = json_object_get(retries, "on");
    if (next == NULL || ngx_has_word(next, 1, "error")) {
        (void)json_array_append_new(on, json_string("ConnectFailure"));
        (void)json_array_append_new(on, json_string("Reset"));
    }
    if (next == NULL || ngx_has_word(next, 1, "timeout")) {
        (void)json_array_append_new(on, json_string("Timeout"));
    }
    for (size_t i = 1; next != NULL && i < next->words.count; i++) {
        const char *status = after(WORD(next, i), "http_");
        if (status != NULL) {
            (void)json_array_append_new(draft_array(retries, "statuses"),
                                        json_integer(draft_number(status)));
        } else if (!among(WORD(next, i), "error timeout")) {
            NOTE(config, next, "Skein does not retry for %s", WORD(next, i));
        }
    }
    if (json_object_get(retries, "statuses") != NULL) {
        (void)json_array_append_new(on, json_string("Status"));
    }
    return retries;
}

const char *ngx_emit_backend(struct config *config, const struct scope *scope,
                             const struct nginx_directive *at, const char *target, json_t *spec,
                             json_t *route)
{
    const struct nginx_directive *upstream = find_upstream(config, scope, target);
    put(spec, "balance", json_string("RoundRobin"));
    if (upstream == NULL) {
        (void)add_endpoint(config, spec, at, target,
                           json_object_get(spec, "tls") != NULL ? "443" : "80");
    } else if (!read_upstream(config, scope, spec, upstream)) {
        return NULL;
    }
    if (!text_at_is(spec, "protocol", "Udp")) {
        put(route, "retries",
            read_retries(config, scope, json_array_size(json_object_get(spec, "endpoints"))));
    } else if (upstream != NULL && json_object_del(spec, "limits") == 0) {
        LOST(config, upstream, "max_conns is not supported for UDP");
    }
    return ngx_emit(config, "Backend", target, upstream != NULL ? upstream : at, spec);
}
