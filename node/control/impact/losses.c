/*
 * Decides which specs protection.c compares, and groups its findings by cause.
 */
#include "node/control/impact/losses.h"

#include "admin/server/problem.h"
#include "node/base/mem.h"
#include "node/control/compile/admission.h"
#include "node/control/compile/compile_match.h"
#include "node/control/impact/protection_rules.h"

#include <string.h>

enum { CAUSES_MAX = 20, EXAMPLES_MAX = 3, TEXT_SIZE = 2048 };

struct finding {
    struct loss_list *list;
    const struct kind *kind;
    const char *id;
    const struct object *successor; /* the route that takes its requests, or NULL */
    const char *host;               /* where the successor serves them, if that is a further host */
};

bool losses_can_show(const struct loss_list *list, const struct object *route)
{
    return list->namespace_ == NULL || admission_same_namespace(route->id, list->namespace_);
}

/* `cause` starts with what is lost, as in "protection: spec.auth would be removed". */
static void add(const struct finding *finding, const char *cause)
{
    json_t *causes = finding->list->causes;
    if (json_object_get(causes, cause) == NULL && json_object_size(causes) >= CAUSES_MAX) {
        cause = "protection or traffic for other causes";
    }
    if (json_object_get(causes, cause) == NULL) {
        (void)json_object_set_new_nocheck(causes, cause, json_object());
    }
    char *name = mem_printf("%s %s", finding->kind->name, finding->id);
    (void)json_object_set_new_nocheck(json_object_get(causes, cause), name, json_true());
    mem_free(name);
}

static void on_loss(void *context, enum loss_class loss, const char *text)
{
    const struct finding *finding = context;
    const struct object *successor = finding->successor;
    char *cause =
        finding->host != NULL
            ? mem_printf("protection: Route %s would serve its paths on %s without the same %.*s",
                         successor->id, finding->host, (int)strcspn(text, " "), text)
        : successor != NULL
            ? mem_printf("protection: %s %s would take %s without the same %.*s",
                         successor->kind->name, successor->id,
                         successor->kind->descriptor == &skein__route__descriptor ? "requests"
                                                                                  : "the port",
                         (int)strcspn(text, " "), text)
            : mem_printf("%s: %s", loss == LOSS_TRAFFIC ? "traffic" : "protection", text);
    add(finding, cause);
    mem_free(cause);
}

static const ProtobufCMessage *spec_of(const void *message)
{
    return message != NULL ? ((const struct object_message *)message)->spec : NULL;
}

static const void *spec_after(const struct preview *after, const char *kind_name, const char *id)
{
    const struct kind *kind = kind_by_name(kind_name);
    const struct admin_change *change = change_set_find(&after->changes, kind, id);
    const struct object *stored = objects_find(after->objects, kind, id);
    return spec_of(change != NULL   ? (const void *)change->message
                   : stored != NULL ? stored->message
                                    : NULL);
}

/* A Backend of another namespace does not count, so that the result reveals nothing about it. */
static bool backends_use_tls(const struct preview *after, const Skein__Route *route)
{
    bool use_tls = true;
    for (size_t i = 0; use_tls && i < route->spec->n_to; i++) {
        const Skein__Target *target = route->spec->to[i];
        if (target->backend == NULL) {
            continue;
        }
        char *id = mem_printf("%s/%s", route->metadata->namespace_, target->backend);
        const Skein__BackendSpec *spec =
            target->namespace_ == NULL ? spec_after(after, "Backend", id) : NULL;
        use_tls =
            spec != NULL && spec->tls != NULL && (!spec->tls->has_enabled || spec->tls->enabled);
        mem_free(id);
    }
    return use_tls;
}

/* Whether the second route takes an address that the first one had on the same port. */
static bool takes_address(const Skein__TcpRouteSpec *from, const Skein__TcpRouteSpec *to)
{
    bool takes = false;
    for (size_t i = 0; from != NULL && to != NULL && from->port == to->port && i < to->n_addresses;
         i++) {
        takes |=
            text_list_has((struct text_list){from->addresses, from->n_addresses}, to->addresses[i]);
    }
    return takes;
}

/* Compares a route with those that get its addresses. Returns whether it gives or gets any. */
static bool trade_addresses(const struct preview *after, const struct admin_change *change,
                            const struct object *old, struct protection_query query)
{
    const Skein__TcpRouteSpec *before = tcp_spec(old);
    const Skein__TcpRouteSpec *next = PORT_SPEC(spec_of(change->message));
    struct finding finding = *(const struct finding *)query.context;
    bool trades = false;
    if (text_list_is_within((struct text_list){before->addresses, before->n_addresses},
                            (struct text_list){next->addresses, next->n_addresses}) &&
        before->n_addresses == next->n_addresses) {
        return false;
    }
    query.access_only = query.trades_addresses = true;
    query.context = &finding;
    for (size_t i = 0; i < after->changes.count; i++) {
        const struct admin_change *other = &after->changes.items[i];
        const Skein__TcpRouteSpec *spec = PORT_SPEC(spec_of(other->message));
        if (other->kind != change->kind || other == change ||
            (spec != NULL && spec->port != next->port)) {
            continue;
        }
        const struct object *stored = objects_find(after->objects, other->kind, other->id);
        trades |= stored != NULL && takes_address(tcp_spec(stored), next);
        if (takes_address(before, spec)) {
            const struct object successor = {.kind = other->kind, .id = other->id};
            finding.successor = &successor;
            protection_compare(&query, old->message->spec, spec_of(other->message));
            trades = true;
        }
    }
    return trades;
}

void losses_from_edits(struct loss_list *list, const struct preview *after)
{
    struct finding finding = {.list = list};
    struct protection_query query = {.settings = spec_after(after, "Settings", "default"),
                                     .report = on_loss,
                                     .context = &finding};
    bool has_routes = after->live->routes != NULL || after->live->tcp.routes != NULL;
    for (size_t i = 0; i < after->changes.count; i++) {
        const struct admin_change *change = &after->changes.items[i];
        const ProtobufCMessageDescriptor *type = change->kind->descriptor;
        const struct object *old = objects_find(after->objects, change->kind, change->id);
        /* Without these two objects their defaults apply. Other objects take their traffic along.
         */
        bool has_defaults =
            type == &skein__settings__descriptor || type == &skein__namespace__descriptor;
        if ((old == NULL && !(has_defaults && has_routes)) ||
            (change->message == NULL && !has_defaults)) {
            continue;
        }
        const Skein__Route *route = (const void *)change->message;
        finding.kind = change->kind;
        finding.id = change->id;
        query.backends_use_tls = type == &skein__route__descriptor && route != NULL &&
                                 route->spec->tls != NULL && backends_use_tls(after, route);
        query.trades_addresses = kind_is_port_route(change->kind) && old != NULL &&
                                 change->message != NULL &&
                                 trade_addresses(after, change, old, query);
        protection_compare(&query, old != NULL ? old->message->spec : NULL,
                           spec_of(change->message));
    }
}

static void compare_routes(struct loss_list *list, const struct preview *after,
                           const struct object *from, const struct object *to, const char *host)
{
    struct finding finding = {list, from->kind, from->id, to, host};
    const struct protection_query query = {.settings = settings_spec_of(after->routing),
                                           .access_only = true,
                                           .report = on_loss,
                                           .context = &finding};
    if (losses_can_show(list, from) && losses_can_show(list, to)) {
        protection_compare(&query, from->message->spec, to->message->spec);
    }
}

/* A route that refuses a whole host is there for the requests that no other route takes. */
static bool is_default_denial(const Skein__RouteSpec *spec)
{
    return route_denies_all(spec) && !route_needs_matcher(spec) &&
           (spec->path == NULL || strcmp(spec->path, "/") == 0);
}

void losses_from_takeover(struct loss_list *list, const struct preview *after,
                          const struct takeover *takeover)
{
    if (takeover->to == NULL) {
        return;
    }
    const struct object *to = route_object(takeover->to);
    const struct object *from = takeover->from != NULL ? route_object(takeover->from) : NULL;
    if (from != NULL && takeover->is_exposure) {
        if (route_denies_all(route_spec(from)) ||
            routes_share_backend(takeover->from, takeover->to)) {
            compare_routes(list, after, from, to, takeover->to->host->name);
        }
    } else if (from != NULL && !(takeover->from_stays && is_default_denial(route_spec(from)))) {
        compare_routes(list, after, from, to, NULL);
    } else if (takeover->is_new_client && losses_can_show(list, to) &&
               route_serves_content(route_spec(to)) && route_spec(to)->n_allow_from == 0) {
        add(&(struct finding){.list = list, .kind = to->kind, .id = to->id},
            "protection: spec.match.clients would allow more addresses");
    }
}

static bool holds_port(const struct routing *routing, const struct tcp_route *route)
{
    const struct tcp_route *own = tcp_route_find(routing, route->object->kind, route->object->id);
    return own != NULL && own->admitted && own->claims->port == route->claims->port;
}

void losses_from_ports(struct loss_list *list, const struct preview *before,
                       const struct preview *after)
{
    for (const struct tcp_route *old = before->routing->tcp.routes; old != NULL;
         old = old->hh.next) {
        const struct tcp_claims *claims = NULL;
        if (old->admitted && !holds_port(after->routing, old)) {
            claims = tcp_claims_find(after->routing, old->claims->key);
        }
        for (const struct tcp_route *at = claims != NULL ? claims->routes : NULL; at != NULL;
             at = at->next) {
            if (at->admitted && !holds_port(before->routing, at)) {
                compare_routes(list, after, old->object, at->object, NULL);
            }
        }
    }
}

void losses_describe(const struct loss_list *list, json_t *warnings)
{
    for (void *at = json_object_iter(list->causes); at != NULL;
         at = json_object_iter_next(list->causes, at)) {
        json_t *objects = json_object_iter_value(at);
        size_t count = json_object_size(objects);
        void *name = json_object_iter(objects);
        struct buf text;
        buf_init(&text, TEXT_SIZE);
        if (count == 1) {
            (void)buf_printf(&text, "%s loses %s", json_object_iter_key(name),
                             json_object_iter_key(at));
        } else {
            (void)buf_printf(&text, "%zu objects lose %s", count, json_object_iter_key(at));
            for (size_t i = 0; i < MIN(count, (size_t)EXAMPLES_MAX); i++) {
                (void)buf_printf(&text, "%s%s", i == 0 ? " (" : ", ", json_object_iter_key(name));
                name = json_object_iter_next(objects, name);
            }
            (void)buf_puts(&text, count > EXAMPLES_MAX ? ", ...)" : ")");
        }
        (void)json_array_append_new(warnings, problem_string(text.data));
        buf_deinit(&text);
    }
}
