/*
 * The index of Listeners, and the route tables that hosts and routes belong to.
 */
#include "node/control/routing/routing_listeners.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/control/routing/routing_int.h"
#include "proto/validate/validate.h"

enum { HOST_KEY_MAX = NAME_LONG_MAX_BYTES + 3 + sizeof(uint64_t) };

const struct route_table *table_with_id(const struct routing *routing, uint64_t id)
{
    const struct route_table *table = id != PROXY_TABLE_DEFAULT ? routing->tables.by_name : NULL;
    while (table != NULL && table->id != id) {
        table = table->hh.next;
    }
    return table;
}

struct route_table *table_find(const struct routing *routing, const char *name)
{
    struct route_table *table = NULL;
    if (name != NULL) {
        HASH_FIND_STR(routing->tables.by_name, name, table);
    }
    return table;
}

struct route_table *table_use(struct routing *routing, const char *name)
{
    struct route_table *table = table_find(routing, name);
    if (table == NULL && name != NULL) {
        table = mem_new(sizeof(*table));
        table->name = mem_strdup(name);
        /* Nodes send the id to each other, so this formula must not change. */
        table->id = hash_sip64(0, 0, name, strlen(name)) | UINT64_C(1) << 63;
        HASH_ADD_KEYPTR(hh, routing->tables.by_name, table->name, strlen(name), table);
    }
    return table;
}

/* ---- certificates ---- */

static void release_certs(struct routing *routing, struct route_table *table)
{
    for (size_t i = 0; i < table->cert_count; i++) {
        table->certs[i]->listener_count--;
        certs_release(routing, table->certs[i]);
    }
    MEM_FREE(table->certs);
    table->cert_count = 0;
}

static void use_certs(struct routing *routing, struct route_table *table)
{
    const Skein__ListenerSpec *spec = table_spec(table);
    if (spec == NULL) {
        return;
    }
    table->cert_count = spec->n_certificates + (spec->default_certificate != NULL);
    table->certs = mem_array(table->cert_count, sizeof(struct cert *));
    for (size_t i = 0; i < table->cert_count; i++) {
        table->certs[i] = certs_use(routing, i < spec->n_certificates ? spec->certificates[i]
                                                                      : spec->default_certificate);
        table->certs[i]->listener_count++;
    }
}

static void publish_certs(struct routing *routing, struct route_table *table)
{
    if (!table_is_https(table)) {
        return; /* tables_retire_ports ends its hop port, which serves until the commit */
    }
    struct tls_cert *usable[LISTENER_CERTIFICATES_MAX] = {0};
    struct tls_cert *fallback = NULL;
    size_t count = 0;
    for (size_t i = 0; i < table->cert_count; i++) {
        if (i == table_spec(table)->n_certificates) {
            fallback = table->certs[i]->tls;
        } else if (table->certs[i]->tls != NULL) {
            usable[count++] = table->certs[i]->tls;
        }
    }
    if (table->hop == NULL) {
        table->hop = proxy_listener_open_hop(routing->proxy, table->id);
    }
    const Skein__ListenerSpec *spec = table_spec(table);
    enum proxy_strict_sni strict_sni =
        spec->strict_sni ? PROXY_STRICT_SNI_ON : PROXY_STRICT_SNI_OFF;
    proxy_listener_set_certs(table->hop, usable, count, fallback,
                             spec->has_strict_sni ? strict_sni : PROXY_STRICT_SNI_DEFAULT);
}

void tables_cert_changed(struct routing *routing, const struct cert *cert)
{
    struct route_table *table = cert->listener_count != 0 ? routing->tables.by_name : NULL;
    for (; table != NULL; table = table->hh.next) {
        for (size_t i = 0; i < table->cert_count; i++) {
            if (table->certs[i] == cert) {
                table->certs_changed = routing->tables.marked = true;
            }
        }
    }
}

bool table_covers(const struct route_table *table, const char *host)
{
    const Skein__ListenerSpec *spec = table_spec(table);
    for (size_t i = 0; spec != NULL && i < spec->n_certificates; i++) {
        if (table->certs[i]->tls != NULL && table->certs[i]->was_valid &&
            tls_cert_covers(table->certs[i]->tls, host)) {
            return true;
        }
    }
    return false;
}

bool table_supplies_certificate(const struct route_table *table, const char *host)
{
    for (size_t i = 0; table != NULL && i < table->cert_count; i++) {
        const struct tls_cert *cert = table->certs[i]->tls;
        if (cert != NULL && (host[0] == '*' || tls_cert_covers(cert, host))) {
            return true;
        }
    }
    return false;
}

/* ---- objects ---- */

static bool lists_cert(const Skein__ListenerSpec *spec, const char *id)
{
    for (size_t i = 0; i < spec->n_certificates; i++) {
        if (strcmp(spec->certificates[i], id) == 0) {
            return true;
        }
    }
    return false;
}

bool listener_only_gains_certs(const Skein__ListenerSpec *before, const Skein__ListenerSpec *now)
{
    if (before == NULL || now == NULL) {
        return false;
    }
    for (size_t i = 0; i < before->n_certificates; i++) {
        if (!lists_cert(now, before->certificates[i])) {
            return false;
        }
    }
    Skein__ListenerSpec rest = *now;
    rest.certificates = before->certificates;
    rest.n_certificates = before->n_certificates;
    if (now->default_certificate != NULL && before->default_certificate != NULL &&
        lists_cert(now, before->default_certificate)) {
        rest.default_certificate = before->default_certificate;
    }
    return !messages_differ(before, &rest);
}

void tables_change(struct routing *routing, const struct object *now, const struct object *before)
{
    struct route_table *table = table_use(routing, now != NULL ? now->id : before->id);
    bool was_usable = before != NULL && table->object != NULL && table->refusal == NULL;
    release_certs(routing, table);
    mem_free(table->refusal);
    table->object = now;
    table->refusal = now != NULL ? unsupported_port_refusal(now) : NULL;
    use_certs(routing, table);
    routing->tls_marked |= non_tls_pool(routing, table) != NULL ||
                           (table_is_https(table) && table_spec(table)->non_tls != NULL);
    if (was_usable &&
        listener_only_gains_certs((const void *)before->message->spec, table_spec(table))) {
        table->certs_changed = true;
    } else {
        table->changed = true;
    }
    routing->tables.marked = true;
}

/* A route with aliases uses its own certificate only for the hosts that it covers. */
static bool may_use_listener_certs(const struct route *route)
{
    const struct route_extra *extra = route_extra(route);
    return route->terminates_tls &&
           (extra->cert == NULL || extra->is_repeat || extra->sibling != NULL);
}

/* The route's other listeners may redirect to the one that has changed. */
static void mark_in_all_tables(struct routing *routing, const struct route *route)
{
    const struct route *entry = NULL;
    if (route_extra(route)->is_repeat) {
        HASH_FIND_STR(routing->routes, route->id, entry);
    }
    for (entry = entry != NULL ? entry : route; entry != NULL;
         entry = route_extra(entry)->sibling) {
        mark_host(routing, entry->host);
    }
}

void tables_flush(struct routing *routing)
{
    struct route_table *table = routing->tables.marked ? routing->tables.by_name : NULL;
    for (; table != NULL; table = table->hh.next) {
        bool concerns_all = table->changed;
        if (!concerns_all && !table->certs_changed) {
            continue;
        }
        table->changed = table->certs_changed = false;
        for (struct route *route = table->routes; route != NULL; route = route->extra->table_next) {
            if (!concerns_all && !may_use_listener_certs(route)) {
                continue;
            }
            const struct route *next = route->extra->table_next;
            if (next == NULL || strcmp(next->id, route->id) != 0) { /* once for all its aliases */
                mark_in_all_tables(routing, route);
            }
        }
        if (routing->proxy != NULL) {
            publish_certs(routing, table);
        }
    }
}

void tables_sweep(struct routing *routing, bool all)
{
    struct route_table *table = routing->tables.by_name;
    HASH_CLEAR(hh, routing->tables.by_name);
    if (all) {
        non_tls_free(&routing->tables.non_tls);
    }
    while (table != NULL) {
        struct route_table *next = table->hh.next;
        if (!all && (table->object != NULL || table->host_count != 0)) {
            HASH_ADD_KEYPTR(hh, routing->tables.by_name, table->name, strlen(table->name), table);
        } else {
            release_certs(routing, table);
            mem_free(table->addresses);
            mem_free(table->claimed_by);
            mem_free(table->error);
            mem_free(table->refusal);
            mem_free(table->name);
            mem_free(table);
        }
        table = next;
    }
}

bool routing_has_https_listener(const struct routing *routing)
{
    /* Tables with a Listener are sorted to the front. */
    const struct route_table *table = routing->tables.by_name;
    while (table != NULL && table->object != NULL && !table_is_https(table)) {
        table = table->hh.next;
    }
    return table_is_https(table);
}

/* ---- routes ---- */

unsigned route_builtins(const Skein__RouteSpec *spec)
{
    unsigned builtins = spec->n_listeners == 0 ? BUILTIN_BOTH : 0;
    for (size_t i = 0; i < spec->n_listeners; i++) {
        builtins |= listener_builtin(spec->listeners[i]);
    }
    return builtins;
}

size_t route_table_names(const Skein__RouteSpec *spec, const char *ret_names[ROUTE_LISTENERS_MAX])
{
    size_t count = 0;
    if (route_builtins(spec) != 0) {
        ret_names[count++] = NULL;
    }
    for (size_t i = 0; i < spec->n_listeners && count < ROUTE_LISTENERS_MAX; i++) {
        if (listener_builtin(spec->listeners[i]) == 0) {
            ret_names[count++] = spec->listeners[i];
        }
    }
    return count;
}

static bool allows_namespace(const Skein__ListenerSpec *spec, const char *name)
{
    for (size_t i = 0; i < spec->n_namespaces; i++) {
        if (strcmp(spec->namespaces[i], "*") == 0 || strcmp(spec->namespaces[i], name) == 0) {
            return true;
        }
    }
    return spec->n_namespaces == 0;
}

unsigned route_protocols(const struct route *route)
{
    const struct route_table *table = route->host->table;
    if (table == NULL) {
        return route_builtins(route_spec(route_object(route)));
    }
    const Skein__ListenerSpec *spec = table_spec(table);
    if (spec == NULL || listener_extends_builtin(spec) ||
        !allows_namespace(spec, route_object(route)->message->metadata->namespace_)) {
        return 0;
    }
    return table_is_https(table) ? BUILTIN_HTTPS : BUILTIN_HTTP;
}

uint16_t route_https_port(const struct routing *routing, const struct route *route)
{
    const Skein__RouteSpec *spec = route_spec(route_object(route));
    if (spec->tls != NULL && spec->tls->has_redirect_port) {
        return (uint16_t)spec->tls->redirect_port;
    }
    if (route->host->table == NULL && (route_builtins(spec) & BUILTIN_HTTPS) != 0) {
        return 0;
    }
    for (size_t i = 0; i < spec->n_listeners; i++) {
        const struct route_table *table = table_find(routing, spec->listeners[i]);
        if (table_is_https(table) &&
            allows_namespace(table_spec(table),
                             route_object(route)->message->metadata->namespace_)) {
            const Skein__ListenerSpec *listener = table_spec(table);
            return (uint16_t)(listener->has_public_port ? listener->public_port : listener->port);
        }
    }
    return 0;
}

/* ---- hosts ---- */

/* The key is the name. For a Listener, a NUL and the table's address follow. Returns the length. */
static size_t make_key(const struct route_table *table, const char *name, char key[HOST_KEY_MAX])
{
    uint64_t identity = (uintptr_t)table;
    size_t len = strnlen(name, HOST_KEY_MAX - 1 - sizeof(identity));
    memcpy(key, name, len);
    key[len] = '\0';
    memcpy(key + len + 1, &identity, sizeof(identity));
    return table != NULL ? len + 1 + sizeof(identity) : len;
}

struct host *host_find(const struct routing *routing, const struct route_table *table,
                       const char *name)
{
    char key[HOST_KEY_MAX] = "";
    size_t len = make_key(table, name, key);
    struct host *host = NULL;
    HASH_FIND(hh, routing->hosts, key, len, host);
    return host;
}

struct host *host_use(struct routing *routing, struct route_table *table, const char *name)
{
    struct host *host = host_find(routing, table, name);
    if (host != NULL) {
        return host;
    }
    char key[HOST_KEY_MAX];
    size_t len = make_key(table, name, key);
    host = mem_new(sizeof(*host) + len + 1);
    memcpy(host->name, key, len);
    host->table = table;
    if (table != NULL) {
        table->host_count++;
    }
    HASH_ADD_KEYPTR(hh, routing->hosts, host->name, len, host);
    return host;
}

static bool needs_split(const struct host *host)
{
    const struct route *route = host->routes;
    while (route != NULL && !(route_takes_requests(route, BUILTIN_BOTH) && route->excluded != 0)) {
        route = route->next;
    }
    return route != NULL;
}

int host_publish(struct routing *routing, struct host *host, host_setter set, void *arg,
                 struct err_info *err)
{
    struct proxy *proxy = routing->proxy;
    if (set != NULL && host->table == NULL && needs_split(host)) {
        host->is_split = true;
        int rc = set(arg, PROXY_TABLE_HTTP, BUILTIN_HTTP, err);
        rc = rc != RC_OK ? rc : set(arg, PROXY_TABLE_HTTPS, BUILTIN_HTTPS, err);
        return rc != RC_OK
                   ? rc
                   : proxy_host_set(proxy, PROXY_TABLE_DEFAULT, host->name, NULL, 0, NULL, err);
    }
    uint64_t id = host->table != NULL ? host->table->id : PROXY_TABLE_DEFAULT;
    int rc = set != NULL ? set(arg, id, BUILTIN_BOTH, err)
                         : proxy_host_set(proxy, id, host->name, NULL, 0, NULL, err);
    if (rc != RC_OK || !host->is_split) {
        return rc;
    }
    host->is_split = false;
    rc = proxy_host_set(proxy, PROXY_TABLE_HTTP, host->name, NULL, 0, NULL, err);
    return rc != RC_OK ? rc
                       : proxy_host_set(proxy, PROXY_TABLE_HTTPS, host->name, NULL, 0, NULL, err);
}
