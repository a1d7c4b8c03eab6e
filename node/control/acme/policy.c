/*
 * Which node orders, what is due, and when. Every node computes this from replicated state.
 */
#include "node/base/ascii.h"
#include "node/base/capability.h"
#include "node/base/timesrc.h"
#include "node/control/acme/acme.h"
#include "node/control/acme/protocol.h"
#include "node/control/cluster/facts.h"
#include "node/control/status/status.h"
#include "node/tls/crypto.h"
#include "proto/compat/unknown.h"
#include "proto/validate/validate.h"

enum { ORDER_COST = 1000, DEFAULT_ORDERS = 30, DEFAULT_WINDOW_MS = 3 * 3600 * 1000 };
enum { EXPIRED_ATTEMPTS = 3 /* later attempts for an expired certificate use the quota */ };

const char *const acme_challenge_types[] = {ACME_HTTP_01, ACME_TLS_ALPN_01, ACME_DNS_01};

void acme_digest(const void *bytes, size_t len, char out[ACME_DIGEST_SIZE])
{
    uint8_t digest[SHA256_BYTES];
    crypto_sha256(bytes, len, digest);
    *hex_encode(digest, ACME_DIGEST_SIZE / 2, out) = '\0';
}

void acme_certificate_id(const char *namespace_, const char *host, char out[ACME_ID_SIZE])
{
    char digest[ACME_DIGEST_SIZE];
    bool is_wildcard = strncmp(host, "*.", 2) == 0;
    const char *prefix = is_wildcard ? "acme-wildcard." : "acme.";
    host += is_wildcard ? 2 : 0;
    if (strlen(prefix) + strlen(host) > NAME_LONG_MAX_BYTES) {
        acme_digest(host, strlen(host), digest);
        host = digest;
        prefix = is_wildcard ? "acme-wildcard-" : prefix;
    }
    (void)snprintf(out, ACME_ID_SIZE, "%s/%s%s", namespace_, prefix, host);
}

const json_t *acme_account(const struct acme *acme)
{
    return json_object_get(acme->records.by_id, acme->account_id);
}

static void inspect_certificate(const struct acme *acme, struct acme_target *target)
{
    const struct object *object =
        objects_find(acme->control->objects, kind_by_name("Certificate"), target->certificate_id);
    if (object == NULL) {
        return;
    }
    const char *issuer = acme_issuer(object);
    if (issuer == NULL) {
        target->denial =
            "an uploaded Certificate has the name that ACME needs; delete or rename it";
        return;
    }
    if (object_support(&object->message->base) != SUPPORT_FULL) {
        target->denial = "the Certificate has fields of a newer version, which a renewal on this "
                         "node would lose; upgrade the node";
        return;
    }
    struct routing_cert_view view;
    if (!routing_cert_view(acme->control->routing, object->id, &view) || view.info == NULL ||
        view.info->not_before < 0 || view.info->not_after <= view.info->not_before) {
        return;
    }
    target->not_after_ms = (uint64_t)view.info->not_after * 1000;
    if (strcmp(issuer, acme->config->directory) == 0) {
        const json_t *renewal = json_object_get(acme->records.by_id, target->renewal_id);
        target->chain = ((const Skein__CertificateSpec *)object->message->spec)->chain;
        target->fingerprint = view.info->fingerprint;
        target->renewal = text_at_is(renewal, "certificate", target->fingerprint) ? renewal : NULL;
        target->renew_ms = renewal_time(view.info, target->renewal);
    }
}

/* The quota limits new hosts, and the backoff limits renewals. A tenant can upload a Certificate
 * with the annotation, so only the certificate that the record names makes an order a renewal. */
static bool is_renewal(const struct acme_target *target, uint64_t now_ms)
{
    const json_t *issued = json_object_get(target->record, "issued");
    const json_t *retry = json_object_get(target->record, "retry");
    if (target->fingerprint == NULL ||
        (now_ms >= target->not_after_ms && field_number(retry, "failures") >= EXPIRED_ATTEMPTS)) {
        return false;
    }
    /* Version 0.2 left only a `retry` without an error after a successful order. */
    return issued != NULL ? text_at_is(issued, "fingerprint", target->fingerprint)
                          : retry != NULL && !field_exists(retry, "error");
}

const Skein__RouteSpec *acme_route_spec(const struct acme *acme, const char *route_id)
{
    const struct object *route =
        objects_find(acme->control->objects, kind_by_name("Route"), route_id);
    return (const Skein__RouteSpec *)route->message->spec;
}

/* With DNS-01 the CA does not check that the host points at the cluster, so only these checks keep
 * a tenant from the names of others. */
static void select_provider(const struct acme *acme, struct acme_target *target)
{
    const Skein__Acme *config = acme->config;
    bool is_required = acme_dns_is_required(config, target->host);
    if (!is_required && config->challenge != SKEIN__ACME__CHALLENGE__Auto) {
        return;
    }
    const char *denial = NULL;
    const Skein__AcmeDns *provider =
        acme_dns_select(config, target->namespace_, target->host, &denial);
    if (provider != NULL &&
        !acme_holds_claim(acme->control->routing, target->route_id, target->host)) {
        denial = "another namespace has the oldest claim on this host, and only it may use DNS-01";
    } else if (provider != NULL && target->host[0] == '*') {
        denial = wildcard_denial(acme->wildcards, config, target->namespace_, target->host);
    }
    target->provider = denial == NULL ? provider : NULL;
    target->denial = is_required ? denial : NULL;
}

/* An order cannot continue with a provider that has changed, or with a type that is ruled out. */
static bool challenge_can_resume(const struct acme *acme, const struct acme_target *target)
{
    if (!text_at_is(target->record, "type", ACME_DNS_01)) {
        return !acme_dns_is_required(acme->config, target->host);
    }
    return target->provider != NULL &&
           text_at_is(target->record, "dns.config", acme->config_digest);
}

/* Under Auto, the record has the type that worked last, or the one to try after a failure. */
static const char *select_challenge(const struct acme *acme, const struct acme_target *target)
{
    const char *stored = NULL;
    for (size_t i = 0; i < ACME_CHALLENGE_TYPES; i++) {
        if (text_at_is(target->record, "type", acme_challenge_types[i])) {
            stored = acme_challenge_types[i];
        }
    }
    if (target->resumes && stored != NULL) {
        return stored;
    }
    if (acme_dns_is_required(acme->config, target->host)) {
        return ACME_DNS_01;
    }
    if (acme->config->challenge != SKEIN__ACME__CHALLENGE__Auto) {
        return acme->config->challenge == SKEIN__ACME__CHALLENGE__TlsAlpn01 ? ACME_TLS_ALPN_01
                                                                            : ACME_HTTP_01;
    }
    if (target->provider == NULL) {
        return stored != NULL && strcmp(stored, ACME_DNS_01) != 0 ? stored : ACME_HTTP_01;
    }
    const json_t *retry = json_object_get(target->record, "retry");
    bool failed_before_edit =
        field_exists(retry, "error") && !text_at_is(retry, "config", acme->config_digest);
    return stored == NULL || failed_before_edit ? ACME_DNS_01 : stored;
}

void acme_target_of(const struct acme *acme, const char *route_id, const char *host,
                    struct acme_target *ret_target)
{
    struct acme_target *target = ret_target;
    *target = (struct acme_target){.route_id = route_id,
                                   .namespace_ = text_of(json_object_get(acme->routes, route_id))};
    if (acme->config == NULL) {
        target->denial = ACME_NO_CA_TEXT;
        return;
    }
    target->denial = acme_route_denial(acme->control->routing, route_id, host, &target->host);
    if (target->denial != NULL) {
        return;
    }
    (void)snprintf(target->record_id, ACME_ID_SIZE, "host/%s/%s", target->namespace_, target->host);
    (void)snprintf(target->renewal_id, ACME_ID_SIZE, "renewal/%s/%s", target->namespace_,
                   target->host);
    acme_certificate_id(target->namespace_, target->host, target->certificate_id);
    target->record = json_object_get(acme->records.by_id, target->record_id);
    const json_t *order = json_object_get(target->record, "order");
    uint64_t now_ms = time_wall_ms();
    select_provider(acme, target);
    target->resumes = order != NULL && challenge_can_resume(acme, target) &&
                      text_at_is(order, "account", text_at(acme_account(acme), "url")) &&
                      (!field_exists(order, "expires") || now_ms < field_number(order, "expires"));
    target->challenge = select_challenge(acme, target);
    inspect_certificate(acme, target);
    target->is_exempt = target->resumes || is_renewal(target, now_ms);
}

static bool can_lead(const struct gossip *core, const struct gossip_member *member)
{
    const void *value;
    size_t len;
    return status_is_running(member) && version_supports(member->version, CAPABILITY_ACME) &&
           !gossip_fact_find(core, member->id, FACT_ACME_ABSTAINS, "", 0, &value, &len);
}

static int compare_members(const void *left, const void *right)
{
    uint64_t a = (*(const struct gossip_member *const *)left)->id;
    uint64_t b = (*(const struct gossip_member *const *)right)->id;
    return (a > b) - (a < b);
}

bool acme_lacks_command(const struct acme *acme, const struct gossip_member *member)
{
    const void *value;
    size_t len;
    bool is_needed = false;
    for (size_t i = 0; acme->config != NULL && i < acme->config->n_dns; i++) {
        is_needed |= acme->config->dns[i]->command != 0;
    }
    return is_needed && !gossip_fact_find(acme->control->core, member->id, FACT_ACME_COMMAND, "", 0,
                                          &value, &len);
}

static size_t list_candidates(const struct acme *acme,
                              const struct gossip_member *candidates[GOSSIP_MEMBERS_MAX])
{
    const struct gossip *core = acme->control->core;
    size_t count = 0;
    for (size_t i = 0; i < gossip_member_count(core) && count < GOSSIP_MEMBERS_MAX; i++) {
        if (can_lead(core, gossip_member_at(core, i))) {
            candidates[count++] = gossip_member_at(core, i);
        }
    }
    size_t equipped = 0;
    for (size_t i = 0; i < count; i++) {
        if (!acme_lacks_command(acme, candidates[i])) {
            candidates[equipped++] = candidates[i];
        }
    }
    count = equipped > 0 ? equipped : count;
    qsort(candidates, count, sizeof(*candidates), compare_members);
    return count;
}

/* A leader that cannot reach the CA counts a handover, which selects the next candidate. */
const struct gossip_member *acme_leader(const struct acme *acme)
{
    const struct gossip_member *candidates[GOSSIP_MEMBERS_MAX];
    size_t count = list_candidates(acme, candidates);
    return count > 0 ? candidates[field_number(acme_account(acme), "handovers") % count] : NULL;
}

uint64_t acme_handovers_to_self(const struct acme *acme)
{
    if (acme->config == NULL || acme->config->n_dns == 0) {
        return 0;
    }
    const struct gossip_member *candidates[GOSSIP_MEMBERS_MAX];
    size_t count = list_candidates(acme, candidates);
    uint64_t handovers = field_number(acme_account(acme), "handovers");
    for (size_t i = 0; i < count; i++) {
        const struct gossip_member *member = candidates[(handovers + i) % count];
        if (version_supports(member->version, CAPABILITY_ACME_DNS)) {
            return i > 0 && member->is_self ? handovers + i : 0;
        }
    }
    return 0;
}

uint64_t acme_retry_time(const struct acme *acme, const json_t *record)
{
    const json_t *retry = json_object_get(record, "retry");
    if (acme->config == NULL || !text_at_is(retry, "directory", acme->config->directory)) {
        return 0;
    }
    uint64_t backoff_ms =
        text_at_is(retry, "config", acme->config_digest) ? field_number(retry, "at") : 0;
    /* Version 0.2 stored every Retry-After here, but only a host's rate limit outlasts an edit. */
    static const char refusal[] = "the CA responded with 4";
    const char *error = text_at(retry, "error");
    bool binds = field_exists(record, "host") && strncmp(error, refusal, strlen(refusal)) == 0 &&
                 strstr(error, " rateLimited") != NULL;
    return binds ? MAX(backoff_ms, field_number(retry, "retryAfter")) : backoff_ms;
}

/* ---- the quota: a token bucket per namespace ---- */

static uint64_t quota_size(const Skein__Acme *config)
{
    uint64_t orders = config != NULL ? config->namespace_orders : 0;
    return (orders != 0 ? orders : DEFAULT_ORDERS) * ORDER_COST;
}

static uint64_t quota_window(const Skein__Acme *config)
{
    uint64_t ms =
        config != NULL && config->namespace_window != NULL ? config->namespace_window->ms : 0;
    return ms != 0 ? ms : DEFAULT_WINDOW_MS;
}

static const char *quota_id(const char *namespace_, char out[ACME_ID_SIZE])
{
    (void)snprintf(out, ACME_ID_SIZE, "quota/%s", namespace_);
    return out;
}

uint64_t acme_quota_used(const struct acme *acme, const char *namespace_, uint64_t now_ms)
{
    char id[ACME_ID_SIZE];
    const json_t *record = json_object_get(acme->records.by_id, quota_id(namespace_, id));
    uint64_t size = quota_size(acme->config), window_ms = quota_window(acme->config);
    uint64_t used = MIN(field_number(record, "used"), size);
    uint64_t elapsed_ms = now_ms - MIN(field_number(record, "at"), now_ms);
    uint64_t refilled = MIN(elapsed_ms, window_ms) * size / window_ms;
    return used - MIN(used, refilled);
}

uint64_t acme_quota_wait(const struct acme *acme, const char *namespace_, uint64_t now_ms)
{
    uint64_t size = quota_size(acme->config);
    uint64_t needed = acme_quota_used(acme, namespace_, now_ms) + ORDER_COST;
    return needed > size ? (needed - size) * quota_window(acme->config) / size + 1 : 0;
}

void acme_quota_charge(const struct acme *acme, const char *namespace_, json_t *changes)
{
    char id[ACME_ID_SIZE];
    uint64_t now_ms = time_wall_ms();
    json_t *record = json_object();
    field_set_number(record, "used", acme_quota_used(acme, namespace_, now_ms) + ORDER_COST);
    field_set_number(record, "at", now_ms);
    (void)json_object_set_new(changes, quota_id(namespace_, id), record);
}
