/*
 * ACME in the status of Routes and Settings, and in metrics.
 */
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "node/control/acme/intermediates.h"
#include "node/control/acme/schedule.h"
#include "node/control/module/findings.h"
#include "node/control/ondemand/on_demand.h"
#include "node/control/status/status.h"

#include <utlist.h>

struct progress {
    Skein__RouteAcmeStatus__State state;
    const char *error; /* NULL: none */
    uint64_t next_ms;  /* 0: now or never */
    uint64_t failures;
    enum acme_cause cause; /* of the state Failed */
};

static const char *error_of(const json_t *record)
{
    return json_string_value(json_object_get(json_object_get(record, "retry"), "error"));
}

/* Adds what else an order waits for. An error is more important, and stays. */
static void add_waits(const struct acme *acme, const struct acme_target *target,
                      struct progress *progress)
{
    uint64_t now_ms = time_wall_ms();
    const char *cause = target->resumes ? text_at_or(target->record, "dns.waiting", NULL) : NULL;
    if (!target->is_exempt) {
        uint64_t end_ms =
            target->is_early ? 0 : acme_limit_time(acme, target->issuer, target->host, &cause);
        uint64_t quota_ms = now_ms + acme_quota_wait(acme, target->quota, now_ms);
        if (quota_ms >= end_ms && !target->is_prepaid) {
            end_ms = quota_ms;
            cause = "the namespace has used its quota of orders (Settings.acme.namespaceOrders)";
        }
        cause = end_ms > now_ms ? cause : NULL;
        progress->next_ms = MAX(progress->next_ms, end_ms);
    }
    if (acme_needs_check(acme, target)) {
        cause = text_at_or(target->record, "check.error", cause);
    }
    progress->error = progress->error != NULL ? progress->error : cause;
}

/* A rate limit may concern only the host's domain. */
static enum acme_cause cause_of_order(const json_t *retry)
{
    if (field_exists(retry, "providerFailed")) {
        return ACME_CAUSE_DNS_PROVIDER;
    }
    bool is_outage = field_exists(retry, "firstCaFailed") && !field_exists(retry, "retryAfter");
    return is_outage ? ACME_CAUSE_CA : ACME_CAUSE_HOST;
}

static struct progress progress_of(const struct acme *acme, const struct acme_target *target)
{
    uint64_t now_ms = time_wall_ms();
    if (target->denial != NULL) {
        return (struct progress){.state = SKEIN__ROUTE_ACME_STATUS__STATE__Blocked,
                                 .error = target->denial};
    }
    if (now_ms < target->renew_ms) {
        return (struct progress){.state = SKEIN__ROUTE_ACME_STATUS__STATE__Issued,
                                 .next_ms = target->renew_ms};
    }
    struct progress progress = {.error = text_at_or(target->record, "signing.error", NULL),
                                .next_ms = target->start_ms != UINT64_MAX ? target->start_ms : 0,
                                .cause = ACME_CAUSE_CLUSTER_CA};
    if (target->issuer != NULL) {
        const json_t *account = acme_account(acme, target->issuer);
        const json_t *record = target->is_edited ? NULL : target->record;
        const json_t *failed = error_of(account) != NULL ? account : record;
        progress.error = error_of(failed);
        progress.cause = failed == account ? ACME_CAUSE_ACCOUNT
                                           : cause_of_order(json_object_get(failed, "retry"));
        progress.failures = field_number(json_object_get(failed, "retry"), "failures");
        if (target->start_ms == UINT64_MAX) {
            progress.next_ms =
                MAX(acme_retry_time(acme, account), acme_retry_time(acme, target->record));
        }
    }
    progress.state = progress.error != NULL ? SKEIN__ROUTE_ACME_STATUS__STATE__Failed
                                            : SKEIN__ROUTE_ACME_STATUS__STATE__Pending;
    if (target->issuer != NULL) {
        add_waits(acme, target, &progress);
    }
    progress.next_ms = progress.next_ms > now_ms ? progress.next_ms : 0;
    return progress;
}

const char *acme_target_error(const struct acme *acme, const struct acme_target *target)
{
    const struct progress progress = progress_of(acme, target);
    bool is_under_way = progress.next_ms == 0 && progress.failures <= 1 &&
                        progress.cause != ACME_CAUSE_ACCOUNT && target->denial == NULL &&
                        (target->issuer == NULL || !acme_needs_check(acme, target) ||
                         !field_exists(target->record, "check"));
    return is_under_way ? NULL : progress.error;
}

/* A host that another certificate covers has the status of that one. */
static void reported_target(const struct acme *acme, const char *route_id, const char *host,
                            struct acme_target *ret_target)
{
    acme_target_of(acme, route_id, host, ret_target);
    struct acme_target cover;
    if (ret_target->cover[0] != '\0' &&
        acme_host_target(acme, ret_target->cover, ret_target->namespace_, &cover)) {
        *ret_target = cover;
    }
}

static Skein__Time *time_or_null(uint64_t wall_ms)
{
    return wall_ms != 0 ? status_time_new(wall_ms) : NULL;
}

static char *text_or_null(const json_t *record, const char *name)
{
    return field_exists(record, name) ? mem_strdup(text_of(json_object_get(record, name))) : NULL;
}

static void add_addresses(Skein__RouteAcmeStatus *status, json_t *addresses)
{
    const char *address;
    json_t *value;
    json_object_foreach(addresses, address, value)
    {
        char *message =
            mem_printf("%s%s %s", status->message,
                       status->n_points_to == 0 ? "; the host points to" : ",", address);
        mem_free(status->message);
        status->message = message;
        status->points_to = mem_grow(status->points_to, status->n_points_to + 1, sizeof(char *));
        status->points_to[status->n_points_to++] = mem_strdup(address);
    }
}

static Skein__RouteAcmeStatus *target_status(const struct acme *acme,
                                             const struct acme_target *target)
{
    const struct progress progress = progress_of(acme, target);
    Skein__RouteAcmeStatus *status = mem_new(sizeof(*status));
    skein__route_acme_status__init(status);
    status->has_state = true;
    status->state = progress.state;
    const char *slash = strchr(target->certificate_id, '/');
    status->certificate = slash != NULL ? mem_strdup(slash + 1) : NULL;
    status->not_after = time_or_null(target->not_after_ms);
    status->next_attempt = time_or_null(progress.next_ms);
    status->has_failures = progress.failures > 0;
    status->failures = (uint32_t)progress.failures;
    status->renewal_window_start = time_or_null(field_number(target->renewal, "start"));
    status->renewal_window_end = time_or_null(field_number(target->renewal, "end"));
    status->renewal_explanation = text_or_null(target->renewal, "explanation");
    status->renewal_info_error = text_or_null(target->renewal, "error");
    status->challenge = target->challenge != NULL ? mem_strdup(target->challenge) : NULL;
    status->dns_provider = target->provider != NULL ? mem_strdup(target->provider->name) : NULL;
    if (progress.error != NULL && target->request != NULL && target->host != NULL) {
        status->message = mem_printf("%s: %s", target->host, progress.error);
    } else if (progress.error != NULL) {
        status->message = mem_strdup(progress.error);
    } else if (target->is_on_demand && on_demand_awaits_ask(acme->control, target->host)) {
        status->message = mem_printf("waiting for the `ask` Backend to approve the name again; if "
                                     "it fails, Route %s has a warning",
                                     target->route_id);
    }
    if (target->annotation != NULL) {
        status->issuer = mem_strdup(record_key(target->annotation, ACME_ROOT_PREFIX) != NULL
                                        ? CLUSTER_CA_ISSUER
                                        : target->annotation);
    }
    if (progress.error != NULL && target->denial == NULL && target->issuer != NULL) {
        add_addresses(status, json_object_get(target->record, "pointsTo"));
    }
    return status;
}

static Skein__RouteAcmeStatus *host_status(const struct acme *acme, const char *route_id,
                                           const char *host)
{
    struct acme_target target;
    reported_target(acme, route_id, host, &target);
    return target_status(acme, &target);
}

static const char *label_of(const struct acme *acme, const char *route_id)
{
    return acme_route_find(acme, route_id)->uses_cluster_ca ? "cluster CA" : "ACME";
}

static char *warning_of(const char *label, const Skein__RouteAcmeStatus *status)
{
    return status->message != NULL ? mem_printf("%s: %s", label, status->message) : NULL;
}

static void report_route(const struct acme *acme, const struct object *route)
{
    Skein__RouteStatus *status = (Skein__RouteStatus *)route->message->status;
    status->acme = host_status(acme, route->id, NULL);
    const char *label = label_of(acme, route->id);
    status_warn(route, warning_of(label, status->acme));
    struct alias_warnings warnings = {.route = route};
    for (size_t i = 0; i < status->n_aliases; i++) {
        Skein__RouteAliasStatus *alias = status->aliases[i];
        alias->acme = host_status(acme, route->id, alias->host);
        char *text = alias->admitted ? warning_of(label, alias->acme) : NULL;
        alias_warnings_add(&warnings, alias->host, text);
        mem_free(text);
    }
    alias_warnings_finish(&warnings);
}

static void report_request(const struct acme *acme, const struct object *object)
{
    const Skein__Metadata *metadata = object->message->metadata;
    char id[ACME_ID_SIZE];
    (void)snprintf(id, sizeof(id), "%s/%c%s", metadata->namespace_, ACME_REQUEST_MARK,
                   metadata->name);
    if (acme_route_find(acme, id) != NULL) {
        Skein__CertificateStatus *status = (Skein__CertificateStatus *)object->message->status;
        status->acme = host_status(acme, id, NULL);
        status_warn(object,
                    status->acme->message != NULL ? mem_strdup(status->acme->message) : NULL);
    }
}

/* The Certificate of a single host shows the progress of its route or approval. */
static void report_generated(const struct acme *acme, const struct object *object)
{
    Skein__CertificateStatus *status = (Skein__CertificateStatus *)object->message->status;
    const char *namespace_ = object->message->metadata->namespace_;
    struct addr address;
    for (size_t i = 0; i < status->n_names && status->acme == NULL; i++) {
        const char *name = status->names[i];
        bool is_ipv6 =
            strchr(name, ':') != NULL && addr_parse_ip(name, strlen(name), &address) == RC_OK;
        char *host = is_ipv6 ? mem_printf("[%s]", name) : mem_strdup(name);
        struct acme_target target = {0};
        if (acme_host_target(acme, host, namespace_, &target)
                ? strcmp(target.certificate_id, object->id) == 0
                : target.denial != NULL && strcmp(target.namespace_, namespace_) == 0) {
            status->acme = target_status(acme, &target);
        }
        mem_free(host);
    }
}

/* Sums up a route's entry in `demand_errors` (mem_free). Returns NULL if it has none. */
static char *describe_demand(json_t *errors)
{
    void *first = json_object_iter(errors);
    return first != NULL
               ? mem_printf(
                     "on demand: orders for approved names fail (%zu), such as that for %s: %.300s",
                     json_object_size(errors), json_object_iter_key(first),
                     text_of(json_object_iter_value(first)))
               : NULL;
}

struct txt_summary {
    size_t count;      /* of the TXT values that may exist */
    size_t failed;     /* of those whose removal has failed */
    const char *error; /* of one of them */
};

static struct txt_summary summarize_txt(const struct acme *acme)
{
    struct txt_summary summary = {0};
    const char *id;
    json_t *record;
    json_object_foreach(acme->records.subsets[RECORDS_TXT], id, record)
    {
        summary.count++;
        summary.failed += error_of(record) != NULL;
        summary.error = summary.error != NULL ? summary.error : error_of(record);
    }
    return summary;
}

static void report_command(const struct acme *acme, const struct object *settings)
{
    const struct gossip_member *leader = acme_leader(acme);
    if (leader != NULL && acme_lacks_command(acme, leader)) {
        status_warn(settings, mem_strdup("ACME: a provider has command: true, but no ready node "
                                         "has the node setting acme.dnsCommand"));
    }
    const char *id;
    json_t *record;
    json_object_foreach(acme->records.subsets[RECORDS_COMMAND_OUTPUT], id, record)
    {
        if (error_of(record) != NULL && !field_exists(record, "unusedSince")) {
            status_warn(settings, mem_printf("ACME: acme.dnsCommand failed: %s",
                                             text_at(record, "commandOutput")));
            break;
        }
    }
}

static void report_providers(const struct acme *acme, const struct object *settings)
{
    for (size_t i = 0; i < acme->config->n_dns; i++) {
        const Skein__AcmeDns *provider = acme->config->dns[i];
        if (provider->rfc2136 != NULL && provider->rfc2136->secret == NULL) {
            status_warn(settings, mem_printf("ACME: dns[%zu] has no rfc2136.secret; a new name, "
                                             "server or keyName needs it again",
                                             i));
        }
    }
    const struct txt_summary txt = summarize_txt(acme);
    if (txt.error != NULL) {
        status_warn(settings, mem_printf("ACME: %s (TXT values whose removal has failed: %zu)",
                                         txt.error, txt.failed));
    }
}

static void warn_settings(void *settings, const char *text)
{
    status_warn(settings, mem_strdup(text));
}

static void report_cluster_ca(const struct acme *acme, const struct object *settings,
                              Skein__SettingsStatus *status)
{
    status->cluster_ca_root = cluster_ca_bundle(acme);
    const char *request = status->cluster_ca_root != NULL ? intermediates_request(acme) : NULL;
    status->cluster_ca_request = request != NULL ? mem_strdup(request) : NULL;
    intermediates_warn(acme, warn_settings, unconst(settings));
}

enum { ISSUER_LABEL_SIZE = NAME_MAX_BYTES + 16 };

/* Names a CA in a warning, or as the subject of a problem. */
static void label_issuer(const struct acme_issuer *issuer, bool is_subject,
                         char out[ISSUER_LABEL_SIZE])
{
    if (issuer->name != NULL) {
        (void)snprintf(out, ISSUER_LABEL_SIZE, is_subject ? "acme.issuers.%s" : "ACME issuer %s",
                       issuer->name);
    } else if (issuer != issuer->first) {
        (void)snprintf(out, ISSUER_LABEL_SIZE, is_subject ? "acme.fallback" : "ACME fallback");
    } else {
        (void)snprintf(out, ISSUER_LABEL_SIZE, is_subject ? "acme" : "ACME");
    }
}

static void report_settings(const struct acme *acme, const struct object *settings)
{
    Skein__SettingsStatus *status = (Skein__SettingsStatus *)settings->message->status;
    if (status == NULL) {
        status = mem_new(sizeof(*status));
        skein__settings_status__init(status);
        settings->message->status = &status->base;
    }
    if (acme->cluster_ca != NULL) {
        report_cluster_ca(acme, settings, status);
    }
    if (acme->config == NULL) {
        return;
    }
    const struct gossip_member *leader = acme_leader(acme);
    status->acme_node = leader != NULL ? mem_strdup(leader->name) : NULL;
    status->acme_account = text_or_null(acme_account(acme, acme->issuers), "url");
    for (size_t i = 0; i < acme->issuer_count; i++) {
        const json_t *account = acme_account(acme, &acme->issuers[i]);
        const Skein__AcmeEab *eab = acme->issuers[i].config.eab;
        char label[ISSUER_LABEL_SIZE];
        label_issuer(&acme->issuers[i], false, label);
        if (error_of(account) != NULL) {
            status_warn(settings, mem_printf("%s: %s", label, error_of(account)));
        } else if (text_at_is(account, "registered", acme->config_digest) &&
                   acme->issuers[i].config.profile != NULL &&
                   field_number(account, "unlistedProfile") != 0) {
            status_warn(settings, mem_printf("%s: the CA does not list the profile %s", label,
                                             acme->issuers[i].config.profile));
        } else if (!field_exists(account, "url") && eab != NULL && eab->hmac_key == NULL) {
            status_warn(settings, mem_printf("%s: a new eab.keyId needs its eab.hmacKey", label));
        }
    }
    report_providers(acme, settings);
    report_command(acme, settings);
}

void acme_status(const void *self, const struct object *object)
{
    const struct acme *acme = self;
    if (object->kind->descriptor == &skein__route__descriptor) {
        if (acme_route_find(acme, object->id) != NULL) {
            report_route(acme, object);
        }
        status_warn(object, describe_demand(json_object_get(acme->demand_errors, object->id)));
    } else if (certificate_request_of(object) != NULL) {
        report_request(acme, object);
    } else if (acme_issuer(object) != NULL) {
        report_generated(acme, object);
    } else if (object->kind->descriptor == &skein__settings__descriptor &&
               (acme->config != NULL || acme->cluster_ca != NULL)) {
        report_settings(acme, object);
    }
}

void acme_explain(const void *self, json_t *explanation)
{
    const struct acme *acme = self;
    const char *route_id = text_at(explanation, "route");
    if (!text_at_is(explanation, "scheme", "https") || acme_route_find(acme, route_id) == NULL) {
        return;
    }
    Skein__RouteAcmeStatus *status =
        host_status(acme, route_id, text_at(explanation, "matchedHost"));
    const char *state = protobuf_c_enum_descriptor_get_value(
                            &skein__route_acme_status__state__descriptor, (int)status->state)
                            ->name;
    json_t *step = json_sprintf("the %s certificate is %s%s%s%s%s", label_of(acme, route_id), state,
                                status->challenge != NULL ? ", with the challenge " : "",
                                status->challenge != NULL ? status->challenge : "",
                                status->message != NULL ? ": " : "",
                                status->message != NULL ? status->message : "");
    (void)json_array_append_new(json_object_get(explanation, "steps"), step);
    message_free(&status->base);
}

void acme_route_clear_error(struct acme *acme, struct acme_route *route)
{
    if (route->error != NULL) {
        DL_DELETE(acme->failing[route->cause], route);
        MEM_FREE(route->error);
    }
}

void acme_route_update(struct acme *acme, struct acme_route *route)
{
    static const int urgency[] = {
        [SKEIN__ROUTE_ACME_STATUS__STATE__Issued] = 0,
        [SKEIN__ROUTE_ACME_STATUS__STATE__Pending] = 1,
        [SKEIN__ROUTE_ACME_STATUS__STATE__Blocked] = 2,
        [SKEIN__ROUTE_ACME_STATUS__STATE__Failed] = 3,
    };
    const Skein__RouteSpec *spec = route->is_request ? NULL : acme_route_spec(acme, route->id);
    size_t count = spec != NULL ? spec->n_aliases + 1 : 1;
    acme_route_clear_error(acme, route);
    route->state = SKEIN__ROUTE_ACME_STATUS__STATE__Issued;
    for (size_t number = 0; number < count && route->error == NULL; number++) {
        struct acme_target target;
        reported_target(acme, route->id, acme_host_at(spec, number), &target);
        const struct progress progress = progress_of(acme, &target);
        if (urgency[progress.state] > urgency[route->state]) {
            route->state = progress.state;
        }
        /* No metric counts requests, so a blocked one must be a problem too. */
        if (progress.state == SKEIN__ROUTE_ACME_STATUS__STATE__Failed ||
            (route->is_request && target.denial != NULL)) {
            route->error = mem_printf("%s: %.300s", target.host != NULL ? target.host : target.name,
                                      progress.error);
            route->cause = progress.cause;
            DL_APPEND(acme->failing[route->cause], route);
        }
    }
}

/* The routes that a service fails are one problem. The CA may be right to fail a single one. */
static void find_failing_routes(const struct acme *acme, struct findings *findings)
{
    static const struct problem_finding services[ACME_CAUSES] = {
        [ACME_CAUSE_CA] = {.code = PROBLEM_IssuerFailing, .kind = "Cluster", .subject = "acme"},
        [ACME_CAUSE_CLUSTER_CA] = {.code = PROBLEM_IssuerFailing,
                                   .kind = "Cluster",
                                   .subject = "clusterCa"},
        [ACME_CAUSE_DNS_PROVIDER] = {.code = PROBLEM_DnsProviderFailing,
                                     .kind = "Settings",
                                     .subject = "default"},
    };
    for (enum acme_cause cause = 0; cause < ACME_CAUSES; cause++) {
        const struct acme_route *route = cause != ACME_CAUSE_ACCOUNT ? acme->failing[cause] : NULL;
        if (route != NULL && cause != ACME_CAUSE_HOST &&
            (cause != ACME_CAUSE_CA || route->next != NULL)) {
            findings_add(findings, &services[cause], "orders fail, such as that for %s",
                         route->error);
            continue;
        }
        for (; route != NULL; route = route->next) {
            char id[ACME_ID_SIZE];
            (void)snprintf(id, sizeof(id), "%s/%s", route->namespace_,
                           strchr(route->id, '/') + 1 + route->is_request);
            const struct problem_finding finding = {.code = PROBLEM_OrderFailing,
                                                    .kind =
                                                        route->is_request ? "Certificate" : "Route",
                                                    .subject = id};
            findings_add(findings, &finding, "no certificate is issued for %s", route->error);
        }
    }
}

/* One problem for each route, because customers leave without notice. */
static void find_failing_demand(const struct acme *acme, struct findings *findings)
{
    const char *id;
    json_t *errors;
    json_object_foreach(acme->demand_errors, id, errors)
    {
        const struct problem_finding finding = {
            .code = PROBLEM_OrderFailing, .kind = "Route", .subject = id};
        char *text = describe_demand(errors);
        findings_add(findings, &finding, "%s", text);
        mem_free(text);
    }
}

static void find_intermediate(void *findings, const char *text)
{
    const struct problem_finding finding = {
        .code = PROBLEM_TlsMaterialOutdated, .kind = "Settings", .subject = "default"};
    findings_add(findings, &finding, "%s", text);
}

void acme_problems(void *self, struct findings *findings)
{
    const struct acme *acme = self;
    for (size_t i = 0; acme->config != NULL && i < acme->issuer_count; i++) {
        const char *error = error_of(acme_account(acme, &acme->issuers[i]));
        char subject[ISSUER_LABEL_SIZE];
        label_issuer(&acme->issuers[i], true, subject);
        const struct problem_finding finding = {
            .code = PROBLEM_IssuerFailing,
            .kind = "Cluster",
            .subject = subject,
            .severity = acme->account_users > 0 ? SEVERITY_WARNING : SEVERITY_NOTICE};
        if (error != NULL) {
            findings_add(findings, &finding, "%s", error);
        }
    }
    find_failing_routes(acme, findings);
    find_failing_demand(acme, findings);
    if (acme->cluster_ca != NULL) {
        intermediates_warn(acme, find_intermediate, findings);
    }
    const char *error = summarize_txt(acme).error;
    if (error != NULL) {
        const struct problem_finding finding = {
            .code = PROBLEM_DnsProviderFailing, .kind = "Settings", .subject = "default"};
        findings_add(findings, &finding, "a TXT value cannot be removed: %s", error);
    }
}

static void challenge_metrics(const struct acme *acme, struct buf *out)
{
    static const char *const steps[ACME_DNS_STEPS] = {
        [ACME_DNS_LOOKUP] = "lookup",
        [ACME_DNS_UPDATE] = "update",
        [ACME_DNS_PROPAGATION] = "propagation",
        [ACME_DNS_CLEANUP] = "cleanup",
    };
    text_family(out, "skein_acme_validations_total", "counter",
                "Validations by the CA for the orders of this node.");
    for (size_t i = 0; i < ACME_CHALLENGE_TYPES; i++) {
        const char *type = acme_challenge_types[i];
        text_sample(out, "skein_acme_validations_total",
                    TEXT_LABELS("challenge", type, "result", "valid"), acme->validations[i][true]);
        text_sample(out, "skein_acme_validations_total",
                    TEXT_LABELS("challenge", type, "result", "failed"),
                    acme->validations[i][false]);
    }
    text_family(out, "skein_acme_dns_errors_total", "counter",
                "Failed steps of DNS-01 challenges on this node.");
    for (size_t i = 0; i < ACME_DNS_STEPS; i++) {
        text_sample(out, "skein_acme_dns_errors_total", TEXT_LABELS("step", steps[i]),
                    acme->dns_errors[i]);
    }
    text_gauge(out, "skein_acme_dns_records", "TXT values that the cluster has yet to remove.",
               summarize_txt(acme).count);
}

void acme_metrics(const void *self, struct buf *out)
{
    const struct acme *acme = self;
    static const char *const states[] = {
        [SKEIN__ROUTE_ACME_STATUS__STATE__Pending] = "pending",
        [SKEIN__ROUTE_ACME_STATUS__STATE__Issued] = "issued",
        [SKEIN__ROUTE_ACME_STATUS__STATE__Failed] = "failed",
        [SKEIN__ROUTE_ACME_STATUS__STATE__Blocked] = "blocked",
    };
    text_family(out, "skein_acme_routes", "gauge",
                "Routes with tls.acme or tls.clusterCa, by state.");
    for (size_t i = 0; i < ARRAY_LEN(states); i++) {
        text_sample(out, "skein_acme_routes", TEXT_LABELS("state", states[i]),
                    acme->route_counts[i]);
    }
    text_family(out, "skein_acme_orders_total", "counter", "ACME order attempts by this node.");
    text_sample(out, "skein_acme_orders_total", TEXT_LABELS("result", "issued"), acme->issued);
    text_sample(out, "skein_acme_orders_total", TEXT_LABELS("result", "failed"), acme->failed);
    text_family(out, "skein_acme_renewal_checks_total", "counter",
                "Requests for ACME renewal information by this node.");
    text_sample(out, "skein_acme_renewal_checks_total", TEXT_LABELS("result", "ok"),
                acme->renewal_checks_ok);
    text_sample(out, "skein_acme_renewal_checks_total", TEXT_LABELS("result", "failed"),
                acme->renewal_checks_failed);
    text_gauge(out, "skein_acme_leader", "1 on the node that orders certificates.",
               acme->is_leader && acme->config != NULL);
    text_gauge(out, "skein_acme_challenges", "ACME challenges that this node responds to.",
               json_object_size(acme->records.subsets[RECORDS_CHALLENGED]));
    challenge_metrics(acme, out);
}
