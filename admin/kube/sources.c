/*
 * One list-and-watch state machine for each kind; see the header.
 */
#include "admin/kube/sources.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/rng.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    PAGE_TIMEOUT_MS = 30000,
    RETRY_MIN_MS = 100,
    RETRY_MAX_MS = 3000,
    WATCH_GRACE_MS = 2000,
    WATCH_MIN_MS = 500,     /* between two watch requests */
    UNAVAILABLE_MS = 30000, /* after this, the controller starts without a failing optional kind */
    ATTEMPTS_MAX = 3,       /* at a page or a watch that fails, before the list starts again */
    BLIND_POLL_MS = 10000,  /* for an absent kind while discovery fails */
    GATHER_MS = 500,        /* Helm and kubectl change several Shards one after the other */
    DISCOVERY_WAIT_MS = 10000, /* at startup */
};

enum role { REQUIRED, OPTIONAL, POLICY };

#define GATEWAY "/apis/gateway.networking.k8s.io"

/* Managed objects store sets of positions in this table, so new kinds go at the end. */
static const struct resource {
    const char *kind, *group, *plural;
    enum role role;
    int page_size;
    const char *versions[4]; /* by preference */
} RESOURCES[] = {
    {"Namespace", "/api", "namespaces", REQUIRED, 500, {"v1"}},
    {"Service", "/api", "services", REQUIRED, 500, {"v1"}},
    {"EndpointSlice", "/apis/discovery.k8s.io", "endpointslices", REQUIRED, 500, {"v1"}},
    {"Secret", "/api", "secrets", REQUIRED, 100, {"v1"}},
    {"ConfigMap", "/api", "configmaps", POLICY, 100, {"v1"}},
    {"IngressClass", "/apis/networking.k8s.io", "ingressclasses", POLICY, 500, {"v1"}},
    {"Ingress", "/apis/networking.k8s.io", "ingresses", OPTIONAL, 500, {"v1"}},
    {"Route", "/apis/route.openshift.io", "routes", OPTIONAL, 500, {"v1"}},
    {"GatewayClass", GATEWAY, "gatewayclasses", OPTIONAL, 500, {"v1", "v1beta1"}},
    {"Gateway", GATEWAY, "gateways", OPTIONAL, 500, {"v1", "v1beta1"}},
    {"HTTPRoute", GATEWAY, "httproutes", OPTIONAL, 500, {"v1", "v1beta1"}},
    {"GRPCRoute", GATEWAY, "grpcroutes", OPTIONAL, 500, {"v1", "v1alpha2"}},
    {"TLSRoute", GATEWAY, "tlsroutes", OPTIONAL, 500, {"v1", "v1alpha3", "v1alpha2"}},
    {"TCPRoute", GATEWAY, "tcproutes", OPTIONAL, 500, {"v1", "v1alpha2"}},
    {"ReferenceGrant", GATEWAY, "referencegrants", POLICY, 500, {"v1", "v1beta1"}},
    {"BackendTLSPolicy", GATEWAY, "backendtlspolicies", POLICY, 500, {"v1", "v1alpha3"}},
    {"ListenerSet", GATEWAY, "listenersets", OPTIONAL, 500, {"v1"}},
    {"UDPRoute", GATEWAY, "udproutes", OPTIONAL, 500, {"v1", "v1alpha2"}},
    {"Policy", "/apis/skein.dev", "policies", POLICY, 500, {"v1alpha1"}},
    {"Settings", "/apis/skein.dev", "settings", OPTIONAL, 500, {"v1alpha1"}},
    {"Shard", "/apis/skein.dev", "shards", OPTIONAL, 500, {"v1alpha1"}},
    {"NamespaceLimits", "/apis/skein.dev", "namespacelimits", OPTIONAL, 500, {"v1alpha1"}},
    {"AddressList", "/apis/skein.dev", "addresslists", OPTIONAL, 20, {"v1alpha1"}},
    {"Middleware", "/apis/traefik.io", "middlewares", POLICY, 500, {"v1alpha1"}},
    {"VirtualAddress", "/apis/skein.dev", "virtualaddresses", OPTIONAL, 500, {"v1alpha1"}},
};

static const char CLUSTER_WIDE[] = " Namespace IngressClass GatewayClass Settings Shard "
                                   "NamespaceLimits AddressList VirtualAddress ";

static const char SECRET_FILTER[] = "&fieldSelector=type!%3Dhelm.sh/release.v1,"
                                    "type!%3Dkubernetes.io/service-account-token,"
                                    "type!%3Dkubernetes.io/dockercfg,"
                                    "type!%3Dkubernetes.io/dockerconfigjson";

enum knowledge { UNKNOWN, LISTED, ABSENT, UNREADABLE };
enum activity { LISTING, WATCHING, CHECKING_SERVER, AWAITING_CRD, IGNORED };

struct source {
    const struct resource *resource;
    const char *namespace_; /* NULL for all */
    bool is_guest;
    struct transfer transfer;
    enum knowledge knowledge;
    enum activity activity;
    size_t version, served_version; /* the one being tried, and that of the last list */
    char *next_page, *resource_version;
    bool server_is_ready; /* /readyz passed just before this list */
    bool is_withheld;     /* the kind may be installed, but its last list failed */
    long logged_status;   /* of the last logged failure; -1: none */
    unsigned attempts;    /* consecutive failures of the same request */
    uint64_t started_ms, due_ms, retry_ms, failing_since_ms;
    uint64_t lists, errors;
};

struct sources {
    const struct remote *api;
    struct kube *model;
    struct addresses *addresses;
    struct gateway_services *services;
    struct discovery discovery;
    uint64_t watch_s, started_ms, gathers_until_ms;
    json_t *held_namespaces;
    size_t count;
    struct source all[]; /* one for each resource, and then the guests */
};

/* The position of the kind that the id starts with, or the size of the table. */
static size_t find_kind(const char *id)
{
    size_t len = strcspn(id, "/"), i = 0;
    while (i < ARRAY_LEN(RESOURCES) &&
           (strlen(RESOURCES[i].kind) != len || strncmp(RESOURCES[i].kind, id, len) != 0)) {
        i++;
    }
    return i;
}

/* The name of the API group if a cluster may lack it, otherwise NULL. */
static const char *custom_group(const struct resource *resource)
{
    bool is_built_in = resource->role == REQUIRED || strcmp(resource->group, "/api") == 0 ||
                       strcmp(resource->group, "/apis/networking.k8s.io") == 0;
    return is_built_in ? NULL : resource->group + strlen("/apis/");
}

bool sources_is_optional(const char *kind)
{
    size_t i = find_kind(kind);
    return i < ARRAY_LEN(RESOURCES) && RESOURCES[i].role != REQUIRED;
}

uint32_t sources_kind_bit(const char *id)
{
    size_t index = find_kind(id);
    return index < ARRAY_LEN(RESOURCES) ? 1U << index : 0;
}

const char *sources_kind_name(uint32_t bit)
{
    return RESOURCES[__builtin_ctz(bit)].kind;
}

char *sources_path(const struct sources *sources, const char *id)
{
    const struct source *source = &sources->all[find_kind(id)];
    const struct resource *resource = source->resource;
    const char *scope = strchr(id, '/') + 1, *name = strrchr(id, '/') + 1;
    int len = scope[0] != '/' ? (int)(name - scope) : 0;
    return mem_printf("%s/%s/%s%.*s%s/%s", resource->group,
                      resource->versions[source->served_version], len > 0 ? "namespaces/" : "", len,
                      scope, resource->plural, name);
}

static bool is_ignored(const struct options *options, const char *kind)
{
    for (size_t i = 0; i < options->ignored_kinds.count; i++) {
        if (strcmp(options->ignored_kinds.items[i], kind) == 0) {
            return true;
        }
    }
    return strcmp(kind, "Middleware") == 0 && !options->model.foreign_annotations;
}

static void add_sources(struct sources *sources, const struct options *options,
                        const char *namespace_)
{
    bool is_guest = sources->count > 0;
    for (size_t i = 0; i < ARRAY_LEN(RESOURCES); i++) {
        char word[32];
        snprintf(word, sizeof(word), " %s ", RESOURCES[i].kind);
        bool is_wide = strstr(CLUSTER_WIDE, word) != NULL;
        bool ignores = is_ignored(options, RESOURCES[i].kind);
        if (!is_guest || (!is_wide && !ignores)) {
            sources->all[sources->count++] =
                (struct source){.resource = &RESOURCES[i],
                                .namespace_ = is_wide ? NULL : namespace_,
                                .is_guest = is_guest,
                                .knowledge = ignores ? ABSENT : UNKNOWN,
                                .activity = ignores ? IGNORED : LISTING,
                                .logged_status = -1};
        }
    }
}

struct sources *sources_new(const struct options *options, const struct remote *api,
                            struct kube *model, struct addresses *addresses,
                            struct gateway_services *services)
{
    const struct option_list *guests = &options->namespaces;
    struct sources *sources = mem_new(
        sizeof(*sources) + (1 + guests->count) * ARRAY_LEN(RESOURCES) * sizeof(struct source));
    *sources = (struct sources){.api = api,
                                .model = model,
                                .addresses = addresses,
                                .services = services,
                                .held_namespaces = json_object(),
                                .watch_s = options->watch_s};
    discovery_init(&sources->discovery, api);
    for (size_t i = 0; i < ARRAY_LEN(RESOURCES); i++) {
        const char *group = custom_group(&RESOURCES[i]);
        for (size_t v = 0; group != NULL && RESOURCES[i].versions[v] != NULL; v++) {
            discovery_want(&sources->discovery, group, RESOURCES[i].versions[v]);
        }
    }
    add_sources(sources, options, guests->count > 0 ? options->model.own_namespace : NULL);
    for (size_t i = 0; i < guests->count; i++) {
        bool is_new = strcmp(guests->items[i], options->model.own_namespace) != 0;
        for (size_t j = 0; j < i; j++) {
            is_new &= strcmp(guests->items[i], guests->items[j]) != 0;
        }
        if (is_new) {
            add_sources(sources, options, guests->items[i]);
        }
    }
    return sources;
}

void sources_free(struct sources *sources)
{
    json_decref(sources->held_namespaces);
    for (size_t i = 0; i < sources->count; i++) {
        transfer_end(&sources->all[i].transfer);
        mem_free(sources->all[i].next_page);
        mem_free(sources->all[i].resource_version);
    }
    discovery_deinit(&sources->discovery);
    mem_free(sources);
}

static bool is_kind(const struct source *source, const char *kind)
{
    return strcmp(source->resource->kind, kind) == 0;
}

/* Takes kube_model_list_begin or kube_model_list_end. */
static void mark_list(struct sources *sources, const struct source *source,
                      void (*mark)(struct kube *kube, const char *kind))
{
    char *scope = mem_printf("%s%s%s", source->resource->kind, source->namespace_ ? "/" : "",
                             source->namespace_ ? source->namespace_ : "");
    mark(sources->model, scope);
    mem_free(scope);
}

static void set_resource_version(struct source *source, const json_t *object)
{
    mem_free(source->resource_version);
    source->resource_version = mem_strdup(text_at(object, "metadata.resourceVersion"));
}

/* What discovery says about the kind. *ret_version is set if a version is served. */
static enum presence find_presence(const struct sources *sources, const struct resource *resource,
                                   size_t *ret_version)
{
    const char *group = custom_group(resource);
    enum presence result = group != NULL ? PRESENCE_ABSENT : PRESENCE_UNKNOWN;
    for (size_t i = 0; group != NULL && resource->versions[i] != NULL; i++) {
        enum presence presence =
            discovery_find(&sources->discovery, group, resource->versions[i], resource->plural);
        if (presence == PRESENCE_SERVED) {
            *ret_version = i;
            return presence;
        }
        result = MIN(result, presence);
    }
    return result;
}

/* Keeps the continue token and the resourceVersion. wait_ms 0: back off. */
static void repeat_later(struct source *source, uint64_t wait_ms, uint64_t now)
{
    transfer_end(&source->transfer);
    if (wait_ms == 0) {
        source->retry_ms = MIN(source->retry_ms * 2 + RETRY_MIN_MS, RETRY_MAX_MS);
        wait_ms = source->retry_ms - rng_secret_u64() % (source->retry_ms / 2);
    }
    source->due_ms = MAX(source->due_ms, now + wait_ms);
}

static void list_later(struct source *source, uint64_t now)
{
    MEM_FREE(source->next_page);
    source->activity = LISTING;
    source->version = 0;
    source->attempts = 0;
    source->server_is_ready = false;
    source->due_ms = 0;
    repeat_later(source, 0, now);
}

static void report(struct source *source, const char *problem)
{
    source->errors++;
    if (source->logged_status != source->transfer.status) {
        source->logged_status = source->transfer.status;
        log_warn("cannot read from Kubernetes", "kind=%s%s%s error=\"%s\"", source->resource->kind,
                 source->is_guest ? " namespace=" : "", source->is_guest ? source->namespace_ : "",
                 problem);
    }
}

/* The time runs only once the required kinds are listed, which shows that the server works. */
static bool has_failed_for_long(const struct sources *sources, struct source *source, uint64_t now)
{
    for (size_t i = 0; i < ARRAY_LEN(RESOURCES); i++) {
        if (source->failing_since_ms == 0 ||
            (RESOURCES[i].role == REQUIRED && sources->all[i].knowledge == UNKNOWN)) {
            source->failing_since_ms = now;
        }
    }
    return now - source->failing_since_ms > UNAVAILABLE_MS;
}

/* A starting server also responds with 403 and 404, so they count only after /readyz has passed. */
static void conclude(struct sources *sources, struct source *source, enum knowledge conclusion)
{
    const char *kind = source->resource->kind;
    source->version = 0;
    if (!source->server_is_ready) {
        source->activity = CHECKING_SERVER;
        return;
    }
    source->knowledge = conclusion;
    mark_list(sources, source, kube_model_list_begin);
    mark_list(sources, source, kube_model_list_end);
    if (!source->is_guest) {
        log_info(conclusion == ABSENT ? "kind is not installed" : "continuing without a kind",
                 "kind=%s", kind);
    }
}

/* Leaves the search for the kind to discovery, or polls slowly while that fails. */
static void await_crd(struct source *source, uint64_t now)
{
    list_later(source, now);
    source->activity = AWAITING_CRD;
    source->due_ms = now + BLIND_POLL_MS;
}

/* The permission for a namespace is gone with it. */
static bool lacks_namespace(struct sources *sources, const struct source *source)
{
    return source->is_guest && sources->all[find_kind("Namespace")].knowledge == LISTED &&
           !kube_model_has_namespace(sources->model, source->namespace_);
}

/*
 * The discovery of a starting server is incomplete, so a kind is absent only if its lists get 404
 * too. An aggregated server that is failing may send 404, so discovery must not contradict that.
 */
static void on_first_page_failure(struct sources *sources, struct source *source, uint64_t now)
{
    const struct resource *resource = source->resource;
    long status = source->transfer.status;
    size_t served;
    enum presence presence = find_presence(sources, resource, &served);
    if (status == 404 && presence != PRESENCE_SERVED &&
        resource->versions[source->version + 1] != NULL) {
        source->version++;
        return;
    }
    bool is_absent = status == 404 && presence != PRESENCE_SERVED && presence != PRESENCE_DOUBTFUL;
    uint64_t wait_ms = transfer_throttle_ms(&source->transfer);
    enum knowledge conclusion = is_absent ? ABSENT : source->knowledge;
    if (!is_absent) {
        report(source, transfer_problem(&source->transfer));
    }
    bool is_gone = status == 403 && lacks_namespace(sources, source);
    if (is_gone) {
        conclusion = ABSENT;
    } else if (status == 403 && source->is_guest && conclusion == ABSENT &&
               presence != PRESENCE_ABSENT) {
        conclusion = UNREADABLE; /* the namespace has appeared before its permission */
    }
    if (conclusion == UNKNOWN && (has_failed_for_long(sources, source, now) || status == 403)) {
        conclusion = UNREADABLE;
    }
    if (is_absent || is_gone || (presence == PRESENCE_ABSENT && source->knowledge != LISTED)) {
        source->is_withheld = false;
    } else if (conclusion == UNREADABLE || (status >= 400 && wait_ms == 0)) {
        source->is_withheld = true;
    }
    if (conclusion != source->knowledge) {
        conclude(sources, source, conclusion);
    }
    if (wait_ms > 0) {
        repeat_later(source, wait_ms, now);
    } else if (source->activity == CHECKING_SERVER) {
        return;
    } else if (is_absent ||
               (status == 403 && presence == PRESENCE_ABSENT && source->knowledge != LISTED)) {
        await_crd(source, now);
    } else {
        list_later(source, now);
    }
}

/*
 * A watch from before a restore of etcd stays silent. A restore takes the server down for longer
 * than the attempts last, or makes the watch time out, and both lead to a new list.
 */
static void on_failure(struct source *source, uint64_t now)
{
    struct transfer *transfer = &source->transfer;
    long status = transfer->status;
    uint64_t wait_ms = transfer_throttle_ms(transfer);
    bool is_watch = source->activity == WATCHING;
    report(source, transfer_problem(transfer));
    if (is_watch && transfer_head_status(transfer) == 200 &&
        now - source->started_ms >= WATCH_MIN_MS) {
        source->attempts = 0;
        source->retry_ms = 0;
    }
    bool is_transient = (status == 0 || status >= 500) &&
                        !(is_watch && transfer->result == CURLE_OPERATION_TIMEDOUT);
    if (wait_ms > 0 || status == 401 || (is_transient && ++source->attempts <= ATTEMPTS_MAX)) {
        repeat_later(source, wait_ms, now);
    } else {
        list_later(source, now);
    }
}

static void request(struct sources *sources, struct source *source, uint64_t now)
{
    const struct resource *resource = source->resource;
    const char *version = resource->versions[source->version];
    source->started_ms = now;
    const char *filter = is_kind(source, "Secret") ? SECRET_FILTER : "";
    char path[256];
    snprintf(path, sizeof(path), "%s/%s%s%s/%s", resource->group, version,
             source->namespace_ ? "/namespaces/" : "", source->namespace_ ? source->namespace_ : "",
             resource->plural);
    if (source->activity == CHECKING_SERVER) {
        transfer_start(&source->transfer, sources->api, "GET", NULL, PAGE_TIMEOUT_MS, "/readyz");
    } else if (source->activity == LISTING) {
        transfer_start(&source->transfer, sources->api, "GET", NULL, PAGE_TIMEOUT_MS,
                       "%s?limit=%d%s%s", path, resource->page_size, filter,
                       source->next_page != NULL ? source->next_page : "");
    } else if (source->activity == WATCHING) {
        source->due_ms = now + WATCH_MIN_MS;
        transfer_start(&source->transfer, sources->api, "GET", NULL,
                       sources->watch_s * 1100 + WATCH_GRACE_MS,
                       "%s?watch=true&allowWatchBookmarks=true&timeoutSeconds=%" PRIu64
                       "&resourceVersion=%s%s",
                       path, sources->watch_s, source->resource_version, filter);
    }
}

static void on_page(struct sources *sources, struct source *source, const json_t *page)
{
    const char *kind = source->resource->kind;
    struct addresses *addresses = is_kind(source, "Service") ? sources->addresses : NULL;
    if (source->namespace_ != NULL &&
        !addresses_use_namespace(sources->addresses, source->namespace_)) {
        addresses = NULL;
    }
    if (source->next_page == NULL) {
        mark_list(sources, source, kube_model_list_begin);
        services_list_begin(sources->services, kind, source->namespace_);
        if (addresses != NULL) {
            value_replace(&addresses->listed, NULL);
        }
    }
    const json_t *items = value_at(page, "items");
    const char *group = strchrnul(source->resource->group + 1, '/'); /* "" for the core group */
    const char *name = source->resource->versions[source->version];
    json_t *version = *group != '\0' ? json_sprintf("%s/%s", group + 1, name) : json_string(name);
    for (size_t i = 0; i < json_array_size(items); i++) {
        if (addresses != NULL) {
            addresses_see_service(addresses, &addresses->listed, json_array_get(items, i), true);
        }
        json_object_set(json_array_get(items, i), "apiVersion", version); /* items may lack it */
        kube_model_put(sources->model, kind, json_array_get(items, i));
        services_see(sources->services, kind, json_array_get(items, i), true);
    }
    json_decref(version);
    source->served_version = source->version;
    source->attempts = 0;
    set_next_page(&source->next_page, text_at(page, "metadata.continue"));
    if (source->next_page != NULL) {
        return;
    }
    mark_list(sources, source, kube_model_list_end);
    services_list_end(sources->services, kind, source->namespace_);
    if (addresses != NULL) {
        value_replace(&addresses->services, json_incref(addresses->listed));
        addresses->changed = true;
    }
    set_resource_version(source, page);
    source->knowledge = LISTED;
    source->is_withheld = false;
    source->activity = WATCHING;
    source->lists++;
}

static void on_progress(struct source *source)
{
    source->retry_ms = 0;
    source->attempts = 0;
    source->logged_status = -1;
}

static void on_event(struct sources *sources, struct source *source, const json_t *event,
                     uint64_t now)
{
    json_t *object = value_at(event, "object");
    if (text_at_is(event, "type", "ERROR") || text_at_is(object, "metadata.resourceVersion", "")) {
        if (integer_at(object, "code") != 410) {
            report(source, object != NULL ? text_at(object, "message") : "malformed watch event");
        }
        uint64_t wait_ms = status_throttle_ms(object);
        if (wait_ms > 0) {
            repeat_later(source, wait_ms, now);
        } else {
            list_later(source, now);
        }
        return;
    }
    set_resource_version(source, object);
    on_progress(source);
    if (text_at_is(event, "type", "BOOKMARK")) {
        return;
    }
    bool exists = !text_at_is(event, "type", "DELETED");
    if (is_kind(source, "Shard") && now >= sources->gathers_until_ms + GATHER_MS) {
        sources->gathers_until_ms = now + GATHER_MS;
    }
    if (is_kind(source, "Service")) {
        addresses_see_service(sources->addresses, &sources->addresses->services, object, exists);
    }
    services_see(sources->services, source->resource->kind, object, exists);
    if (exists) {
        kube_model_put(sources->model, source->resource->kind, object);
    } else {
        kube_model_delete(sources->model, source->resource->kind, object);
    }
}

static void on_response(struct sources *sources, struct source *source, uint64_t now)
{
    struct transfer *transfer = &source->transfer;
    if (source->activity == LISTING) {
        json_t *page = transfer->status == 200 ? transfer_json(transfer) : NULL;
        if (value_at(page, "items") != NULL && !text_at_is(page, "metadata.resourceVersion", "")) {
            on_page(sources, source, page);
        } else if ((source->resource->role != REQUIRED || source->is_guest) &&
                   source->next_page == NULL) {
            on_first_page_failure(sources, source, now);
        } else {
            on_failure(source, now);
        }
        json_decref(page);
    } else if (transfer->status != 200) {
        on_failure(source, now);
    } else if (source->activity == CHECKING_SERVER) {
        source->server_is_ready = true;
        source->activity = LISTING;
    } else {
        on_progress(source);
    }
    transfer_end(transfer);
}

/* Chooses the version for a new list. False if the list has to wait for discovery. */
static bool consult_discovery(struct sources *sources, struct source *source, uint64_t now)
{
    if (!sources->discovery.has_polled && now - sources->started_ms < DISCOVERY_WAIT_MS) {
        return false;
    }
    enum presence presence = find_presence(sources, source->resource, &source->version);
    if (source->activity == AWAITING_CRD && presence == PRESENCE_SERVED) {
        source->activity = LISTING;
        source->due_ms = source->retry_ms = 0;
    } else if (source->activity == AWAITING_CRD && presence != PRESENCE_ABSENT &&
               now >= source->due_ms) {
        source->activity = LISTING;
    } else if (presence == PRESENCE_ABSENT && source->knowledge == UNKNOWN &&
               !source->server_is_ready) {
        source->activity = CHECKING_SERVER; /* saves a first round of 404s */
    }
    return source->activity != AWAITING_CRD;
}

static bool seeks_crd(const struct source *source)
{
    return (source->activity == LISTING || source->activity == AWAITING_CRD) &&
           source->next_page == NULL && custom_group(source->resource) != NULL;
}

static void step_source(struct sources *sources, struct source *source, uint64_t now)
{
    json_t *event;
    while (source->activity == WATCHING && (event = transfer_line(&source->transfer)) != NULL) {
        on_event(sources, source, event, now);
        json_decref(event);
    }
    if (source->transfer.state == TRANSFER_DONE) {
        on_response(sources, source, now);
    }
    if (source->transfer.state == TRANSFER_IDLE &&
        (!seeks_crd(source) || consult_discovery(sources, source, now)) && now >= source->due_ms) {
        request(sources, source, now);
    }
}

void sources_step_kind(struct sources *sources, const char *kind, uint64_t now)
{
    for (size_t i = 0; i < sources->count; i++) {
        if (is_kind(&sources->all[i], kind)) {
            step_source(sources, &sources->all[i], now);
        }
    }
}

void sources_step(struct sources *sources, uint64_t now)
{
    bool needs_discovery = false;
    for (size_t i = 0; i < sources->count; i++) {
        needs_discovery |= seeks_crd(&sources->all[i]);
    }
    sources->started_ms = sources->started_ms != 0 ? sources->started_ms : now;
    discovery_step(&sources->discovery, needs_discovery, now);
    for (size_t i = 0; i < sources->count; i++) {
        step_source(sources, &sources->all[i], now);
    }
}

/* A kind that the controller cannot read anywhere is no fault of a guest. */
static void add_guest(struct sources *sources, const struct source *guest, struct inputs *inputs)
{
    size_t index = (size_t)(guest->resource - RESOURCES);
    inputs->complete &= guest->knowledge != UNKNOWN;
    if (sources->all[index].knowledge != LISTED) {
        return;
    }
    /* A guest may notice a new CRD later than the controller's own namespace. */
    bool is_late = guest->knowledge == ABSENT && guest->activity == AWAITING_CRD;
    if (guest->knowledge == UNREADABLE) {
        inputs->unreadable |= 1U << index;
        json_object_set(sources->held_namespaces, guest->namespace_, json_true());
    } else if (is_kind(guest, "Policy") && (guest->is_withheld || is_late) &&
               json_object_get(sources->held_namespaces, guest->namespace_) == NULL) {
        json_object_set(sources->held_namespaces, guest->namespace_, json_false());
    }
}

struct inputs sources_inputs(struct sources *sources)
{
    struct inputs inputs = {.complete = true,
                            .held_namespaces = sources->held_namespaces,
                            .gathers_until_ms = sources->gathers_until_ms};
    json_object_clear(sources->held_namespaces);
    for (size_t i = ARRAY_LEN(RESOURCES); i < sources->count; i++) {
        add_guest(sources, &sources->all[i], &inputs);
    }
    for (size_t i = 0; i < ARRAY_LEN(RESOURCES); i++) {
        enum knowledge knowledge = sources->all[i].knowledge;
        inputs.lacks_policies |= sources->all[i].is_withheld && is_kind(&sources->all[i], "Policy");
        inputs.complete &= knowledge != UNKNOWN;
        if (knowledge == LISTED) {
            inputs.listed |= 1U << i;
        } else if (knowledge == UNREADABLE) {
            inputs.unreadable |= 1U << i;
            inputs.unreadable_policies |= RESOURCES[i].role == POLICY ? 1U << i : 0;
        }
    }
    return inputs;
}

void sources_metrics(const struct sources *sources, struct buf *out)
{
    static const char *const families[][3] = {
        {"skein_kube_watching", "gauge", "1 while the kind is listed and watched."},
        {"skein_kube_lists_total", "counter", "Complete lists of the kind."},
        {"skein_kube_read_errors_total", "counter", "Failed lists and watches of the kind."},
    };
    for (size_t f = 0; f < ARRAY_LEN(families); f++) {
        text_family(out, families[f][0], families[f][1], families[f][2]);
        for (size_t i = 0; i < ARRAY_LEN(RESOURCES); i++) {
            uint64_t values[] = {true, 0, 0};
            for (const struct source *at = sources->all; at < sources->all + sources->count; at++) {
                if (at->resource == &RESOURCES[i]) {
                    values[0] &= at->activity == WATCHING;
                    values[1] += at->lists;
                    values[2] += at->errors;
                }
            }
            text_sample(out, families[f][0], TEXT_LABELS("kind", RESOURCES[i].kind), values[f]);
        }
    }
}
