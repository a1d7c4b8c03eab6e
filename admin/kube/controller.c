/*
 * Runs the parts in rounds: read changes, translate them, write to Skein, report. Changes that
 * arrive during a write wait in their transfers and form the next round, so no timer delays them.
 */
#include "admin/kube/controller.h"

#include "admin/kube/stored.h"
#include "node/base/log.h"
#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "proto/compat/features.h"

#include <malloc.h>
#include <signal.h>

enum { TICK_MS = 50, MAINTAIN_MS = 500, CLEAN_MS = 10000, SLOW_PLAN_MS = 1000 };

enum { SHARD_REPLACEMENT_MS = 2000 };

struct controller {
    struct kube *model;
    struct plugin *plugin; /* may be NULL */
    struct sources *sources;
    struct schemas schemas;
    struct addresses addresses;
    struct gateway_services services;
    struct ledger ledger;
    struct tier tier;
    struct stored stored;
    struct writer writer;
    struct settings_writer settings;
    struct reports reports;
    struct lease lease;
    struct probes *probes;
    bool leads, has_shards, has_hash_key;
    bool knows_shards; /* as last told to the model */
    bool is_active;    /* it leads, and has compared every object in this session with a node */
    uint64_t maintain_ms, clean_ms, retry_ms, round_ms;
    uint64_t progress_ms;    /* when on_progress is due; 0 outside a translation */
    size_t rejected_sources; /* as of the last translation */
};

static volatile sig_atomic_t stopping;

static void on_signal(int number UNUSED)
{
    stopping = 1;
}

static void on_group(void *arg, const char *key, json_t *documents)
{
    struct controller *self = arg;
    ledger_desire(&self->ledger, key, documents);
}

/* A status waits for the next survey, so that it includes Skein's own admission. */
static void on_status(void *arg, const char *id)
{
    struct controller *self = arg;
    reports_add_status(&self->reports, id, self->tier.surveys_started + 1);
}

static void on_event(void *arg, json_t *involved, const char *reason, const char *message)
{
    struct controller *self = arg;
    if (text_at_is(involved, "kind", "Secret")) { /* of a flag; its namespace may not even exist */
        log_warn("a Secret is not usable", "reason=\"%s\"", message);
    }
    reports_add_event(&self->reports, involved, reason, message, self->leads, time_mono_ms());
}

static void on_resolved(void *arg, json_t *involved, const char *reason, const char *message)
{
    struct controller *self = arg;
    reports_resolve(&self->reports, involved, reason, message);
}

static void on_log(UNUSED void *arg, bool is_warning, const char *message)
{
    log_write(is_warning ? LOG_LEVEL_WARN : LOG_LEVEL_INFO, "settings of ingress-nginx",
              "state=\"%s\"", message);
}

static void on_settings(void *arg, json_t *wanted)
{
    struct controller *self = arg;
    settings_writer_want(&self->settings, wanted);
}

static void on_services(void *arg, json_t *wanted)
{
    struct controller *self = arg;
    value_replace(&self->services.translated, json_incref(wanted));
}

static enum kube_tenure had_host(void *arg, const char *key, const char *namespace_)
{
    const struct controller *self = arg;
    return ledger_had_host(&self->ledger, key, namespace_);
}

static void on_rejected(void *model, const char *group, const json_t *document, const char *reason,
                        const char *message)
{
    kube_model_reject(model, group, document, reason, message);
}

static void on_progress(void *arg);

/* A deleted Shard keeps selecting routes until one that replaces it has had time to be stored. */
static void publish_shard_list(struct controller *self)
{
    const struct inputs *inputs = &self->ledger.inputs;
    bool is_recent = time_mono_ms() < inputs->gathers_until_ms + SHARD_REPLACEMENT_MS;
    bool knows_shards = (inputs->listed & sources_kind_bit("Shard")) != 0 && !is_recent;
    self->ledger.keeps_shards = is_recent && self->addresses.options->model.is_named;
    if (knows_shards != self->knows_shards) {
        self->ledger.shards_changed = true;
        self->ledger.retry_ms = 0; /* the nodes may have refused to delete it */
        self->ledger.needs_maintenance = true;
    }
    self->knows_shards = knows_shards;
    kube_model_set_knows_shards(self->model, knows_shards);
}

static void translate(struct controller *self)
{
    struct kube_sink sink = {.arg = self,
                             .group = on_group,
                             .status = on_status,
                             .event = on_event,
                             .had_host = had_host,
                             .resolved = on_resolved,
                             .log = on_log,
                             .progress = on_progress,
                             .services = on_services,
                             .settings = on_settings};
    self->progress_ms = time_mono_ms() + TICK_MS;
    self->reports.round++;
    if (self->tier.state == TIER_READY) {
        ledger_publish_held_hosts(&self->ledger, self->model);
        kube_model_set_nodes(self->model, settings_have_own_proxies(&self->tier),
                             self->tier.lacks_proxy_protocol);
        kube_model_set_timeouts(self->model, value_at(self->tier.settings, "spec.timeouts"));
        const char *oldest = self->ledger.oldest_version;
        kube_model_set_forwarded(self->model, self->tier.settings,
                                 oldest != NULL && version_is_older(oldest, "0.7"));
    }
    kube_model_pause_status(self->model, self->addresses.options->no_status ||
                                             self->ledger.inputs.lacks_policies);
    services_publish(&self->services, self->model, time_mono_ms());
    addresses_publish(&self->addresses, self->model, time_mono_ms());
    kube_model_set_always_signed(self->model, lease_was_always_signing(&self->lease));
    publish_shard_list(self);
    kube_model_set_unreadable(self->model, self->ledger.inputs.held_namespaces);
    kube_set_oldest_version(self->model, self->ledger.oldest_version);
    stored_publish_holdings(&self->stored, !self->is_active);
    kube_model_update(self->model, &sink);
    ledger_end_translation(&self->ledger, time_mono_ms());
    if (json_object_size(self->ledger.unreported) > 0 && self->ledger.oldest_version != NULL) {
        ledger_report(&self->ledger, on_rejected, self->model);
        kube_model_update(self->model, &sink);
    }
    self->progress_ms = 0;
    self->rejected_sources = kube_model_rejected(self->model);
}

/* Reads the clock itself, because a large translation can outlast the Lease. */
static bool may_write(struct controller *self)
{
    bool leads = time_mono_ms() < self->lease.leads_until_ms;
    if (leads != self->leads) {
        self->leads = leads;
        log_info(leads ? "became the leader" : "no longer the leader", "identity=%s",
                 self->lease.identity);
    }
    /* Gateways may name the addresses of the nodes, which the first survey finds. */
    if (leads && self->tier.state == TIER_READY && self->addresses.virtual_ != NULL) {
        return true;
    }
    self->is_active = false;
    services_want(&self->services, NULL);
    writer_end(&self->writer);
    settings_writer_stop(&self->settings);
    return false;
}

/* A deleted Service loses its address for good, so nothing that is unreadable counts as absent. */
static bool knows_all_gateways(const struct inputs *inputs)
{
    uint32_t needed = sources_kind_bit("Gateway") | sources_kind_bit("GatewayClass");
    return (inputs->listed & needed) == needed && !inputs->lacks_policies &&
           (inputs->unreadable & ~inputs->listed & sources_kind_bit("ListenerSet")) == 0;
}

static void report(struct controller *self, uint64_t now)
{
    services_want(&self->services,
                  knows_all_gateways(&self->ledger.inputs) ? self->services.translated : NULL);
    settings_writer_step(&self->settings, now);
    holds_publish_retained(&self->ledger, self->model);
    tier_survey(&self->tier, self->reports.awaited_survey > self->tier.surveys_done, now);
    reports_step(&self->reports, self->tier.surveys_done, now);
}

static void begin_round(struct controller *self)
{
    if (self->retry_ms != self->ledger.retry_ms) { /* the ledger has begun its own retries */
        self->retry_ms = self->ledger.retry_ms;
        kube_model_retry_policies(self->model);
    }
    translate(self);
    uint64_t now = time_mono_ms();
    bool writes = may_write(self), takes_over = writes && !self->is_active;
    if (takes_over || self->ledger.needs_maintenance || now >= self->maintain_ms) {
        ledger_maintain(&self->ledger, takes_over, now);
        self->maintain_ms = now + MAINTAIN_MS;
    }
    if (takes_over) {
        tier_discard_survey(&self->tier);
        self->reports.awaited_survey = self->tier.surveys_started + 1;
    }
    self->is_active = writes;
    self->round_ms = now;
    if (writes) {
        writer_begin(&self->writer);
    }
    if (self->writer.plan != NULL) {
        return;
    }
    if (writes) {
        report(self, now);
    } else {
        tier_survey(&self->tier, false, now);
    }
    if (now >= self->clean_ms) {
        self->clean_ms = now + CLEAN_MS;
        if (!writes) {
            reports_prune(&self->reports, now);
        }
        malloc_trim(0);
    }
}

/* A replica that cannot reach Skein, or cannot write to it, lets the Lease expire. */
static bool is_eligible(const struct controller *self, uint64_t now)
{
    const struct tier *tier = &self->tier;
    bool yields = tier->refuses_writes && tier->recent_failures >= 3 * tier->node_count &&
                  now - tier->failed_ms < self->lease.duration_ms;
    return self->ledger.inputs.complete && tier->state >= TIER_LISTING && !yields;
}

static void step(struct controller *self)
{
    uint64_t now = time_mono_ms();
    tier_step(&self->tier, now);
    if (self->plugin != NULL) {
        plugin_step(self->plugin, now);
        if (plugin_generation(self->plugin) == 0) {
            return; /* an anonymous request would get 403, which has another meaning */
        }
    }
    lease_step(&self->lease, is_eligible(self, now), now);
    if (may_write(self) && self->writer.plan != NULL) {
        writer_step(&self->writer, now);
        if (self->writer.plan != NULL) {
            /* The Services of Gateways must follow the nodes, above all while one is stuck. */
            if (self->services.translated != NULL && now >= self->round_ms + SLOW_PLAN_MS) {
                sources_step_kind(self->sources, "EndpointSlice", now);
            }
            return;
        }
        translate(self); /* reports must progress even if every round has writes */
        now = time_mono_ms();
        if (may_write(self) && json_object_size(self->ledger.dirty) == 0) {
            report(self, now);
        }
    }
    sources_step(self->sources, now);
    self->ledger.inputs = sources_inputs(self->sources);
    /* The first translation needs the Shards. Later ones keep memory bounded during an outage. */
    self->has_shards |= self->tier.state == TIER_READY;
    bool has_defaults = schemas_step(&self->schemas, now);
    if (!self->has_hash_key && self->lease.hash_key != NULL) {
        ledger_set_hash_key(&self->ledger, self->lease.hash_key);
        self->has_hash_key = true;
    }
    bool can_translate = self->has_shards && has_defaults && self->has_hash_key;
    if (self->ledger.inputs.complete && can_translate &&
        now >= self->ledger.inputs.gathers_until_ms) {
        begin_round(self);
    }
}

static void write_metrics(const struct controller *self, struct buf *out)
{
    size_t writes = self->writer.count - self->writer.done +
                    (self->is_active && settings_writer_is_pending(&self->settings)),
           reports = self->leads ? reports_pending(&self->reports) + self->services.pending : 0;
    text_gauge(out, "skein_kube_leader", "1 while this replica holds the Lease.", self->leads);
    text_gauge(out, "skein_kube_synced", "1 while this replica leads and has nothing to write.",
               self->is_active && self->progress_ms == 0 &&
                   self->round_ms >= self->ledger.inputs.gathers_until_ms &&
                   self->tier.surveys_done > 0 && writes + reports == 0);
    text_gauge(out, "skein_kube_objects", "Skein objects that should exist.",
               self->ledger.desired_count);
    text_gauge(out, "skein_kube_rejected_objects", "Objects that Skein refused or did not admit.",
               self->ledger.problem_count);
    text_gauge(out, "skein_kube_rejected_sources",
               "Kubernetes objects that are invalid, refused or have lost a claim.",
               self->rejected_sources);
    text_gauge(out, "skein_kube_held_objects",
               "Objects left unchanged because a kind is unreadable.", self->ledger.held_count);
    text_gauge(out, "skein_kube_pending_writes", "Skein objects waiting to be written.", writes);
    text_gauge(out, "skein_kube_pending_reports", "Statuses and Events in the queue.", reports);
    text_counter(out, "skein_kube_object_writes_total", "Skein objects applied or deleted.",
                 self->writer.writes);
    text_counter(out, "skein_kube_status_writes_total", "Statuses written.",
                 self->reports.status_writes);
    text_counter(out, "skein_kube_service_writes_total",
                 "Writes of the Services and EndpointSlices of Gateways.", self->services.writes);
    text_counter(out, "skein_kube_events_total", "Events created.", self->reports.event_writes);
    text_counter(out, "skein_kube_report_errors_total", "Failed writes of statuses and Events.",
                 self->reports.errors);
    text_counter(out, "skein_kube_node_errors_total", "Failed sessions with Skein nodes.",
                 self->tier.failures);
    sources_metrics(self->sources, out);
}

static int on_probe(void *arg, const char *path, struct buf *body)
{
    const struct controller *self = arg;
    const char *problem = NULL;
    if (strcmp(path, "/metrics") == 0) {
        write_metrics(self, body);
        return 200;
    }
    if (strcmp(path, "/readyz") == 0) {
        if (!self->ledger.inputs.complete) {
            problem = "waiting for the Kubernetes API\n";
        } else if (self->ledger.inputs.lacks_policies) {
            problem = "cannot list policies.skein.dev; allow it, or pass --ignore-kind Policy\n";
        } else if (self->tier.state != TIER_READY) {
            problem = "waiting for a Skein node\n";
        }
    } else if (strcmp(path, "/healthz") != 0) {
        buf_puts(body, "not found; use /healthz, /readyz or /metrics\n");
        return 404;
    }
    buf_puts(body, problem != NULL ? problem : "ok\n");
    return problem != NULL ? 503 : 200;
}

/* Keeps the Lease, the credential, the connections and the probes alive during a translation. */
static void on_progress(void *arg)
{
    struct controller *self = arg;
    uint64_t now = time_mono_ms();
    if (now < self->progress_ms) {
        return;
    }
    transfers_run(self->lease.api->multi, self->probes->fds, PROBE_FDS, 0);
    now = time_mono_ms();
    if (self->plugin != NULL) {
        plugin_step(self->plugin, now);
    }
    lease_step(&self->lease, is_eligible(self, now), now);
    probes_step(self->probes, on_probe, self);
    self->progress_ms = time_mono_ms() + TICK_MS;
}

/* Without a credential, the replicas share a random key through their Lease. */
static void choose_hash_key(struct controller *self, const struct options *options)
{
    const char *file = options->token_file != NULL ? options->token_file : options->key;
    char *credential = file != NULL ? read_text_file(file) : NULL;
    self->has_hash_key = credential != NULL && *credential != '\0';
    self->lease.keeps_hash_key = !self->has_hash_key;
    if (self->has_hash_key) {
        ledger_set_hash_key(&self->ledger, credential);
    }
    mem_free(credential);
}

void controller_run(const struct options *options, const struct remote *api,
                    const struct remote *nodes, struct probes *probes)
{
    signal(SIGPIPE, SIG_IGN);
    signal(SIGTERM, on_signal);
    signal(SIGINT, on_signal);
    struct controller self = {
        .model = kube_model_new(&options->model),
        .plugin = api->plugin,
        .probes = probes,
        .addresses = {.options = options, .namespace_ = options->model.own_namespace},
        .tier = {.nodes = nodes,
                 .node_count = options->servers.count,
                 .ledger = &self.ledger,
                 .hooks = &stored_hooks,
                 .arg = &self.stored},
        .stored = {.tier = &self.tier, .addresses = &self.addresses},
        .writer = {.tier = &self.tier},
        .settings = {.tier = &self.tier, .http3 = options->http3},
        .clean_ms = time_mono_ms() + CLEAN_MS,
    };
    self.stored.model = self.settings.model = self.model;
    services_init(&self.services, &options->model, api);
    self.sources = sources_new(options, api, self.model, &self.addresses, &self.services);
    schemas_init(&self.schemas, api, self.model);
    ledger_init(&self.ledger, options->model.managed_by, sources_kind_bit);
    reports_init(&self.reports, api, self.sources, self.model);
    if (options->namespaces.count > 0) {
        self.reports.event_namespace = options->model.own_namespace;
    }
    lease_init(&self.lease, options, api);
    choose_hash_key(&self, options);
    log_info("started", "version=%s kubernetes=%s lease=%s/%s", SKEIN_VERSION, api->url,
             self.lease.collection, self.lease.name);
    while (!stopping) {
        step(&self);
        uint64_t now = time_mono_ms();
        services_step(&self.services, now < self.lease.leads_until_ms, now);
        probes_step(probes, on_probe, &self);
        transfers_run(api->multi, probes->fds, PROBE_FDS, TICK_MS);
    }
    writer_end(&self.writer);
    settings_writer_want(&self.settings, NULL);
    tier_close(&self.tier);
    json_decref(self.stored.holdings);
    reports_deinit(&self.reports);
    services_deinit(&self.services);
    schemas_deinit(&self.schemas);
    sources_free(self.sources);
    lease_deinit(&self.lease);
    ledger_deinit(&self.ledger);
    kube_free(self.model);
    addresses_deinit(&self.addresses);
}
