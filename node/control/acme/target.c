/*
 * Which certificate a host or a request needs, from which CA, and when. Every node computes this
 * from replicated state.
 */
#include "node/base/host_address.h"
#include "node/base/timesrc.h"
#include "node/control/acme/acme.h"
#include "node/control/acme/intermediates.h"
#include "node/control/acme/protocol.h"
#include "proto/compat/unknown.h"
#include "proto/selector.h"

enum { EXPIRED_ATTEMPTS = 3 /* later attempts for an expired certificate use the quota */ };
enum { PREPAID_ORDERS_MAX = 2 /* one more at the first CA, and one at the fallback */ };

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

/* ---- the present certificate ---- */

static const struct acme_issuer *find_alternative(const struct acme_issuer *first,
                                                  const char *directory)
{
    for (size_t i = 0; first != NULL && i < first->alternatives; i++) {
        if (strcmp(directory, first[i].config.directory) == 0) {
            return &first[i];
        }
    }
    return NULL;
}

/* Leaves renew_ms at 0 for a certificate of another CA. */
static void plan_renewal(const struct acme *acme, struct acme_target *target,
                         const struct tls_cert_info *info, const char *chain)
{
    target->issued_by = find_alternative(target->issuer, target->annotation);
    if (target->issuer == NULL && text_at_is(cluster_ca_root(acme), "id", target->annotation)) {
        target->renew_ms = cluster_ca_renewal_time(acme, chain, info);
    } else if (target->issued_by != NULL) {
        const json_t *renewal = json_object_get(acme->records.by_id, target->renewal_id);
        target->chain = chain;
        target->fingerprint = info->fingerprint;
        target->renewal = text_at_is(renewal, "certificate", target->fingerprint) ? renewal : NULL;
        target->renew_ms = renewal_time(info, target->renewal);
    }
}

static bool is_for_request(const json_t *record, const Skein__CertificateRequest *request)
{
    json_t *leaf = acme_request_leaf(request);
    bool is_same = json_equal(leaf, json_object_get(record, "leaf"));
    json_decref(leaf);
    return is_same;
}

static void inspect_certificate(const struct acme *acme, struct acme_target *target,
                                const struct object *object)
{
    char id[ACME_ID_SIZE];
    (void)snprintf(id, sizeof(id), ACME_ISSUED_PREFIX "%s/%s", target->namespace_, target->name);
    const json_t *issued = json_object_get(acme->records.by_id, id);
    const char *issuer = issued != NULL ? text_at(issued, "issuer") : acme_issuer(object);
    if (issuer == NULL && target->request == NULL) {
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
    if (issuer == NULL || !routing_cert_view(acme->control->routing, object->id, &view) ||
        view.info == NULL || view.info->not_before < 0 ||
        view.info->not_after <= view.info->not_before) {
        return;
    }
    target->not_after_ms = (uint64_t)view.info->not_after * 1000;
    target->annotation = issuer;
    if (target->request == NULL) {
        const Skein__CertificateSpec *spec = (const void *)object->message->spec;
        plan_renewal(acme, target, view.info, spec->chain);
    } else if (is_for_request(issued, target->request)) {
        plan_renewal(acme, target, view.info, text_at(issued, "chain"));
    }
    const Skein__Metadata *metadata = object->message->metadata;
    const char *unwanted =
        labels_find(metadata->annotations, metadata->n_annotations, RENEW_ANNOTATION);
    if (unwanted != NULL && strcmp(unwanted, view.info->fingerprint) == 0 &&
        time_wall_ms() < target->renew_ms) {
        target->is_early = true;
        target->renew_ms = 1;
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

/* ---- challenges ---- */

/* Requests and approved names are checked before they become targets. */
bool acme_target_holds_claim(const struct acme *acme, const struct acme_target *target)
{
    return target->request != NULL || target->is_on_demand ||
           acme_holds_claim(acme, target->route_id, target->host);
}

/* With DNS-01 the CA does not check that the host points at the cluster, so only these checks keep
 * a tenant from the names of others. */
static void select_provider(const struct acme *acme, struct acme_target *target)
{
    const Skein__Acme *config = acme->config;
    bool is_required = acme_dns_is_required(config, target->host);
    target->provider = NULL;
    if (!is_required && (config->challenge != SKEIN__ACME__CHALLENGE__Auto ||
                         host_address_parse(target->host, NULL))) {
        return;
    }
    const char *denial = NULL;
    const Skein__AcmeDns *provider =
        acme_dns_select(config, target->namespace_, target->host, &denial);
    if (provider != NULL && target->is_on_demand && provider->n_domains == 0 && !is_required) {
        return; /* the name is probably in a customer's zone */
    }
    if (provider != NULL && !acme_target_holds_claim(acme, target)) {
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
    if (target->resumes && stored != NULL && value_at(target->record, "order.next") == NULL) {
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

/* ---- CAs ---- */

/* Selects the CA that can start first. Among equals, it prefers one that has an order to resume,
 * and then the first. */
static void select_issuer(const struct acme *acme, struct acme_target *target)
{
    uint64_t now_ms = time_wall_ms();
    const json_t *order = json_object_get(target->record, "order");
    bool is_open = order != NULL && !target->is_edited &&
                   (field_exists(order, "next") || challenge_can_resume(acme, target)) &&
                   (!field_exists(order, "expires") || now_ms < field_number(order, "expires"));
    bool renews = is_renewal(target, now_ms);
    const struct acme_issuer *first = target->issuer;
    for (size_t i = 0; i < first->alternatives; i++) {
        const struct acme_issuer *issuer = &first[i];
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
    target->is_exempt = target->resumes || (renews && !target->is_early);
    target->is_prepaid = first->alternatives > 1 &&
                         integer_at(target->record, "retry.firstCaFailed") != 0 &&
                         field_number(target->record, "prepaid") < PREPAID_ORDERS_MAX;
}

/* Sets `denial` for target->host, and the first CA and the DNS provider that it may use. */
static void examine_host(const struct acme *acme, struct acme_target *target, const char *issuer)
{
    if (issuer != NULL && strcmp(issuer, CLUSTER_CA_ISSUER) == 0) {
        cluster_ca_target(acme, target);
        return;
    }
    size_t number = 0;
    target->denial =
        acme_issuer_select(acme->config, target->namespace_, target->host, issuer, &number);
    if (target->denial != NULL) {
        return;
    }
    if (target->issuer != NULL && target->issuer != &acme->issuers[number]) {
        target->denial = "Settings.acme.issuers gives this host another CA than the first host";
        return;
    }
    target->issuer = &acme->issuers[number];
    select_provider(acme, target);
}

/* A new order begins with the host at which the last one ended, so that a failure comes early. */
static void examine_request(const struct acme *acme, struct acme_target *target,
                            const struct object *object)
{
    const Skein__CertificateRequest *request = target->request;
    const char *current = target->host;
    target->is_edited = target->record != NULL && !is_for_request(target->record, request);
    for (size_t i = 0; i < request->n_hosts && target->denial == NULL; i++) {
        target->host = request->hosts[i];
        target->denial = acme_request_denial(acme, object, target->host);
        if (target->denial == NULL) {
            examine_host(acme, target, request->issuer);
        }
        if (text_at_is(target->record, "host", target->host)) {
            current = target->host;
        }
    }
    if (target->denial == NULL) {
        target->host = current;
    }
}

void acme_target_complete(const struct acme *acme, struct acme_target *target, const char *issuer)
{
    const char *namespace_ = target->namespace_;
    if (target->request == NULL) {
        target->name = target->host;
        acme_certificate_id(namespace_, target->host, target->certificate_id);
    }
    (void)snprintf(target->record_id, ACME_ID_SIZE, "host/%s/%s", namespace_, target->name);
    (void)snprintf(target->renewal_id, ACME_ID_SIZE, "renewal/%s/%s", namespace_, target->name);
    target->record = json_object_get(acme->records.by_id, target->record_id);
    const struct object *object =
        objects_find(acme->control->objects, kind_by_name("Certificate"), target->certificate_id);
    if (target->request != NULL) {
        examine_request(acme, target, object);
    }
    if (target->denial == NULL) {
        examine_host(acme, target, issuer);
    }
    if (object != NULL) {
        inspect_certificate(acme, target, object);
    } else if (target->denial == NULL) {
        acme_find_cover(acme, target);
    }
    (void)snprintf(target->quota, sizeof(target->quota), "%s%s", namespace_,
                   target->is_early ? "+" : "");
    if (target->issuer != NULL) {
        select_issuer(acme, target);
        target->challenge = select_challenge(acme, target);
        target->uses_dns = strcmp(target->challenge, ACME_DNS_01) == 0;
    }
}

static void target_of_request(const struct acme *acme, struct acme_target *target)
{
    target->name = strchr(target->route_id, '/') + 1;
    const struct object *object = acme_request_find(acme, target->namespace_, target->name);
    target->request = certificate_request_of(object);
    if (target->request->n_hosts == 0 || target->request->n_hosts > REQUEST_HOSTS_MAX) {
        target->denial = "this node does not support that number of hosts";
        return;
    }
    target->host = target->request->hosts[0];
    (void)snprintf(target->certificate_id, ACME_ID_SIZE, "%s", object->id);
    acme_target_complete(acme, target, target->request->issuer);
}

void acme_target_of(const struct acme *acme, const char *route_id, const char *host,
                    struct acme_target *ret_target)
{
    struct acme_target *target = ret_target;
    const struct acme_route *route = acme_route_find(acme, route_id);
    *target = (struct acme_target){.route_id = route->id, .namespace_ = route->namespace_};
    if (route->is_request) {
        target_of_request(acme, target);
        return;
    }
    if (acme->config == NULL && !route->uses_cluster_ca) {
        target->denial = ACME_NO_CA_TEXT;
        return;
    }
    target->denial = acme_route_denial(acme, route_id, host, &target->host);
    if (target->denial == NULL) {
        acme_target_complete(acme, target, route->uses_cluster_ca ? CLUSTER_CA_ISSUER : NULL);
    }
}
