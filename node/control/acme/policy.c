/*
 * Which node orders, and when an attempt may be repeated.
 * Every node computes this from replicated state.
 */
#include "node/base/ascii.h"
#include "node/base/capability.h"
#include "node/control/acme/acme.h"
#include "node/control/acme/protocol.h"
#include "node/control/cluster/facts.h"
#include "node/control/status/status.h"
#include "node/tls/crypto.h"

enum { DEFAULT_RETRY_MS = 5 * 60 * 1000 };

const char *const acme_challenge_types[] = {ACME_HTTP_01, ACME_TLS_ALPN_01, ACME_DNS_01};

void acme_digest(const void *bytes, size_t len, char out[ACME_DIGEST_SIZE])
{
    uint8_t digest[SHA256_BYTES];
    crypto_sha256(bytes, len, digest);
    *hex_encode(digest, ACME_DIGEST_SIZE / 2, out) = '\0';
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

static bool has_requests(const struct acme *acme)
{
    return json_object_size(acme->requested) > 0 || acme->demand_hosts > 0;
}

const struct gossip_member *acme_signer(const struct acme *acme)
{
    size_t skipped = 0;
    bool is_new = has_requests(acme) || acme->cluster_ca->n_intermediates > 0;
    return first_capable(acme, is_new ? CAPABILITY_REQUESTED_CERTS : CAPABILITY_ISSUERS, &skipped);
}

uint64_t acme_handovers_to_self(const struct acme *acme)
{
    const Skein__Acme *config = acme->config;
    enum capability needed = CAPABILITY_ACME_DNS;
    if (config == NULL) {
        return 0;
    }
    if (has_requests(acme) || config->n_issuers > 0) {
        needed = CAPABILITY_REQUESTED_CERTS;
    } else if (config->fallback != NULL || config->profile != NULL || config->check_hosts ||
               config->has_account_orders || acme->address_routes > 0) {
        needed = CAPABILITY_ISSUERS;
    } else if (config->n_dns == 0) {
        return 0;
    }
    size_t skipped = 0;
    const struct gossip_member *member = first_capable(acme, needed, &skipped);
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
