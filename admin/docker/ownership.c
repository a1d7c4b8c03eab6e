/*
 * The newest container wins. Each shared object has the rank of the container that it came from,
 * and each Endpoint has its container's rank and the ids of its definitions. The Endpoints
 * therefore tell every agent which containers still exist.
 *
 * Between applications, a clash of router names must not remove an access rule. A stored router
 * therefore keeps its name against one that would drop a rule, and a loser's rules are closed.
 */
#include "admin/docker/ownership.h"

#include "admin/reconcile/http.h"
#include "admin/reconcile/ledger.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "proto/managed.h"

#include <inttypes.h>
#include <strings.h>

/* The objects of one write arrive as separate events, so a vacancy must last before it counts. */
enum { VACANCY_MS = 2000 };

struct evidence {
    struct translation *translation;
    json_t *objects; /* by id: all stored objects */
    json_t *stored;  /* by id: the object with the highest rank */
    json_t *running; /* by id: the set of ranks of other agents' containers that define it */
    json_t *newest;  /* by id: the index of the local definition with the highest rank */
    json_t *served;  /* the request keys of the local definitions' Routes */
};

const char *docker_annotation(const json_t *object, const char *key)
{
    return text_of(json_object_get(value_at(object, "metadata.annotations"), key));
}

static const char *rank_of(const json_t *object)
{
    return docker_annotation(object, RANK_ANNOTATION);
}

/* Identifies the host and path of a Route, or the port of a TcpRoute (mem_free). */
static char *request_key(const json_t *object)
{
    const json_t *spec = value_at(object, "spec");
    return mem_printf("%s %s %lld", text_at(spec, "host"), text_at_or(spec, "path", "/"),
                      integer_at(spec, "port"));
}

/* ---- clashes of names ---- */

static bool is_placeholder(const json_t *route)
{
    const char *suffix = strstr(text_at(route, "spec.host"), UNSERVED_DOMAIN);
    return suffix != NULL && strcmp(suffix, UNSERVED_DOMAIN) == 0;
}

/* Identifies the requests of a Route, whether a node or the translation has spelled it (mem_free).
 */
static char *selection_key(const struct translation *translation, const json_t *route)
{
    json_t *closed = json_array();
    closed_routes_add(translation, closed, "key", value_at(route, "spec"));
    uint64_t sum = 0;
    for (size_t i = 0; i < json_array_size(closed); i++) {
        json_t *shown = ledger_as_shown(kind_by_name("Route"), json_array_get(closed, i));
        sum += ledger_digest(value_at(shown, "spec"));
        json_decref(shown);
    }
    json_decref(closed);
    return mem_printf("%" PRIx64, sum);
}

/* Returns a new array of the Routes whose requests `successors` do not take, or take without
 * protection although they had some. */
static json_t *displaced_routes(const struct translation *translation, const json_t *routes,
                                const json_t *successors, bool only_protected)
{
    json_t *taken = json_object(), *displaced = json_array();
    for (size_t i = 0; i < json_array_size(successors); i++) {
        const json_t *route = json_array_get(successors, i);
        char *key = selection_key(translation, route);
        json_object_set_new(taken, key, json_boolean(route_restricts_access(route)));
        mem_free(key);
    }
    for (size_t i = 0; i < json_array_size(routes); i++) {
        json_t *route = json_array_get(routes, i);
        char *key = selection_key(translation, route);
        const json_t *successor = json_object_get(taken, key);
        bool is_displaced = route_restricts_access(route) ? !json_is_true(successor)
                                                          : successor == NULL && !only_protected;
        if (is_displaced && !is_placeholder(route)) {
            json_array_append(displaced, route);
        }
        mem_free(key);
    }
    json_decref(taken);
    return displaced;
}

static bool displaces(const struct translation *translation, const json_t *routes,
                      const json_t *successors, bool only_protected)
{
    json_t *displaced = displaced_routes(translation, routes, successors, only_protected);
    bool has_any = json_array_size(displaced) > 0;
    json_decref(displaced);
    return has_any;
}

/* Whether the definition would remove an access rule of another application that still runs. */
static bool must_yield(const struct evidence *evidence, const struct definition *definition)
{
    const struct translation *translation = evidence->translation;
    const json_t *stored = json_object_get(evidence->stored, definition->id);
    const char *application = docker_annotation(stored, APPLICATION_ANNOTATION);
    if (!definition->is_router || stored == NULL ||
        strcmp(application, definition->application) == 0) {
        return false;
    }
    bool runs = json_object_get(json_object_get(evidence->running, definition->id),
                                rank_of(stored)) != NULL;
    for (size_t i = 0; i < translation->count; i++) {
        runs |= strcmp(translation->definitions[i].id, definition->id) == 0 &&
                strcmp(translation->definitions[i].application, application) == 0;
    }
    return runs && displaces(translation, json_object_get(evidence->objects, definition->id),
                             definition->documents, true);
}

/* The closed Routes have an id of their own, and win over the winner's for the same requests. */
static void close_displaced(struct translation *translation, size_t index, const json_t *successors)
{
    const struct definition loser = translation->definitions[index];
    json_t *routes = displaced_routes(translation, loser.documents, successors, true);
    if (json_array_size(routes) > 0) {
        char *name =
            mem_printf("%s.lost-%08x", strchr(loser.id, '/') + 1,
                       (uint32_t)hash_sip64(0, 0, loser.application, strlen(loser.application)));
        struct definition *lost =
            definition_add(translation, loser.container, "router", name, loser.label);
        lost->is_router = true;
        lost->rank = mem_strdup(loser.rank);
        lost->application = mem_strdup(loser.application);
        for (size_t i = 0; i < json_array_size(routes); i++) {
            json_t *spec = json_copy(value_at(json_array_get(routes, i), "spec"));
            json_object_set_new(spec, "priority", json_integer(integer_at(spec, "priority") + 1));
            char *own = mem_printf("%s.%zu", name, i + 1);
            json_array_append_new(lost->documents,
                                  docker_document(translation, "Route", own, spec));
            mem_free(own);
        }
        definition_close(translation, lost);
        definition_announce(translation, lost);
        mem_free(name);
    }
    json_decref(routes);
}

/* ---- evidence ---- */

static void see_definition(struct evidence *evidence, size_t index)
{
    const struct definition *all = evidence->translation->definitions;
    const json_t *best = json_object_get(evidence->newest, all[index].id);
    if ((best == NULL || strcmp(all[index].rank, all[json_integer_value(best)].rank) > 0) &&
        !must_yield(evidence, &all[index])) {
        json_object_set_new(evidence->newest, all[index].id, json_integer((json_int_t)index));
    }
    for (size_t i = 0; i < json_array_size(all[index].documents); i++) {
        const json_t *document = json_array_get(all[index].documents, i);
        if (!text_at_is(document, "kind", "Backend")) {
            char *key = request_key(document);
            json_object_set_new(evidence->served, key, json_true());
            mem_free(key);
        }
    }
}

static void see_endpoint(struct evidence *evidence, const json_t *endpoint)
{
    if (text_at_is(endpoint, "spec.agent", evidence->translation->options->agent)) {
        return;
    }
    for (const char *at = docker_annotation(endpoint, DEFINES_ANNOTATION);
         *(at += strspn(at, " ")) != '\0'; at += strcspn(at, " ")) {
        char *id = mem_strndup(at, strcspn(at, " "));
        json_object_set_new(value_child(evidence->running, id), rank_of(endpoint), json_true());
        mem_free(id);
    }
}

static void see_object(struct evidence *evidence, json_t *object)
{
    const char *id = docker_annotation(object, SOURCE_ANNOTATION);
    if (strcmp(label_of(object, OWNER_LABEL), DOCKER_OWNER) != 0 || rank_of(object)[0] == '\0') {
        return;
    }
    if (text_at_is(object, "kind", "Endpoint")) {
        see_endpoint(evidence, object);
        return;
    }
    if (strcmp(rank_of(object), rank_of(json_object_get(evidence->stored, id))) > 0) {
        json_object_set(evidence->stored, id, object);
    }
    if (json_object_get(evidence->objects, id) == NULL) {
        json_object_set_new(evidence->objects, id, json_array());
    }
    json_array_append(json_object_get(evidence->objects, id), object);
}

static bool is_own(const struct evidence *evidence, const char *rank)
{
    const char *agent = evidence->translation->options->agent, *space = strrchr(rank, ' ');
    return space != NULL && strncmp(space + 1, agent, strlen(agent)) == 0 &&
           space[1 + strlen(agent)] == '/';
}

/* Whether a condition that holds now has held for `delay`. `earlier` has the previous timers. */
static bool has_lasted(struct shared_claims *claims, json_t *timers, const json_t *earlier,
                       const char *id, uint64_t delay, uint64_t now)
{
    const json_t *start = json_object_get(earlier, id);
    uint64_t since = start != NULL ? (uint64_t)json_integer_value(start) : now;
    json_object_set_new(timers, id, json_integer((json_int_t)since));
    if (now < since + delay) {
        claims->due_ms = MIN(claims->due_ms, since + delay);
    }
    return now >= since + delay;
}

static bool may_write(struct shared_claims *claims, const struct shared_claims *earlier,
                      const struct evidence *evidence, const struct definition *definition,
                      uint64_t now)
{
    const char *rank = rank_of(json_object_get(evidence->stored, definition->id));
    if (strcmp(definition->rank, rank) >= 0 || is_own(evidence, rank)) {
        return true;
    }
    /* Others could not see that a container without Endpoints exists, and would write again. */
    if (rank_lacks_endpoints(definition->rank) ||
        json_object_get(json_object_get(evidence->running, definition->id), rank) != NULL) {
        return false;
    }
    return has_lasted(claims, claims->vacant, earlier->vacant, definition->id, VACANCY_MS, now);
}

/* Whether a local container has taken the place of the one that the object came from. */
static bool is_replaced(const struct evidence *evidence, const char *id, const json_t *object)
{
    const struct translation *translation = evidence->translation;
    const char *application = docker_annotation(object, APPLICATION_ANNOTATION);
    for (size_t i = 0; i < translation->count; i++) {
        if (strcmp(translation->definitions[i].application, application) == 0) {
            return true;
        }
    }
    const json_t *objects = json_object_get(evidence->objects, id);
    bool has_rival = false;
    for (size_t i = 0; i < json_array_size(objects); i++) {
        char *key = request_key(json_array_get(objects, i));
        has_rival |= json_object_get(evidence->served, key) != NULL;
        mem_free(key);
    }
    return has_rival;
}

static bool may_delete(struct shared_claims *claims, const struct shared_claims *earlier,
                       const struct evidence *evidence, const char *id, uint64_t now)
{
    const json_t *object = json_object_get(evidence->stored, id);
    bool is_mine = is_own(evidence, rank_of(object));
    if (json_object_get(evidence->newest, id) != NULL ||
        json_object_get(evidence->running, id) != NULL ||
        (rank_lacks_endpoints(rank_of(object)) && !is_mine)) {
        return false;
    }
    uint64_t delay = evidence->translation->options->linger_ms;
    if (is_replaced(evidence, id, object)) {
        delay = is_mine ? 0 : MIN(delay, VACANCY_MS);
    }
    return has_lasted(claims, claims->unused, earlier->unused, id, delay, now);
}

/* In a rollout, containers of one service differ. Between services, that is a mistake. */
static void check_clash(const struct evidence *evidence, size_t index)
{
    struct translation *translation = evidence->translation;
    const struct definition *loser = &translation->definitions[index];
    const json_t *stored = json_object_get(evidence->stored, loser->id);
    const json_t *newest = json_object_get(evidence->newest, loser->id);
    const struct definition *local = &translation->definitions[json_integer_value(newest)];
    const char *application = local->application, *rank = local->rank;
    const json_t *successors = local->documents;
    bool is_remote =
        newest == NULL || (strcmp(rank_of(stored), rank) > 0 && !is_own(evidence, rank_of(stored)));
    if (is_remote) {
        application = docker_annotation(stored, APPLICATION_ANNOTATION);
        rank = rank_of(stored);
        successors = json_object_get(evidence->objects, loser->id);
    }
    if (strcmp(loser->application, application) == 0) {
        return;
    }
    bool differs = !json_equal(loser->documents, successors);
    if (is_remote && newest != NULL) { /* stored objects are normalized, and have no secrets */
        differs = loser->is_router && displaces(translation, loser->documents, successors, false);
    }
    if (differs) {
        const char *space = strrchr(rank, ' ');
        container_report(loser->container, CONTAINER_CLOSED, loser->label,
                         "the container %.128s defines this name differently; rename one of them",
                         space != NULL ? space + 1 : rank);
        close_displaced(translation, index, successors);
    }
}

void claims_decide(struct shared_claims *claims, struct translation *translation, uint64_t now)
{
    struct shared_claims earlier = *claims;
    *claims = (struct shared_claims){json_object(), json_object(), json_object(), json_object(),
                                     UINT64_MAX};
    struct evidence evidence = {translation,   json_object(), json_object(),
                                json_object(), json_object(), json_object()};
    const char *id;
    json_t *value;
    json_object_foreach(translation->stored, id, value)
    {
        see_object(&evidence, value);
    }
    size_t translated = translation->count;
    for (size_t i = 0; i < translated; i++) {
        see_definition(&evidence, i);
    }
    for (size_t i = 0; i < translated; i++) {
        check_clash(&evidence, i);
    }
    for (size_t i = translated; i < translation->count; i++) {
        see_definition(&evidence, i);
    }
    json_object_foreach(evidence.newest, id, value)
    {
        const struct definition *definition = &translation->definitions[json_integer_value(value)];
        if (may_write(claims, &earlier, &evidence, definition, now)) {
            json_object_set(claims->written, id, value);
        }
    }
    json_object_foreach(evidence.stored, id, value)
    {
        if (may_delete(claims, &earlier, &evidence, id, now)) {
            json_object_set_new(claims->deleted, id, json_true());
        }
    }
    json_t *all[] = {evidence.stored, evidence.running, evidence.newest, evidence.served,
                     evidence.objects};
    for (size_t i = 0; i < ARRAY_LEN(all); i++) {
        json_decref(all[i]);
    }
    claims_deinit(&earlier);
}

void claims_deinit(struct shared_claims *claims)
{
    json_decref(claims->written);
    json_decref(claims->deleted);
    json_decref(claims->vacant);
    json_decref(claims->unused);
}
