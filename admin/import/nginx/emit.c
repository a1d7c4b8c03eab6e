/*
 * Runs the translation and emits the routes of every host. Ports and hosts with equal routes share
 * them.
 */
#include "admin/import/nginx/walk.h"

#include "admin/import/nginx/config.h"
#include "admin/import/nginx/nginx.h"
#include "proto/validate/listener.h"

enum { ALIASES_MAX = 32 };

/* Routes in the order of priority, and where they apply. */
struct table {
    struct list results;
    const char *text; /* of all specs */
    json_t *hosts;
    json_t *listeners;
    json_t *tls;
    bool plaintext;
};

static const char *dump(struct config *config, const json_t *value)
{
    size_t size = value != NULL ? json_dumpb(value, NULL, 0, JSON_COMPACT) : 0;
    char *text = draft_new(&config->draft, size + 1);
    (void)json_dumpb(value, text, size, JSON_COMPACT);
    return text;
}

static const char *emit_new(struct config *config, const char *kind, const char *text,
                            const struct nginx_directive *at, json_t *spec)
{
    struct import *import = config->import;
    const char *namespace_ = same(kind, "Listener") ? NULL : import->namespace_;
    const char *name =
        import_name(import, kind, namespace_, text, draft_new(&config->draft, IMPORT_NAME_SIZE));
    json_t *document = import_object(kind, namespace_, name, json_incref(spec));
    return import_emit(import, at->place, document) ? name : NULL;
}

const char *ngx_emit(struct config *config, const char *kind, const char *text,
                     const struct nginx_directive *at, json_t *spec)
{
    /* Upstreams with equal servers stay apart, because users change them separately. */
    const char *key =
        TEXT(config, "%s %s %s", kind, same(kind, "Backend") ? text : "", dump(config, spec));
    if (json_object_get(config->emitted, key) == NULL) {
        const char *name = emit_new(config, kind, text, at, spec);
        (void)json_object_set_new_nocheck(config->emitted, key,
                                          name != NULL ? json_string(name) : json_null());
    }
    return json_string_value(json_object_get(config->emitted, key));
}

static struct table *derive(struct config *config, const struct socket *socket, const char *host)
{
    struct table *table = NEW(config, struct table);
    const struct scope *server = draft_find(socket->hosts, host);
    server = server != NULL ? server : socket->default_server;
    table->plaintext = !socket->tls;
    table->tls = socket->tls ? ngx_server_tls(config, server) : NULL;
    if (socket->tls && table->tls == NULL) {
        struct result *refusal = NEW(config, struct result);
        *refusal = (struct result){KEEP(config, json_pack("{s{si}}", "respond", "status", 503)),
                                   server->directive};
        PUSH(config, &table->results, refusal);
        table->tls = KEEP(config, json_pack("{ss}", "termination", "Edge"));
    } else {
        table->results = ngx_cases(config, socket, host);
    }
    if (socket->tls && ngx_setting(server, "ssl_certificate") == NULL) {
        const json_t *shared = ngx_server_tls(config, socket->default_server);
        put(table->tls, "certificate", json_incref(json_object_get(shared, "certificate")));
    }
    json_t *specs = KEEP(config, json_array());
    for (size_t i = 0; i < table->results.count; i++) {
        (void)json_array_append(specs, ((const struct result *)table->results.items[i])->spec);
    }
    table->text = dump(config, specs);
    table->hosts = KEEP(config, json_pack("[s]", host));
    table->listeners = KEEP(config, json_pack("[s]", socket->listener));
    return table;
}

/* Adds the table of one port to those of its host. */
static void share_listeners(struct config *config, struct list *tables, struct table *table)
{
    for (size_t i = 0; i < tables->count && draft_spend(&config->draft, 64); i++) {
        struct table *other = tables->items[i];
        json_t *tls = table->tls != NULL ? table->tls : other->tls;
        bool fits = table->tls != NULL && other->tls != NULL
                        ? json_equal(table->tls, other->tls)
                        : json_object_get(tls, "clientAuth") == NULL;
        if (fits && json_array_size(other->listeners) < ROUTE_LISTENERS_MAX &&
            same(table->text, other->text)) {
            (void)json_array_extend(other->listeners, table->listeners);
            other->plaintext |= table->plaintext;
            other->tls = tls;
            return;
        }
    }
    PUSH(config, tables, table);
}

/* An alias gets a route's certificate only if that covers its name, which "*" never is. */
static void share_hosts(struct config *config, json_t *index, struct list *tables,
                        struct table *table)
{
    bool stands_alone = same(text_of(json_array_get(table->hosts, 0)), "*") && table->tls != NULL;
    const char *key = TEXT(config, "%d%d%s%s%s", stands_alone, table->plaintext,
                           dump(config, table->listeners), dump(config, table->tls), table->text);
    struct table *other = draft_find(index, key);
    if (other != NULL && json_array_size(other->hosts) <= ALIASES_MAX) {
        (void)json_array_extend(other->hosts, table->hosts);
    } else {
        draft_map_set(index, key, table);
        PUSH(config, tables, table);
    }
}

/* Emits the route, or else one that refuses at least the requests that it would have matched. */
static void emit_route(struct config *config, const struct table *table, struct result result,
                       size_t priority)
{
    static const char *const kept[] = {"path pathType pathForm match clientAddress",
                                       "path pathType pathForm", ""};
    const char *host = text_of(json_array_get(table->hosts, 0));
    for (size_t attempt = 0; attempt <= ARRAY_LEN(kept); attempt++) {
        json_t *spec = KEEP(config, json_pack("{ss}", "host", host));
        for (size_t i = 1; i < json_array_size(table->hosts); i++) {
            (void)json_array_append(draft_array(spec, "aliases"), json_array_get(table->hosts, i));
        }
        put(spec, "listeners", json_incref(table->listeners));
        put(spec, "priority", priority > 0 ? json_integer((json_int_t)priority) : NULL);
        json_t *tls = attempt < ARRAY_LEN(kept) || table->tls == NULL
                          ? json_copy(table->tls)
                          : json_pack("{ss}", "termination", "Edge");
        put(tls, "insecure", table->plaintext ? json_string("Allow") : NULL);
        put(spec, "tls", tls);
        for (void *at = json_object_iter(result.spec); at != NULL;
             at = json_object_iter_next(result.spec, at)) {
            const char *key = json_object_iter_key(at);
            if (attempt == 0 || among(key, kept[attempt - 1])) {
                put(spec, key, json_incref(json_object_iter_value(at)));
            }
        }
        put(spec, "respond", attempt > 0 ? json_pack("{si}", "status", 503) : NULL);
        if (emit_new(config, "Route", same(host, "*") ? "any-host" : host, result.at, spec) !=
            NULL) {
            return;
        }
    }
}

static void emit_table(struct config *config, const struct table *table)
{
    size_t count = table->results.count;
    const struct result *forwarding = NULL;
    for (size_t i = 0; i < count && config->draft.budget > 0; i++) {
        const struct result *result = table->results.items[i];
        forwarding = json_object_get(result->spec, "to") != NULL ? result : forwarding;
        emit_route(config, table, *result, count - 1 - i);
    }
    if (forwarding != NULL) { /* nginx never forwards TRACE */
        json_t *spec = KEEP(config, json_pack("{ss s{s[s]} s{si}}", "pathForm", "Decoded", "match",
                                              "methods", "TRACE", "respond", "status", 405));
        emit_route(config, table, (struct result){spec, forwarding->at}, count);
    }
}

void ngx_translate_http(struct config *config, const struct scope *http)
{
    struct list sockets = ngx_read_sockets(config, http);
    json_t *by_host = KEEP(config, json_object());
    for (size_t i = 0; i < sockets.count && config->draft.budget > 0; i++) {
        struct socket *socket = sockets.items[i];
        json_t *listener = KEEP(config, json_object());
        (void)ngx_put_peers(config, socket, socket->default_server, listener);
        ngx_open_socket(config, socket, listener);
        void *at = json_object_iter(socket->hosts);
        for (bool more = socket->listener != NULL; more && config->draft.budget > 0;) {
            const char *host = at != NULL ? json_object_iter_key(at) : "*";
            share_listeners(config, draft_group(&config->draft, by_host, host),
                            derive(config, socket, host));
            more = at != NULL;
            at = json_object_iter_next(socket->hosts, at);
        }
    }
    json_t *index = KEEP(config, json_object());
    struct list tables = {0};
    for (void *at = json_object_iter(by_host); at != NULL;
         at = json_object_iter_next(by_host, at)) {
        const struct list *own = draft_find(by_host, json_object_iter_key(at));
        for (size_t i = 0; i < own->count && config->draft.budget > 0; i++) {
            share_hosts(config, index, &tables, own->items[i]);
        }
    }
    for (size_t i = 0; i < tables.count; i++) {
        emit_table(config, tables.items[i]);
    }
}

/*
 * Reads the main context of an nginx configuration, and translates its http and stream blocks.
 */

/* Each server is evaluated once for each of its names and ports, which small files also need. */
enum { EXTRA_WORK = 64 << 20 };

static void translate(struct config *config, const struct nginx_directive *directive)
{
    const char *name = WORD(directive, 0);
    if (same(name, "http") && directive->has_block) {
        ngx_translate_http(config, ngx_read_scope(config, directive));
    } else if (same(name, "stream") && directive->has_block) {
        ngx_translate_stream(config, ngx_read_scope(config, directive));
    } else if (same(name, "error_log")) {
        NOTE(config, directive, "error_log is left out");
    } else if (after(name, "worker_") == NULL &&
               !among(name, "events user pid daemon master_process load_module env lock_file "
                            "pcre_jit ssl_engine thread_pool timer_resolution working_directory "
                            "debug_points quic_bpf")) {
        LOST(config, directive, "%s is not supported outside of http and stream", name);
    }
}

void import_nginx(struct import *import, const struct nginx_source *sources, size_t count,
                  struct nginx_remainder remainder)
{
    struct config config = {.import = import, .remainder = remainder};
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        bytes += sources[i].len;
    }
    draft_init(&config.draft, bytes);
    config.draft.budget += EXTRA_WORK;
    config.patterns = KEEP(&config, json_object());
    config.emitted = KEEP(&config, json_object());
    config.tls_ports = KEEP(&config, json_object());
    size_t before = json_array_size(import->objects);
    const struct nginx_directive *top = nginx_load(import, &config.draft, sources, count);
    size_t directives = top != NULL ? top->children.count : 0;
    /* The stream blocks come last, because they must know the TLS ports of the http block. */
    for (size_t i = 0; i < 2 * directives && config.draft.budget > 0; i++) {
        const struct nginx_directive *directive =
            top->children.items[i < directives ? i : i - directives];
        if (same(WORD(directive, 0), "stream") == (i >= directives)) {
            translate(&config, directive);
        }
    }
    if (top != NULL && config.draft.budget == 0) {
        import_note(import, IMPORT_ERROR, (struct import_place){sources[0].file, 0},
                    "nothing is imported: the servers, locations and conditions combine into too "
                    "many cases; import the servers in several runs");
        for (size_t left = json_array_size(import->objects); left > before; left--) {
            (void)json_array_remove(import->objects, left - 1);
        }
    }
    ngx_free_patterns(&config);
    draft_release(&config.draft);
}
