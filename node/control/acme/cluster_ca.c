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

char *cluster_ca_bundle(const struct acme *acme)
{
    const json_t *root = cluster_ca_root(acme);
    uint32_t next_number = acme->cluster_ca->next_root;
    const json_t *next = next_number != 0 ? find_root(acme, next_number) : root;
    if (!has_current_names(acme, root) || !has_current_names(acme, next)) {
        return NULL; /* clients must not install a bundle that is about to change */
    }
    return mem_printf("%s%s", text_at(root, "chain"), next != root ? text_at(next, "chain") : "");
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

void cluster_ca_target(const struct acme *acme, struct acme_target *target)
{
    target->denial = cluster_ca_denial(acme->cluster_ca, target->namespace_, target->host);
    if (target->denial != NULL) {
        return;
    }
    /* Nothing validates the host, so only the claims keep a tenant from the names of others. */
    static const Skein__Acme no_providers = SKEIN__ACME__INIT;
    if (!acme_holds_claim(acme, target->route_id, target->host)) {
        target->denial = "another namespace has the oldest claim on this host";
    } else if (acme_host_is_public(acme, target->namespace_, target->host)) {
        target->denial = "another route of this host has tls.acme, which takes precedence";
    } else if (target->host[0] == '*') {
        /* A later claim below the wildcard must not let its certificate expire. */
        bool renews = field_exists(target->record, "signing");
        target->denial = wildcard_denial(acme->wildcards, &no_providers, target->namespace_,
                                         target->host, renews);
    }
    target->start_ms = has_current_names(acme, cluster_ca_root(acme))
                           ? (uint64_t)integer_at(target->record, "signing.at")
                           : UINT64_MAX;
}

static void set_delay(const struct acme_job *job, uint64_t delay_ms, const char *error)
{
    json_t *signing = json_pack("{s:s*}", "error", error);
    field_set_number(signing, "at", time_wall_ms() + delay_ms);
    (void)json_object_set_new(job->record, "signing", signing);
}

static void finish_signing(struct acme_job *job)
{
    log_info("the cluster CA issued a certificate", "route=%s host=%s", job->route_id, job->host);
    job->next = NULL;
}

static void sign(struct acme_job *job)
{
    const json_t *root = cluster_ca_root(job->acme);
    if (root == NULL) {
        job->next = NULL;
        return;
    }
    const struct tls_cert_source source = {.chain = text_at(root, "chain"),
                                           .key = text_at(root, "key")};
    uint64_t lifetime_ms =
        duration_ms(job->acme->cluster_ca->lifetime, DEFAULT_LIFETIME_S * UINT64_C(1000));
    char *chain = NULL;
    char *key = NULL;
    struct err_info err = {0};
    const char *host = job->host;
    const struct tls_leaf_spec spec = {.hosts = &host, .host_count = 1, .curve = "P-256"};
    int rc = tls_leaf_generate(&source, &spec, (long)(lifetime_ms / 1000), &chain, &key, &err);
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

/* The record comes first, because cleanup finds a Certificate only through it. */
void job_begin_signing(struct acme_job *job)
{
    record_drop_order(job->record);
    set_delay(job, HOLD_MS, NULL);
    job_save(job, json_object(), sign);
}
