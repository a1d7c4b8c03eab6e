/*
 * Joins the engine to the cluster. After each change on either side, it translates all containers,
 * gives the ledger the objects that are this agent's to write, and reports the problems.
 */
#include "admin/docker/agent.h"

#include "admin/docker/engine.h"
#include "admin/docker/ownership.h"
#include "admin/reconcile/tier.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "proto/problem_code.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>

enum {
    TICK_MS = 50,
    MAINTAIN_MS = 500,
    PAUSE_MAX_MS = 500,
    SURVEY_MS = 5000,
    RENEW_MS = 5000,
    RENEW_MIN_MS = 100,
    COUNT_NODES_MS = 10000,
    REQUEST_MS = 4000,
    ENGINE_SILENCE_MS = 10000, /* a shorter outage of the engine is not reported */
    REFUSAL_MS = 30000,        /* then a router that Skein has refused is offered again */
    /* After so many writes in a row without news of its own, the agent pauses between them. */
    REPAIRS_MAX = 10,
    REPAIR_PAUSE_MS = 5000,
    REPAIRS_END_MS = 15000,
    LAST_WRITE_MS = 7000, /* an engine kills a container ten seconds after its stop signal */
    REPORTS_MAX = 56,     /* an object has up to 64 annotations */
};

struct docker_agent {
    const struct docker_options *options;
    struct docker_engine engine;
    struct ledger ledger;
    struct tier tier;
    struct writer writer;
    struct translation translation;
    struct shared_claims claims;
    json_t *refusals; /* by id of a router: [rank, message, until when] */
    json_t *logged;   /* the set of problems as of the last round */
    char *report_id;  /* in the ledger */
    struct transfer renewal, node_count;
    size_t token_refusals; /* sessions in a row that have ended with a 401 or 429 */
    bool knows_nodes;      /* translation.may_use_local is known */
    bool has_changed;
    bool is_active; /* it has compared every object in this session with a node */
    bool renewal_has_failed, reports_engine;
    bool has_news;    /* a container, a refusal or the end of a wait is new since the last plan */
    unsigned repairs; /* see REPAIRS_MAX */
    uint64_t repaired_ms, pause_until_ms;
    uint64_t due_ms, maintain_ms, survey_ms, renew_ms, count_ms;
};

static volatile sig_atomic_t stopping;

static void on_signal(int number UNUSED)
{
    stopping = 1;
}

/* ---- what is stored ---- */

static void on_list_begin(void *arg)
{
    struct docker_agent *self = arg;
    json_object_clear(self->translation.stored);
    self->is_active = false;
}

static void on_list_end(void *arg)
{
    struct docker_agent *self = arg;
    self->has_changed = true;
    self->renew_ms = self->count_ms = 0;
}

static void on_observed(void *arg, json_t *object, bool exists)
{
    struct docker_agent *self = arg;
    char *id = mem_printf("%s/%s", text_at(object, "kind"), text_at(object, "metadata.name"));
    if (strcmp(label_of(object, OWNER_LABEL), DOCKER_OWNER) == 0 ||
        text_at_is(object, "kind", "Policy") || text_at_is(object, "kind", "Route") ||
        json_object_get(self->translation.stored, id) != NULL) {
        json_object_del(object, "status");
        json_object_del(self->translation.stored, id);
        json_object_set(self->translation.stored, id, exists ? object : NULL);
        self->has_changed = true;
    }
    mem_free(id);
}

static const struct tier_hooks hooks = {on_list_begin, on_list_end, on_observed, NULL};

/* Without the engine, the agent knows nothing that could justify a write, unless it has seen the
 * engine go down. */
static bool is_left_alone(void *arg, const struct entry *entry)
{
    const struct docker_agent *self = arg;
    if (strcmp(entry->id, self->report_id) == 0) {
        return !self->engine.is_synced && !self->reports_engine;
    }
    if (self->translation.is_engine_down && entry->kind == kind_by_name("Endpoint")) {
        return false;
    }
    if (!self->engine.is_synced || entry->document != NULL) {
        return !self->engine.is_synced;
    }
    char *id =
        mem_printf("%s%s", entry->kind->name, entry_path(entry) + entry_namespace_length(entry));
    const json_t *object = json_object_get(self->translation.stored, id);
    const char *source = docker_annotation(object, SOURCE_ANNOTATION);
    mem_free(id);
    if (entry->kind == kind_by_name("Endpoint")) {
        return false;
    }
    return json_object_get(self->claims.written, source) == NULL &&
           json_object_get(self->claims.deleted, source) == NULL;
}

/* ---- results of writes ---- */

static const struct entry *entry_for(const struct docker_agent *self, const json_t *document)
{
    char *id = mem_printf("%s/%s/%s", text_at(document, "kind"), self->options->namespace_,
                          text_at(document, "metadata.name"));
    const struct entry *entry = ledger_find(&self->ledger, id);
    mem_free(id);
    return entry;
}

static void report_entry(const struct docker_agent *self, struct container *container,
                         const char *label, const json_t *document)
{
    const struct entry *entry = entry_for(self, document);
    if (entry == NULL || entry->document == NULL) {
        return;
    }
    if (entry->is_foreign) {
        container_report(container, CONTAINER_CLOSED, label,
                         "%s exists, and does not belong to this agent", entry->id);
    } else if (entry->refusal != NULL) {
        container_report(container, CONTAINER_CLOSED, label, "%s", entry->refusal);
    } else if (entry->reason != NULL) {
        container_report(container, CONTAINER_CLOSED, label, "%s is not admitted: %s", entry->id,
                         entry->message);
    }
}

/* Records the routers that Skein has just refused. Their previous version must not keep serving,
 * because the new one may have an access rule. */
static void find_refusals(struct docker_agent *self, uint64_t now)
{
    const char *id;
    json_t *value;
    json_object_foreach(self->claims.written, id, value)
    {
        const struct definition *definition =
            &self->translation.definitions[json_integer_value(value)];
        for (size_t i = 0; i < json_array_size(definition->documents); i++) {
            const struct entry *entry = entry_for(self, json_array_get(definition->documents, i));
            if (definition->is_router && entry != NULL && entry->is_blocked &&
                json_object_get(self->refusals, id) == NULL) {
                self->has_news = true;
                json_object_set_new(self->refusals, id,
                                    json_pack("[ssI]", definition->rank, entry->refusal,
                                              (json_int_t)now + REFUSAL_MS));
            }
        }
    }
    void *next;
    json_object_foreach_safe(self->refusals, next, id, value)
    {
        uint64_t until = (uint64_t)json_integer_value(json_array_get(value, 2));
        if (now >= until) {
            json_object_del(self->refusals, id);
        } else {
            self->due_ms = MIN(self->due_ms, until);
        }
    }
}

static void close_if_refused(struct docker_agent *self, struct definition *definition)
{
    const json_t *refusal = json_object_get(self->refusals, definition->id);
    if (strcmp(text_of(json_array_get(refusal, 0)), definition->rank) == 0) {
        container_report(definition->container, CONTAINER_CLOSED, definition->label, "%s",
                         text_of(json_array_get(refusal, 1)));
        definition_close(&self->translation, definition);
    } else {
        json_object_del(self->refusals, definition->id);
    }
}

/* ---- problems ---- */

static void add_report(json_t *annotations, enum problem_code code, const char *subject,
                       const char *message)
{
    if (json_object_size(annotations) < REPORTS_MAX) {
        char *key = mem_printf(PROBLEM_ANNOTATION "%zu", json_object_size(annotations) + 1);
        json_object_set_new(
            annotations, key,
            json_sprintf("%s %s %s", problem_definition(code)->name, subject, message));
        mem_free(key);
    }
}

/* The cluster gets the first problem of a kind, and the log gets each one when it appears. */
static void report_container(struct docker_agent *self, const struct container *container,
                             enum container_problem kind, json_t *annotations, json_t *logged)
{
    static const enum problem_code codes[] = {[CONTAINER_CLOSED] = PROBLEM_ContainerClosed,
                                              [CONTAINER_IGNORED] = PROBLEM_ContainerLabelIgnored,
                                              [CONTAINER_EXPOSED] = PROBLEM_ContainerExposed};
    const char *text;
    json_t *value;
    void *next;
    json_object_foreach_safe(container->problems[kind], next, text, value)
    {
        char *key = mem_printf("%s %s", container->id, text);
        bool is_new = json_object_get(self->logged, key) == NULL;
        if (is_new && !self->engine.is_synced) { /* a container that it needs may be unread */
            json_object_del(container->problems[kind], text);
            mem_free(key);
            continue;
        }
        if (is_new) {
            log_warn("a container has a problem", "container=%s code=%s error=\"%s\"",
                     container->name, problem_definition(codes[kind])->name, text);
        }
        json_object_set_new(logged, key, json_true());
        mem_free(key);
    }
    size_t count = json_object_size(container->problems[kind]);
    if (count == 0) {
        return;
    }
    text = json_object_iter_key(json_object_iter(container->problems[kind]));
    char *subject = mem_printf("%s/%.128s", self->options->agent, container->name);
    char *message = count == 1
                        ? mem_strdup(text)
                        : mem_printf("%.260s (and %zu more in the agent's log)", text, count - 1);
    add_report(annotations, codes[kind], subject, message);
    mem_free(message);
    mem_free(subject);
}

/* A Backend without endpoints carries the problems to the nodes. It exists while there are any. */
static json_t *report_document(struct docker_agent *self)
{
    json_t *annotations = json_object(), *logged = json_object();
    if (self->reports_engine) {
        add_report(annotations, PROBLEM_EngineUnreachable, self->options->agent,
                   self->engine.problem);
    }
    if (self->repairs >= REPAIRS_MAX) {
        add_report(annotations, PROBLEM_AgentConflict, self->options->agent,
                   "another writer keeps changing this agent's objects");
    }
    for (enum container_problem kind = 0; kind < CONTAINER_PROBLEMS; kind++) {
        for (const struct container *at = self->engine.containers; at != NULL; at = at->hh.next) {
            report_container(self, at, kind, annotations, logged);
        }
    }
    value_replace(&self->logged, logged);
    json_t *document = NULL;
    if (json_object_size(annotations) > 0) {
        document = docker_document(&self->translation, "Backend", strrchr(self->report_id, '/') + 1,
                                   json_object());
        json_object_set(value_at(document, "metadata"), "annotations", annotations);
    }
    json_decref(annotations);
    return document;
}

/* ---- rounds ---- */

static void add_definition(struct docker_agent *self, struct definition *definition,
                           json_t *documents)
{
    close_if_refused(self, definition);
    for (size_t i = 0; i < json_array_size(definition->documents); i++) {
        json_t *document = json_array_get(definition->documents, i);
        json_object_update_new(value_child(value_at(document, "metadata"), "annotations"),
                               json_pack("{s:s,s:s,s:s}", SOURCE_ANNOTATION, definition->id,
                                         RANK_ANNOTATION, definition->rank, APPLICATION_ANNOTATION,
                                         definition->application));
        json_array_append(documents, document);
        report_entry(self, definition->container, definition->label, document);
    }
}

/* All objects form one group, so that a container's Routes and Endpoints share one write. */
static void decide(struct docker_agent *self, uint64_t now)
{
    struct translation *translation = &self->translation;
    self->has_news |= self->engine.has_changed || now >= self->due_ms;
    self->has_changed = self->engine.has_changed = false;
    self->due_ms = UINT64_MAX;
    find_refusals(self, now);
    translation_deinit(translation);
    translation->containers = self->engine.containers;
    translation->is_engine_down = self->engine.is_down;
    translation_run(translation);
    claims_decide(&self->claims, translation, now);
    self->due_ms = MIN(self->due_ms, self->claims.due_ms);
    json_t *documents = json_array(), *names = json_object(), *value;
    const char *id;
    json_object_foreach(self->claims.written, id, value)
    {
        add_definition(self, &translation->definitions[json_integer_value(value)], documents);
    }
    for (size_t i = 0; i < translation->count; i++) {
        const struct definition *service = &translation->definitions[i];
        /* Containers on the host's network can have the same address. */
        const char *name = text_at(service->endpoint, "metadata.name");
        if (service->endpoint != NULL && json_object_get(names, name) == NULL) {
            json_object_set_new(names, name, json_true());
            json_array_append(documents, service->endpoint);
            report_entry(self, service->container, service->label, service->endpoint);
        }
    }
    json_array_append_new(documents, report_document(self));
    ledger_desire(&self->ledger, "containers", documents);
    json_decref(names);
    json_decref(documents);
}

/* Two agents with one name would otherwise undo each other's writes as fast as they can. */
static void begin_writes(struct docker_agent *self, uint64_t now)
{
    if (now >= self->repaired_ms + REPAIRS_END_MS) {
        self->has_changed |= self->repairs >= REPAIRS_MAX;
        self->repairs = 0;
    }
    if (!self->has_news && self->repairs >= REPAIRS_MAX &&
        now < self->repaired_ms + REPAIR_PAUSE_MS) {
        return;
    }
    writer_begin(&self->writer);
    if (self->writer.plan != NULL && !self->has_news) {
        self->repaired_ms = now;
        if (++self->repairs == REPAIRS_MAX) {
            self->has_changed = true;
            log_warn("another writer keeps changing this agent's objects",
                     "advice=\"give each agent its own --machine name\"");
        }
    }
    self->has_news = false;
}

static void begin_round(struct docker_agent *self, uint64_t now)
{
    bool reports_engine =
        self->engine.problem != NULL && now >= self->engine.failed_ms + ENGINE_SILENCE_MS;
    if (!self->engine.is_synced) { /* an outage is no evidence that a container has been gone */
        value_replace(&self->claims.unused, NULL);
    }
    /* The pause after a translation bounds its share of the time, and gathers a burst of events. */
    if (now < self->pause_until_ms) {
        return;
    }
    bool decides = self->has_changed || (self->engine.has_changed && self->engine.is_synced) ||
                   self->engine.is_down != self->translation.is_engine_down ||
                   now >= self->due_ms || reports_engine != self->reports_engine ||
                   json_object_size(self->ledger.unreported) > 0;
    self->reports_engine = reports_engine;
    if (decides) {
        decide(self, now);
        self->pause_until_ms = time_mono_ms() + MIN(time_mono_ms() - now, (uint64_t)PAUSE_MAX_MS);
        json_object_clear(self->ledger.unreported);
    }
    if (decides || now >= self->maintain_ms) {
        ledger_maintain(&self->ledger, !self->is_active, now);
        self->is_active = true;
        self->maintain_ms = now + MAINTAIN_MS;
    }
    begin_writes(self, now);
    if (self->writer.plan == NULL && now >= self->survey_ms) {
        self->survey_ms = now + SURVEY_MS;
        tier_survey(&self->tier, false, now);
    }
}

/* Without the engine, the containers may be gone, so the cluster must be free to demote them. */
static void renew(struct docker_agent *self, uint64_t now)
{
    struct transfer *transfer = &self->renewal;
    if (transfer->state == TRANSFER_DONE) {
        long status = transfer->status;
        if (status == 0 || status >= 500) { /* this finds a dead node sooner than the watch does */
            writer_end(&self->writer);
            tier_fail(&self->tier, transfer_problem(transfer), now);
        } else if (status >= 300 && !self->renewal_has_failed) {
            log_warn("cannot renew the endpoints", "error=\"%s\"", transfer_problem(transfer));
        }
        self->renewal_has_failed = status >= 300;
        json_t *response = status == 200 ? transfer_json(transfer) : NULL;
        json_int_t interval_ms = integer_at(response, "intervalMs");
        if (interval_ms > 0) {
            self->renew_ms = MIN(self->renew_ms, now + (uint64_t)MAX(interval_ms, RENEW_MIN_MS));
        }
        json_decref(response);
        transfer_end(transfer);
    } else if (transfer->state == TRANSFER_IDLE && now >= self->renew_ms &&
               self->engine.is_synced) {
        self->renew_ms = now + RENEW_MS;
        transfer_start(transfer, &self->tier.nodes[self->tier.current], "POST", "", REQUEST_MS,
                       "/v1/namespaces/%s/agents/%s/renew", self->options->namespace_,
                       self->options->agent);
    }
}

/* Bridge addresses repeat between machines, so a second node could reach the wrong container. A
 * namespace token cannot list the members, but the traffic figures name them. */
static void count_nodes(struct docker_agent *self, uint64_t now)
{
    struct transfer *transfer = &self->node_count;
    if (transfer->state == TRANSFER_DONE) {
        json_t *response = transfer->status == 200 ? transfer_json(transfer) : NULL;
        size_t count = json_array_size(value_at(response, "nodes"));
        if (count > 0) {
            self->has_changed |= self->translation.may_use_local != (count == 1);
            self->translation.may_use_local = count == 1;
            self->knows_nodes = true;
        } else {
            log_warn("cannot count the nodes", "error=\"%s\"", transfer_problem(transfer));
        }
        json_decref(response);
        transfer_end(transfer);
    } else if (transfer->state == TRANSFER_IDLE && now >= self->count_ms) {
        self->count_ms = now + COUNT_NODES_MS;
        transfer_start(transfer, &self->tier.nodes[self->tier.current], "GET", NULL, REQUEST_MS,
                       "/v1/traffic?limit=1&namespace=%s", self->options->namespace_);
    }
}

/* The agent pauses each time that all nodes have refused its token, until it finds a new one. */
static void step_session(struct docker_agent *self, uint64_t now)
{
    struct tier *tier = &self->tier;
    bool is_refused = tier->watch.state == TRANSFER_DONE &&
                      (tier->watch.status == 401 || tier->watch.status == 429);
    tier_step(tier, now);
    if (tier->state == TIER_READY) {
        self->token_refusals = 0;
    }
    if (is_refused && ++self->token_refusals % tier->node_count == 0) {
        tier_close(tier);
        tier->due_ms = now + token_pause_ms(self->token_refusals / tier->node_count);
    }
    if (self->token_refusals > 0 && tier->state == TIER_DOWN &&
        self->options->reload_token(self->options->reload_arg)) {
        self->token_refusals = 0;
        tier->due_ms = now;
    }
}

static void step(struct docker_agent *self, uint64_t now)
{
    engine_step(&self->engine, now);
    step_session(self, now);
    if (self->tier.state != TIER_READY) {
        writer_end(&self->writer);
        transfer_end(&self->renewal);
        transfer_end(&self->node_count);
        return;
    }
    if (docker_is_local(self->options)) {
        count_nodes(self, now);
    }
    if (self->writer.plan != NULL) {
        writer_step(&self->writer, now);
    }
    if (self->writer.plan == NULL && self->tier.state == TIER_READY && self->knows_nodes) {
        begin_round(self, now);
    }
    if (self->tier.state == TIER_READY) {
        renew(self, now);
    }
}

static bool may_have_active_endpoints(const struct docker_agent *self)
{
    const char *id;
    json_t *object;
    json_object_foreach(self->translation.stored, id, object)
    {
        if (text_at_is(object, "spec.agent", self->options->agent) &&
            !text_at_is(object, "spec.state", "Disabled")) {
            return true;
        }
    }
    return self->tier.state != TIER_READY || self->writer.plan != NULL;
}

/* The stop signal may come from an engine that is going down. After its restart, other containers
 * can have the addresses of the Endpoints before this agent runs again. */
static void finish(struct docker_agent *self)
{
    uint64_t now = time_mono_ms(), deadline = now + LAST_WRITE_MS;
    engine_doubt(&self->engine, now);
    while (self->engine.is_in_doubt || (self->engine.is_down && may_have_active_endpoints(self))) {
        if (now >= deadline) {
            log_warn("cannot disable the endpoints", "waited_ms=%d", LAST_WRITE_MS);
            return;
        }
        step(self, now);
        transfers_run(self->engine.remote->multi, NULL, 0, TICK_MS);
        now = time_mono_ms();
    }
}

static uint32_t no_kind_bit(const char *id UNUSED)
{
    return 0;
}

bool docker_agent_run(const struct docker_options *options, const struct remote *engine,
                      const struct remote *nodes, size_t node_count)
{
    (void)signal(SIGTERM, on_signal);
    (void)signal(SIGINT, on_signal);
    struct docker_agent self = {
        .options = options,
        .engine = {.remote = engine},
        .tier = {.nodes = nodes,
                 .node_count = node_count,
                 .namespace_ = options->namespace_,
                 .ledger = &self.ledger,
                 .hooks = &hooks,
                 .arg = &self},
        .writer = {.tier = &self.tier},
        .translation = {.options = options, .stored = json_object()},
        .refusals = json_object(),
        .report_id =
            mem_printf("Backend/%s/agent.%s.problems", options->namespace_, options->agent),
        .knows_nodes = !docker_is_local(options),
    };
    ledger_init(&self.ledger, DOCKER_OWNER, no_kind_bit);
    self.ledger.oldest_version = mem_strdup(SKEIN_VERSION); /* agents need nodes of this version */
    self.ledger.sharing = (struct ledger_sharing){options->agent, is_left_alone, &self};
    log_info("started", "version=%s agent=%s namespace=%s", SKEIN_VERSION, options->agent,
             options->namespace_);
    while (!stopping && !self.engine.is_stale) {
        step(&self, time_mono_ms());
        transfers_run(engine->multi, NULL, 0, TICK_MS);
    }
    bool is_stale = !stopping;
    if (is_stale) {
        log_error("the agent exits, so that a restart mounts the engine's new socket", "engine=%s",
                  engine->url);
    }
    finish(&self);
    writer_end(&self.writer);
    transfer_end(&self.renewal);
    transfer_end(&self.node_count);
    tier_close(&self.tier);
    ledger_deinit(&self.ledger);
    claims_deinit(&self.claims);
    translation_deinit(&self.translation);
    engine_deinit(&self.engine);
    json_decref(self.translation.stored);
    json_decref(self.refusals);
    json_decref(self.logged);
    mem_free(self.report_id);
    return !is_stale;
}
