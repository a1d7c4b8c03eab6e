/*
 * Which node orders, what is due, and when. Every node computes this from replicated state.
 */
#include "node/base/ascii.h"
#include "node/base/capability.h"
#include "node/base/host_address.h"
#include "node/base/timesrc.h"
#include "node/control/acme/acme.h"
#include "node/control/acme/protocol.h"
#include "node/control/cluster/facts.h"
#include "node/control/status/status.h"
#include "node/tls/crypto.h"
#include "proto/compat/unknown.h"
#include "proto/validate/validate.h"

enum { DEFAULT_RETRY_MS = 5 * 60 * 1000 };
enum { EXPIRED_ATTEMPTS = 3 /* later attempts for an expired certificate use the quota */ };
enum { PREPAID_ORDERS_MAX = 2 /* one more at the first CA, and one at the fallback */ };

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
    if (strlen(prefix) + strlen(host) > NAME_LONG_MAX_BYTES || host[0] == '[') {
        acme_digest(host, strlen(host), digest);
        host = digest;
        prefix = is_wildcard ? "acme-wildcard-" : prefix;
    }
    (void)snprintf(out, ACME_ID_SIZE, "%s/%s%s", namespace_, prefix, host);
}

const json_t *acme_account(const struct acme *acme, const struct acme_issuer *issuer)
{
    return json_object_get(acme->records.by_id, issuer->account_id);
}

uint64_t acme_retry_interval(const Skein__Acme *config)
{
    return duration_ms(config->retry_interval, DEFAULT_RETRY_MS);
}

static const struct acme_issuer *find_issuer(const struct acme *acme, const char *directory)
{
    for (size_t i = 0; i < acme->issuer_count; i++) {
        if (strcmp(directory, acme->issuers[i].config.directory) == 0) {
            return &acme->issuers[i];
        }
    }
    return NULL;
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
    target->annotation = issuer;
    target->issued_by = target->issuer != NULL ? find_issuer(acme, issuer) : NULL;
    if (target->issuer == NULL && text_at_is(cluster_ca_root(acme), "id", issuer)) {
        target->renew_ms = cluster_ca_renewal_time(
            acme, ((const Skein__CertificateSpec *)object->message->spec)->chain, view.info);
    } else if (target->issued_by != NULL) {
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
    if (!is_required && (config->challenge != SKEIN__ACME__CHALLENGE__Auto ||
                         host_address_parse(target->host, NULL))) {
        return;
    }
    const char *denial = NULL;
    const Skein__AcmeDns *provider =
        acme_dns_select(config, target->namespace_, target->host, &denial);
    if (provider != NULL && !acme_holds_claim(acme, target->route_id, target->host)) {
        denial = "another namespace has the oldest claim on this host, and only it may use DNS-01";
    } else if (provider != NULL && target->host[0] == '*') {
        denial = wildcard_denial(acme->wildcards, config, target->namespace_, target->host, false);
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

/* Selects the CA that can start first. Among equals, it prefers one that has an order to resume,
 * and then the first. */
static void select_issuer(const struct acme *acme, struct acme_target *target)
{
    uint64_t now_ms = time_wall_ms();
    const json_t *order = json_object_get(target->record, "order");
    bool is_open = order != NULL && challenge_can_resume(acme, target) &&
                   (!field_exists(order, "expires") || now_ms < field_number(order, "expires"));
    bool renews = is_renewal(target, now_ms);
    for (size_t i = 0; i < acme->issuer_count; i++) {
        const struct acme_issuer *issuer = &acme->issuers[i];
        bool resumes =
            is_open && text_at_is(order, "account", text_at(acme_account(acme, issuer), "url"));
        uint64_t start_ms = acme_order_time(acme, issuer, target, !resumes && !renews);
        start_ms = start_ms > now_ms ? start_ms : 0;
        if (i == 0 || start_ms < target->start_ms || (resumes && start_ms == target->start_ms)) {
            target->issuer = issuer;
            target->start_ms = start_ms;
            target->resumes = resumes;
        }
    }
    target->is_exempt = target->resumes || renews;
    target->is_prepaid = acme->issuer_count > 1 &&
                         integer_at(target->record, "retry.firstCaFailed") != 0 &&
                         field_number(target->record, "prepaid") < PREPAID_ORDERS_MAX;
}

void acme_target_of(const struct acme *acme, const char *route_id, const char *host,
                    struct acme_target *ret_target)
{
    struct acme_target *target = ret_target;
    const struct acme_route *route = acme_route_find(acme, route_id);
    *target = (struct acme_target){.route_id = route_id, .namespace_ = route->namespace_};
    if (acme->config == NULL && !route->uses_cluster_ca) {
        target->denial = ACME_NO_CA_TEXT;
        return;
    }
    target->denial = acme_route_denial(acme, route_id, host, &target->host);
    if (target->denial != NULL) {
        return;
    }
    (void)snprintf(target->record_id, ACME_ID_SIZE, "host/%s/%s", target->namespace_, target->host);
    (void)snprintf(target->renewal_id, ACME_ID_SIZE, "renewal/%s/%s", target->namespace_,
                   target->host);
    acme_certificate_id(target->namespace_, target->host, target->certificate_id);
    target->record = json_object_get(acme->records.by_id, target->record_id);
    if (route->uses_cluster_ca) {
        cluster_ca_target(acme, target);
        inspect_certificate(acme, target);
        return;
    }
    target->issuer = acme->issuers;
    select_provider(acme, target);
    inspect_certificate(acme, target);
    select_issuer(acme, target);
    target->challenge = select_challenge(acme, target);
    target->uses_dns = strcmp(target->challenge, ACME_DNS_01) == 0;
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

static uint64_t handovers_of(const struct acme *acme)
{
    return field_number(acme_account(acme, acme->issuers), "handovers");
}

/* A leader that cannot reach the CA counts a handover, which selects the next candidate. Returns
 * the first one from there on that has the capability, or NULL, and how many it has skipped. */
static const struct gossip_member *first_capable(const struct acme *acme,
                                                 enum capability capability, size_t *ret_skipped)
{
    const struct gossip_member *candidates[GOSSIP_MEMBERS_MAX];
    size_t count = list_candidates(acme, candidates);
    for (size_t i = 0; i < count; i++) {
        const struct gossip_member *member = candidates[(handovers_of(acme) + i) % count];
        if (version_supports(member->version, capability)) {
            *ret_skipped = i;
            return member;
        }
    }
    return NULL;
}

const struct gossip_member *acme_leader(const struct acme *acme)
{
    size_t skipped = 0;
    return first_capable(acme, CAPABILITY_ACME, &skipped);
}

const struct gossip_member *acme_signer(const struct acme *acme)
{
    size_t skipped = 0;
    bool is_new = acme->cluster_ca->n_intermediates > 0;
    return first_capable(acme, is_new ? CAPABILITY_REQUESTED_CERTS : CAPABILITY_ISSUERS, &skipped);
}

uint64_t acme_handovers_to_self(const struct acme *acme)
{
    const Skein__Acme *config = acme->config;
    bool needs_issuers = config != NULL && (config->fallback != NULL || config->profile != NULL ||
                                            config->check_hosts || config->has_account_orders ||
                                            acme->address_routes > 0);
    if (config == NULL || (config->n_dns == 0 && !needs_issuers)) {
        return 0;
    }
    size_t skipped = 0;
    const struct gossip_member *member =
        first_capable(acme, needs_issuers ? CAPABILITY_ISSUERS : CAPABILITY_ACME_DNS, &skipped);
    return member != NULL && skipped > 0 && member->is_self ? handovers_of(acme) + skipped : 0;
}

uint64_t acme_retry_time(const struct acme *acme, const json_t *record)
{
    const json_t *retry = json_object_get(record, "retry");
    if (find_issuer(acme, text_at(retry, "directory")) == NULL) {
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
