/*
 * The replicated state of ACME: sealed rows that hold JSON objects. Times are Unix milliseconds.
 *
 *   account/DIGEST       key, url, registered (the config that the CA accepted), handovers,
 *                        nextKey (registered if the CA refuses `key`), created (of `url`)
 *   quota/NAMESPACE      used (thousandths of an order), at
 *   host/NAMESPACE/HOST  namespace, host, type (of challenge), unusedSince, replaces,
 *                        order {url, account, authorization, key, csr, expires, stalled, misses},
 *                        challenge {keyAuthorization, chain, key},
 *                        dns {config, provider, optional, name, zone, value, txt (an id), refused,
 *                          servers [{name, addresses, configured, lags, error}] (still to check),
 *                          confirmed, presented, visible, checkAt, waiting, slow, ttl,
 *                          ready (`visible` plus propagationDelay)},
 *                        cached {name, from, until} (when the CA may have these TXT values cached),
 *                        issued {fingerprint, holdUntil, rapid (consecutive immediate renewals)}
 *   renewal/NAMESPACE/HOST  certificate (fingerprint), start, end, explanation, checked, next,
 *                        config, failures, error
 *   txt/DIGEST           owner (the id of a host record), provider, destination, zone, name, value,
 *                        lateUntil, started, repeats (of the removal): a TXT value that may exist,
 *                        and is removed once its owner's order no longer names it
 *
 * Accounts, hosts and txt have retry {failures, error, at, config, retryAfter, directory}.
 * The delay `at` holds while `config` is current, and the rate limit of a host, `retryAfter`, while
 * `directory` is. Every tenant sees the account's error, so it never comes from an order.
 * retry.validation maps challenge types to their last errors.
 *
 * Version 0.2 keeps members that it does not know, and ignores records without `host`.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_RECORDS_H
#define SKEIN_NODE_CONTROL_ACME_RECORDS_H

#include "node/control/acme/acme.h"
#include "node/control/acme/fields.h"

#define ACME_TXT_PREFIX "txt/"

struct acme_records {
    struct control *control;
    json_t *by_id;
    json_t *challenged;  /* the subset of by_id that has a challenge */
    struct proxy *proxy; /* NULL until the node serves */
};

static inline void record_drop_order(json_t *record)
{
    (void)json_object_del(record, "order");
    (void)json_object_del(record, "challenge");
    (void)json_object_del(record, "dns");
}

void records_apply(struct acme_records *records, const struct row *row);

/* Hands the pending challenges to the data plane. */
void records_publish(const struct acme_records *records);

/* Writes {id: record, or null to delete} atomically, and takes the reference to `changes`.
 * Calls `done` later if the result is RC_OK. */
MUST_CHECK int records_write(const struct acme_records *records, json_t *changes, admin_done done,
                             void *arg);

#endif
