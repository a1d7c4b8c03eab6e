/*
 * The cluster CA: keeps its roots, and signs the certificates of routes with tls.clusterCa.
 *
 * A key is never overwritten or deleted. If two sides of a partition each create the same root,
 * both records remain, and every node uses the older one.
 */
#include "proto/validate/cluster_ca.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/base/timesrc.h"
#include "node/control/acme/intermediates.h"
#include "node/control/acme/job.h"
#include "node/control/cluster/row_seal.h"
#include "node/tls/tls_authority.h"

#include <inttypes.h>

enum { DEFAULT_LIFETIME_S = 30 * 86400, HOLD_MS = 1000, RETRY_MS = 60 * 1000 };

/* ---- roots ---- */

static bool is_older(const json_t *root, const json_t *other)
{
    if (field_number(root, "created") != field_number(other, "created")) {
        return field_number(root, "created") < field_number(other, "created");
    }
    return strcmp(text_at(root, "id"), text_at(other, "id")) < 0;
}

static const json_t *find_root(const struct acme *acme, uint32_t number)
{
    const json_t *oldest = NULL;
    const char *id = NULL;
    json_t *root = NULL;
    json_object_foreach(acme->records.subsets[RECORDS_ROOTS], id, root)
    {
        if (field_number(root, "number") == number && (oldest == NULL || is_older(root, oldest))) {
            oldest = root;
        }
    }
    return oldest;
}

static bool has_current_names(const struct acme *acme, const json_t *root)
{
    const json_t *names = json_object_get(root, "names");
    bool is_same = root != NULL && json_array_size(names) == acme->cluster_ca->n_names;
    for (size_t i = 0; is_same && i < json_array_size(names); i++) {
        is_same = strcmp(text_of(json_array_get(names, i)), acme->cluster_ca->names[i]) == 0;
    }
    return is_same;
}

const json_t *cluster_ca_root(const struct acme *acme)
{
    return acme->cluster_ca != NULL ? find_root(acme, MAX(acme->cluster_ca->root, 1U)) : NULL;
}

const json_t *cluster_ca_record(const struct acme *acme, enum ca_key key)
{
    uint32_t next = acme->cluster_ca->next_root;
    return key == CA_KEY_NEXT && next != 0 ? find_root(acme, next) : cluster_ca_root(acme);
}

/* The root that clients need for a key. Empty if the next key lacks its intermediate. */
static const char *anchor_of(const struct acme *acme, enum ca_key key)
{
    const struct ca_issuer issuer = intermediates_select(acme, key);
    if (issuer.intermediate != NULL) {
        return issuer.intermediate->root;
    }
    return key == CA_KEY_NEXT && issuer.denial != NULL
               ? ""
               : text_at(cluster_ca_record(acme, key), "chain");
}

char *cluster_ca_bundle(const struct acme *acme)
{
    if (!has_current_names(acme, cluster_ca_record(acme, CA_KEY_SIGNING)) ||
        !has_current_names(acme, cluster_ca_record(acme, CA_KEY_NEXT))) {
        return NULL; /* clients must not install a bundle that is about to change */
    }
    const char *current = anchor_of(acme, CA_KEY_SIGNING);
    const char *next = anchor_of(acme, CA_KEY_NEXT);
    return mem_printf("%s%s", current, strcmp(current, next) != 0 ? next : "");
}

static json_t *new_root(uint32_t number)
{
    uint64_t id = rng_secret_u64();
    json_t *root = json_pack("{s:o,s:o}", "id", json_sprintf(ACME_ROOT_PREFIX "%016" PRIx64, id),
                             "subject", json_sprintf("Skein cluster CA %016" PRIx64, id));
    field_set_number(root, "number", number);
    field_set_number(root, "created", time_wall_ms());
    return root;
}

/* Creates a root, or signs it again with other name constraints. */
static void update_root(struct acme *acme, uint32_t number, json_t *changes)
{
    const Skein__ClusterCa *config = acme->cluster_ca;
    const json_t *stored = find_root(acme, number);
    if (has_current_names(acme, stored)) {
        return;
    }
    json_t *root = stored != NULL ? json_deep_copy(stored) : new_root(number);
    const struct tls_root_spec spec = {.common_name = text_at(root, "subject"),
                                       .key = text_at_or(root, "key", NULL),
                                       .names = (const char *const *)config->names,
                                       .name_count = config->n_names};
    char *chain = NULL;
    char *key = NULL;
    struct err_info err = {0};
    if (tls_root_generate(&spec, &chain, &key, &err) == RC_OK) {
        json_t *names = json_array();
        for (size_t i = 0; i < config->n_names; i++) {
            (void)json_array_append_new(names, json_string(config->names[i]));
        }
        (void)json_object_set_new(root, "names", names);
        field_set_text(root, "chain", chain);
        field_set_text(root, "key", key);
        (void)json_object_set(changes, text_at(root, "id"), root);
        mem_free(chain);
        secret_text_free(key);
    } else {
        log_error("cannot create the root of the cluster CA", "reason=\"%s\"", err.text);
        acme->next_root_ms = time_mono_ms() + RETRY_MS;
    }
    json_decref(root);
}

void cluster_ca_update_roots(struct acme *acme, json_t *changes)
{
    const Skein__ClusterCa *config = acme->cluster_ca;
    if (config == NULL || time_mono_ms() < acme->next_root_ms) {
        return;
    }
    uint32_t number = MAX(config->root, 1U);
    update_root(acme, number, changes);
    if (config->next_root != 0 && config->next_root != number) {
        update_root(acme, config->next_root, changes);
    }
}

/* ---- certificates ---- */

/* What follows the leaf in a new certificate. */
static const char *current_chain(const struct acme *acme)
{
    const struct ca_issuer issuer = intermediates_select(acme, CA_KEY_SIGNING);
    return issuer.intermediate != NULL ? issuer.intermediate->chain : "";
}

uint64_t cluster_ca_renewal_time(const struct acme *acme, const char *chain,
                                 const struct tls_cert_info *info)
{
    const struct tls_intermediate *issuer = intermediates_select(acme, CA_KEY_SIGNING).intermediate;
    const char *rest = strstr(chain, "\n-----BEGIN ");
    if (strcmp(rest != NULL ? rest + 1 : "", issuer != NULL ? issuer->chain : "") != 0) {
        return 0;
    }
    if (issuer != NULL && info->not_after >= issuer->valid.until_s) {
        return (uint64_t)info->not_after * 1000; /* a new one would last no longer */
    }
    return renewal_time(info, NULL);
}

static void digest_chain(const struct acme *acme, char ret_digest[ACME_DIGEST_SIZE])
{
    const char *chain = current_chain(acme);
    acme_digest(chain, strlen(chain), ret_digest);
}

/* Another intermediate ends the delay after a failure. */
static uint64_t signing_time(const struct acme *acme, const json_t *record)
{
    const char *failed = text_at_or(record, "signing.chain", NULL);
    char digest[ACME_DIGEST_SIZE];
    if (failed != NULL) {
        digest_chain(acme, digest);
    }
    return failed == NULL || strcmp(failed, digest) == 0
               ? (uint64_t)integer_at(record, "signing.at")
               : 0;
}

void cluster_ca_target(const struct acme *acme, struct acme_target *target)
{
    target->denial = cluster_ca_denial(acme->cluster_ca, target->namespace_, target->host);
    if (target->denial != NULL) {
        return;
    }
    /* Nothing validates the host, so only the claims keep a tenant from the names of others. */
    static const Skein__Acme no_providers = SKEIN__ACME__INIT;
    if (!acme_target_holds_claim(acme, target)) {
        target->denial = "another namespace has the oldest claim on this host";
    } else if (target->request == NULL &&
               acme_host_is_public(acme, target->namespace_, target->host)) {
        target->denial = "another route of this host has tls.acme, which takes precedence";
    } else if (target->host[0] == '*') {
        /* A later claim below the wildcard must not let its certificate expire. */
        bool renews = field_exists(target->record, "signing");
        target->denial = wildcard_denial(acme->wildcards, &no_providers, target->namespace_,
                                         target->host, renews);
    }
    if (target->denial == NULL) {
        target->denial = intermediates_select(acme, CA_KEY_SIGNING).denial;
    }
    target->start_ms = has_current_names(acme, cluster_ca_root(acme))
                           ? signing_time(acme, target->record)
                           : UINT64_MAX;
}

static void set_delay(const struct acme_job *job, uint64_t delay_ms, const char *error)
{
    json_t *signing = json_pack("{s:s*}", "error", error);
    if (error != NULL) {
        char digest[ACME_DIGEST_SIZE];
        digest_chain(job->acme, digest);
        field_set_text(signing, "chain", digest);
    }
    field_set_number(signing, "at", time_wall_ms() + delay_ms);
    (void)json_object_set_new(job->record, "signing", signing);
}

static void finish_signing(struct acme_job *job)
{
    log_info("the cluster CA issued a certificate", "route=%s host=%s", job->route_id, job->host);
    job->next = NULL;
}

/* As tls_leaf_generate, below the intermediate if there is one. */
static int generate_leaf(const struct acme *acme, struct tls_leaf_spec spec, char **ret_chain,
                         char **ret_key, struct err_info *err)
{
    const json_t *root = cluster_ca_root(acme);
    const struct tls_intermediate *issuer = intermediates_select(acme, CA_KEY_SIGNING).intermediate;
    const struct tls_cert_source source = {.chain = issuer != NULL ? issuer->chain
                                                                   : text_at(root, "chain"),
                                           .key = text_at(root, "key")};
    uint64_t lifetime_ms =
        duration_ms(acme->cluster_ca->lifetime, DEFAULT_LIFETIME_S * UINT64_C(1000));
    spec.end_s = issuer != NULL ? issuer->valid.until_s : 0;
    int rc = tls_leaf_generate(&source, &spec, (long)(lifetime_ms / 1000), ret_chain, ret_key, err);
    if (rc != RC_OK || issuer == NULL) {
        return rc;
    }
    char *leaf = *ret_chain;
    rc = tls_intermediate_verify(issuer, leaf, err);
    if (rc == RC_OK) {
        *ret_chain = mem_printf("%s%s", leaf, issuer->chain);
    } else {
        secret_text_free(*ret_key);
    }
    mem_free(leaf);
    return rc;
}

static void sign(struct acme_job *job)
{
    const json_t *root = cluster_ca_root(job->acme);
    if (root == NULL || intermediates_select(job->acme, CA_KEY_SIGNING).denial != NULL) {
        job->next = NULL;
        return;
    }
    char *chain = NULL;
    char *key = NULL;
    struct err_info err = {0};
    const char *hosts[REQUEST_HOSTS_MAX];
    struct tls_leaf_spec spec = record_leaf_spec(job->record, hosts);
    spec.key = job->key;
    int rc = generate_leaf(job->acme, spec, &chain, &key, &err);
    if (rc == RC_OK) {
        const struct tls_cert_source leaf = {.chain = chain, .key = key};
        rc = job_store_certificate(job, text_at(root, "id"), &leaf, finish_signing, &err);
        mem_free(chain);
        secret_text_free(key);
    }
    if (rc != RC_OK) {
        log_warn("the cluster CA cannot issue a certificate", "host=%s reason=\"%s\"", job->host,
                 err.text);
        set_delay(job, RETRY_MS, err.text);
        job->next = job_save_and_end;
    }
}

static bool generate_key(struct acme_session *session UNUSED, json_t *record)
{
    const char *hosts[REQUEST_HOSTS_MAX];
    const struct tls_leaf_spec spec = record_leaf_spec(record, hosts);
    struct tls_request request;
    struct err_info err = {0};
    if (tls_request_generate(&spec, &request, &err) == RC_OK) {
        field_set_text(record, "key", request.key);
        secret_text_free(request.key);
        mem_free(request.der);
    }
    return true;
}

static void take_key(struct acme_job *job)
{
    job->key = field_exists(job->record, "key") ? mem_strdup(text_at(job->record, "key")) : NULL;
    (void)json_object_del(job->record, "key");
    job->next = sign;
}

/* An RSA key takes too long for the control thread. */
static void prepare_key(struct acme_job *job)
{
    job_start_work(job, generate_key, take_key);
}

/* The record comes first, because cleanup finds a Certificate only through it. */
void job_begin_signing(struct acme_job *job)
{
    record_drop_order(job->record);
    set_delay(job, HOLD_MS, NULL);
    job_save(job, json_object(), field_exists(job->leaf, "rsaBits") ? prepare_key : sign);
}
