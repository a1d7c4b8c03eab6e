/*
 * The replicated state of ACME: sealed rows that hold JSON objects. Times are Unix milliseconds.
 *
 *   account/DIGEST       key, url, registered (the config that the CA accepted), handovers,
 *                        nextKey (registered if the CA refuses `key`), created (of `url`),
 *                        unlistedProfile
 *   quota/NAMESPACE      used (thousandths of an order), at
 *   orders/DIGEST        the same for an account
 *   limit/DIGEST/DOMAIN  until: a rate limit of the CA; without a domain, that of the account
 *   reachable            {address: type of challenge}: it failed our check but passed the CA's
 *   cluster-ca/ID        id, number, created, subject, names, chain, key: a root
 *   host/NAMESPACE/HOST  namespace, host, type (of challenge), unusedSince, replaces,
 *                        pointsTo {address: true}, check {since, error} (of acme.checkHosts),
 *                        limited {directory: until}, signing {at, error} (by the cluster CA),
 *                        order {url, account, authorization, key, csr, expires, stalled, misses},
 *                        challenge {keyAuthorization, chain, key},
 *                        dns {config, provider, optional, name, zone, value, txt (an id), refused,
 *                          servers [{name, addresses, configured, lags, error}] (still to check),
 *                          confirmed, presented, visible, checkAt, waiting, slow, ttl,
 *                          ready (`visible` plus propagationDelay)},
 *                        cached {name, from, until} (when the CA may have these TXT values cached),
 *                        issued {fingerprint, holdUntil, rapid (consecutive immediate renewals)}
 *                        For a request, HOST is `name` (@NAME), `host` is being validated, and
 *                        there are leaf {hosts {host: true}, curve or rsaBits} and
 *                        order {pending {host: authorization}, next (`host` has not begun)}.
 *   issued/NAMESPACE/@NAME  chain, key, issuer, leaf: the certificate of a request
 *   renewal/NAMESPACE/HOST  certificate (fingerprint), start, end, explanation, checked, next,
 *                        config, failures, error
 *   txt/DIGEST           owner (the id of a host record), provider, destination, zone, name, value,
 *                        lateUntil, started, repeats (of the removal): a TXT value that may exist,
 *                        and is removed once its owner's order no longer names it
 *
 * Accounts, hosts and txt have retry {failures, error, at, config, retryAfter, directory}.
 * The delay `at` holds while `config` is current, and the rate limit of a host, `retryAfter`, while
 * `directory` is. Every tenant sees the account's error, so it never comes from an order.
 * A host or txt has commandOutput after acme.dnsCommand has failed; tenants never see it.
 * retry.otherAt is when the other CA may get the host's order, and retry.isLong means that the CA
 * has asked the account for a long pause, or has not responded in time.
 * After retry.firstCaFailed, a few orders cost the namespace nothing; `prepaid` counts them.
 * retry.providerFailed means that the DNS provider has not written the TXT value.
 * retry.validation maps challenge types to their last errors.
 *
 * Version 0.2 keeps members that it does not know, and ignores records without `host`.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_RECORDS_H
#define SKEIN_NODE_CONTROL_ACME_RECORDS_H

#include "admin/server/admin.h"
#include "gossip/core/row.h"
#include "node/control/module/control.h"
#include "proto/codec/json_path.h"
#include "proto/validate/cluster_ca.h"

#include <string.h>

#define ACME_TXT_PREFIX    "txt/"
#define ACME_QUOTA_PREFIX  "quota/"
#define ACME_ISSUED_PREFIX "issued/"
#define ACME_LIMIT_PREFIX  "limit/"
#define ACME_ROOT_PREFIX   CLUSTER_CA_ISSUER "/"
#define ACME_REACHABLE_ID  "reachable"
#define ACME_CHECK_TOKEN   "skein-check"

enum record_subset {
    RECORDS_CHALLENGED,
    RECORDS_CACHED, /* with a `cached` that has not ended */
    RECORDS_COMMAND_OUTPUT,
    RECORDS_WILDCARDS,
    RECORDS_TXT,
    RECORDS_LIMITS, /* quotas of namespaces, and rate limits */
    RECORDS_ROOTS,
    RECORD_SUBSETS,
};

struct acme_records {
    struct control *control;
    json_t *by_id;
    json_t *subsets[RECORD_SUBSETS]; /* of by_id */
    struct proxy *proxy;             /* NULL until the node serves */
    char check_response[64];         /* to acme.checkHosts, or "" */
};

/* Returns the rest of an id that has the prefix, or NULL. */
static inline const char *record_key(const char *id, const char *prefix)
{
    return strncmp(id, prefix, strlen(prefix)) == 0 ? id + strlen(prefix) : NULL;
}

/* The name of the acme_host of a host record. */
static inline const char *record_name(const json_t *record)
{
    return text_at_or(record, "name", text_at(record, "host"));
}

static inline void record_drop_order(json_t *record)
{
    (void)json_object_del(record, "order");
    (void)json_object_del(record, "challenge");
    (void)json_object_del(record, "dns");
}

void records_apply(struct acme_records *records, const char *id, const struct row *row);

/* Hands the pending challenges to the data plane. */
void records_publish(const struct acme_records *records);

/* Writes {id: record, or null to delete} atomically, and takes the reference to `changes`.
 * Calls `done` later if the result is RC_OK. */
MUST_CHECK int records_write(const struct acme_records *records, json_t *changes, admin_done done,
                             void *arg);

/* ---- Members of JSON objects that the ACME client keeps in its records ---- */

static inline bool field_exists(const json_t *object, const char *name)
{
    return json_object_get(object, name) != NULL;
}

static inline uint64_t field_number(const json_t *object, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(object, name));
}

static inline void field_set_text(json_t *object, const char *name, const char *text)
{
    (void)json_object_set_new(object, name, json_string(text));
}

static inline void field_set_number(json_t *object, const char *name, uint64_t number)
{
    (void)json_object_set_new(object, name, json_integer((json_int_t)number));
}

#endif
