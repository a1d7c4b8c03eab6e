/*
 * Translates what a frontend and a backend together ask of a route that forwards: timeouts,
 * retries, X-Forwarded-For, persistence and compression.
 */
#include "admin/import/haproxy/backend.h"

#include "admin/import/haproxy/rules.h"

#include <strings.h>

static void add_request_edit(json_t *spec, json_t *edit)
{
    (void)json_array_append_new(hap_array(hap_object(spec, "headers"), "request"), edit);
}

/* ---- option forwardfor ---- */

struct forwardfor {
    const char *name; /* NULL: neither section has the option */
    bool always;
    json_t *except; /* or NULL */
};

/* HAProxy accepts address bits beyond the prefix, as in 127.0.0.1/8. Returns NULL if invalid. */
static json_t *network_of(struct config *config, const char *text)
{
    struct cidr cidr;
    struct err_info err;
    if (cidr_parse_masked(same(text, "localhost") ? "127.0.0.1" : text, &cidr, &err) != RC_OK) {
        return NULL;
    }
    return hap_keep(config, network_json(&cidr, true));
}

static void read_forwardfor(struct config *config, const struct line *line, struct forwardfor *both)
{
    if (line == NULL) {
        return;
    }
    bool if_none = false;
    both->name = "X-Forwarded-For";
    for (size_t at = 2; at < line->words.count; at++) {
        const char *value = word(line, at + 1);
        json_t *network = same(word(line, at), "except") ? network_of(config, value) : NULL;
        if (same(hap_take(line, at), "if-none")) {
            if_none = true;
        } else if (same(word(line, at), "header") && *value != '\0') {
            both->name = import_can_edit(config->import, hap_place(config, line), "request",
                                         hap_take(line, ++at))
                             ? value
                             : NULL;
        } else if (network != NULL) {
            both->except = both->except != NULL ? both->except : hap_keep(config, json_array());
            (void)json_array_append(both->except, network);
            (void)hap_take(line, ++at);
        } else {
            LOST(config, line, "option forwardfor does not take \"%s\" here", word(line, at));
        }
    }
    both->always |= !if_none;
}

/* The backend's name wins, `if-none` needs both sections, and either can exempt a client. */
static struct forwardfor forwardfor_of(struct config *config, const struct section *frontend,
                                       const struct section *backend)
{
    struct forwardfor both = {0};
    const struct line *front = hap_setting(frontend, "option forwardfor");
    const struct line *back = hap_setting(backend, "option forwardfor");
    read_forwardfor(config, front, &both);
    read_forwardfor(config, back != front ? back : NULL, &both);
    return both;
}

static void put_forwardfor(struct config *config, json_t *spec, const struct section *frontend,
                           const struct section *backend)
{
    struct forwardfor both = forwardfor_of(config, frontend, backend);
    if (both.name != NULL) {
        add_request_edit(spec,
                         json_pack("{ss ss ss}", "action", both.always ? "Add" : "SetIfAbsent",
                                   "name", both.name, "value", "%{client.address}"));
    }
}

struct test *hap_forwardfor_exception(struct config *config, const struct section *frontend,
                                      const struct section *backend)
{
    json_t *networks = forwardfor_of(config, frontend, backend).except;
    return networks != NULL && hap_applies_http(frontend)
               ? hap_test(config, (struct test){.subject = SOURCE,
                                                .networks = networks,
                                                .value = hap_networks_key(config, networks)})
               : NULL;
}

/* ---- compression ---- */

static const struct line *compression_line(const struct section *frontend,
                                           const struct section *backend, const char *key,
                                           const char *alias)
{
    const struct line *lines[] = {hap_setting(backend, key), hap_setting(backend, alias),
                                  hap_setting(frontend, key), hap_setting(frontend, alias)};
    const struct line *first = NULL;
    for (size_t i = 0; i < ARRAY_LEN(lines); i++) {
        first = first != NULL ? first : lines[i];
        (void)hap_take_all(lines[i] != first ? lines[i] : NULL); /* it is overridden */
    }
    return first;
}

static void put_compression(struct config *config, json_t *spec, const struct section *frontend,
                            const struct section *backend)
{
    const char *key = "compression direction";
    const struct line *line = compression_line(frontend, backend, key, key);
    if (line != NULL && !same(hap_take(line, 2), "response")) {
        LOST(config, line, "Skein does not compress requests");
    }
    line = compression_line(frontend, backend, "compression algo", "compression algo-res");
    if (line == NULL || (line->words.count == 3 && same(hap_take(line, 2), "identity"))) {
        return;
    }
    bool has_gzip = hap_position(line, 2, "gzip") < line->words.count;
    for (size_t at = 2; among(word(line, at), "gzip identity deflate raw-deflate"); at++) {
        if (!same(hap_take(line, at), "gzip")) {
            REPORT(config, line, has_gzip ? IMPORT_APPROXIMATION : IMPORT_PROTOCOL,
                   "responses are compressed with gzip instead");
        }
    }
    json_t *compression = hap_object(spec, "compression");
    put(compression, "algorithms", json_pack("[s]", "Gzip"));
    line = compression_line(frontend, backend, "compression type", "compression type-res");
    size_t unmatchable = 0;
    for (size_t i = 2; *word(line, i) != '\0' && hap_spend(config, 64); i++) {
        const char *type = hap_take(line, i);
        /* HAProxy compares the start of the type. */
        char *start = hap_printf(config, "%.*s", (int)strcspn(type, ";"), type);
        if (hap_matches(config, "(?:application|audio|font|image|text|video)/?|[\\w.+*-]+/",
                        start) > 0) {
            start = hap_printf(config, "%.*s/*", (int)strcspn(start, "/"), start);
        }
        if (hap_matches(config, "[\\w.+*-]{1,127}/[\\w.+*!#$&^-]+", start) <= 0) {
            NOTE(config, line, "the type %s %smatches no response, as in HAProxy", type,
                 strchr(start, ',') != NULL ? "has a comma and " : "");
            unmatchable++;
        } else if (json_array_size(hap_array(compression, "mimeTypes")) == IMPORT_MIME_TYPES_MAX) {
            REPORT(config, line, IMPORT_PROTOCOL, "only the first %d types are compressed",
                   IMPORT_MIME_TYPES_MAX);
        } else {
            (void)json_array_append_new(hap_array(compression, "mimeTypes"), json_string(start));
        }
    }
    key = "compression minsize-res";
    long size = hap_number(hap_take(compression_line(frontend, backend, key, key), 2));
    put(compression, "minBytes", size > 0 ? json_integer(size) : NULL);
    if (unmatchable > 0 && !has_member(compression, "mimeTypes")) {
        (void)json_object_del(spec, "compression");
    }
    key = "compression offload"; /* HAProxy ignores it in a defaults section */
    if (compression_line(frontend, backend, key, key) != NULL &&
        (hap_find(frontend->settings, key) != NULL || hap_find(backend->settings, key) != NULL)) {
        REPORT(config, compression_line(frontend, backend, key, key), IMPORT_APPROXIMATION,
               "Accept-Encoding is also removed from requests that do not accept gzip");
        add_request_edit(spec, json_pack("{ss ss}", "action", "Delete", "name", "Accept-Encoding"));
    }
}

/* ---- together ---- */

static void put_timeouts(struct config *config, json_t *spec, const struct section *frontend,
                         const struct section *backend)
{
    json_t *client = hap_timeout(config, frontend, "timeout client");
    json_t *server = hap_timeout(config, backend, "timeout server");
    json_t *of_rules = json_copy(json_object_get(spec, "timeouts")); /* from set-timeout */
    if (has_member(of_rules, "server")) {
        json_decref(server);
        server = json_incref(json_object_get(of_rules, "server"));
    }
    client = client != NULL ? client : json_string("24d");
    server = server != NULL ? server : json_string("24d");
    json_t *timeouts = hap_object(spec, "timeouts");
    put(timeouts, "connect", hap_timeout(config, backend, "timeout connect"));
    put(timeouts, "tunnel",
        json_incref(import_milliseconds(client) < import_milliseconds(server) ? client : server));
    put(timeouts, "tunnel", hap_timeout(config, backend, "timeout tunnel"));
    put(timeouts, "clientFin", hap_timeout(config, frontend, "timeout client-fin"));
    put(timeouts, "serverFin", hap_timeout(config, backend, "timeout server-fin"));
    if (hap_is_http(frontend)) {
        put(timeouts, "client", json_incref(client));
        put(timeouts, "server", json_incref(server));
    }
    (void)json_object_update_new(timeouts, of_rules);
    json_decref(client);
    json_decref(server);
}

void hap_put_backend_excepted(struct config *config, json_t *spec, const struct section *frontend,
                              struct section *backend, long port)
{
    const char *name = hap_emit_backend(config, backend, port);
    if (!has_member(spec, "to")) { /* a rule on rand has named two targets */
        put(spec, "to", json_pack("[{ss}]", "backend", name));
    }
    put_timeouts(config, spec, frontend, backend);
    hap_put_retries(config, spec, frontend, backend);
    if (!hap_is_http(frontend)) {
        return;
    }
    put(spec, "forwarded", json_string("Never"));
    if (frontend->was_tcp) {
        return;
    }
    put_compression(config, spec, frontend, backend);
    const json_t *fields = hap_route_fields(backend);
    put(spec, "sticky", json_incref(json_object_get(fields, "sticky")));
    json_t *backups = json_object_get(json_object_get(fields, "fallbacks"), name);
    if (backups != NULL) {
        put(spec, "fallback", json_pack("{sO sb}", "backend", backups, "onConnectFailure", false));
    }
    json_t *edit = json_object_get(fields, "nameHeader");
    if (strcasecmp(text_at(edit, "name"), "host") == 0) {
        put(hap_object(spec, "rewrite"), "host", json_incref(json_object_get(edit, "value")));
    } else if (edit != NULL) {
        add_request_edit(spec, json_incref(edit));
    }
}

void hap_put_backend(struct config *config, json_t *spec, const struct section *frontend,
                     struct section *backend, long port)
{
    hap_put_backend_excepted(config, spec, frontend, backend, port);
    if (hap_applies_http(frontend)) {
        put_forwardfor(config, spec, frontend, backend);
    }
}
