/*
 * When a CA may get an order: the quotas of namespaces and accounts, and the rate limits that a CA
 * has reported. All of them are records, so they hold for the whole cluster.
 */
#include "node/base/timesrc.h"
#include "node/control/acme/acme.h"

enum {
    ORDER_COST = 1000,
    DEFAULT_ORDERS = 30,
    DEFAULT_WINDOW_MS = 3 * 3600 * 1000,
    RAPID_REPLACEMENTS_MAX = 2,
    OUTAGE_FAILURES = 3, /* failed requests for the account, after which the second CA takes over */
};

/* ---- quotas, which are token buckets ---- */

struct bucket {
    char id[ACME_ID_SIZE];
    uint64_t size; /* in thousandths of an order; 0: no limit */
    uint64_t window_ms;
    uint64_t used;
};

static void read_bucket(const struct acme *acme, struct bucket *bucket, uint64_t orders,
                        const Skein__Duration *window, uint64_t now_ms)
{
    const json_t *record = json_object_get(acme->records.by_id, bucket->id);
    bucket->size = orders * ORDER_COST;
    bucket->window_ms = window != NULL && window->ms != 0 ? window->ms : DEFAULT_WINDOW_MS;
    uint64_t used = MIN(field_number(record, "used"), bucket->size);
    uint64_t elapsed_ms = now_ms - MIN(field_number(record, "at"), now_ms);
    uint64_t refilled = MIN(elapsed_ms, bucket->window_ms) * bucket->size / bucket->window_ms;
    bucket->used = used - MIN(used, refilled);
}

static struct bucket namespace_bucket(const struct acme *acme, const char *quota, uint64_t now_ms)
{
    const Skein__Acme *config = acme->config;
    struct bucket bucket;
    (void)snprintf(bucket.id, sizeof(bucket.id), ACME_QUOTA_PREFIX "%s", quota);
    read_bucket(acme, &bucket,
                config != NULL && config->namespace_orders != 0 ? config->namespace_orders
                                                                : DEFAULT_ORDERS,
                config != NULL ? config->namespace_window : NULL, now_ms);
    return bucket;
}

static struct bucket account_bucket(const struct acme *acme, const struct acme_issuer *issuer,
                                    uint64_t now_ms)
{
    struct bucket bucket;
    (void)snprintf(bucket.id, sizeof(bucket.id), "orders/%s", issuer->digest);
    read_bucket(acme, &bucket, issuer->config.account_orders, issuer->config.account_window,
                now_ms);
    return bucket;
}

static uint64_t bucket_wait(const struct bucket *bucket)
{
    uint64_t needed = bucket->used + ORDER_COST;
    return bucket->size != 0 && needed > bucket->size
               ? (needed - bucket->size) * bucket->window_ms / bucket->size + 1
               : 0;
}

static void bucket_charge(const struct bucket *bucket, uint64_t now_ms, json_t *changes)
{
    if (bucket->size != 0) {
        json_t *record = value_child(changes, bucket->id);
        field_set_number(record, "used", bucket->used + ORDER_COST);
        field_set_number(record, "at", now_ms);
    }
}

uint64_t acme_quota_wait(const struct acme *acme, const char *quota, uint64_t now_ms)
{
    const struct bucket bucket = namespace_bucket(acme, quota, now_ms);
    return bucket_wait(&bucket);
}

void acme_quota_charge(const struct acme *acme, const char *quota, json_t *changes)
{
    uint64_t now_ms = time_wall_ms();
    const struct bucket bucket = namespace_bucket(acme, quota, now_ms);
    bucket_charge(&bucket, now_ms, changes);
}

void acme_account_charge(const struct acme *acme, const struct acme_issuer *issuer, json_t *changes)
{
    uint64_t now_ms = time_wall_ms();
    const struct bucket bucket = account_bucket(acme, issuer, now_ms);
    bucket_charge(&bucket, now_ms, changes);
}

bool acme_quotas_have_slack(const struct acme *acme, const struct acme_target *target)
{
    const struct bucket own = namespace_bucket(acme, target->quota, time_wall_ms());
    const struct bucket shared = account_bucket(acme, target->issuer, time_wall_ms());
    return bucket_wait(&own) == 0 && own.used <= own.size / 2 && shared.used <= shared.size / 2;
}

/* ---- rate limits of a CA ---- */

/* The domain "" stands for the whole account. */
static const char *limit_id(const struct acme_issuer *issuer, const char *domain,
                            char out[ACME_ID_SIZE])
{
    (void)snprintf(out, ACME_ID_SIZE, ACME_LIMIT_PREFIX "%s/%s", issuer->digest, domain);
    return out;
}

static uint64_t limit_end(const struct acme *acme, const struct acme_issuer *issuer,
                          const char *domain)
{
    char id[ACME_ID_SIZE];
    return field_number(json_object_get(acme->records.by_id, limit_id(issuer, domain, id)),
                        "until");
}

/* ACME has no field for the scope of a limit, so this reads the sentences of Let's Encrypt. */
const char *acme_limit_scope(const char *error, const char *host)
{
    static const char before_domain[] = "already issued for";
    if (strcasestr(error, "too many new orders") != NULL) {
        return "";
    }
    const char *named = strstr(error, before_domain);
    if (named == NULL) {
        return NULL;
    }
    named += strlen(before_domain);
    named += strspn(named, ": '");
    size_t len = strcspn(named, ": '");
    for (const char *domain = host; strchr(domain, '.') != NULL; domain = strchr(domain, '.') + 1) {
        if (strlen(domain) == len && memcmp(domain, named, len) == 0) {
            return domain;
        }
    }
    return NULL;
}

void acme_limit_record(const struct acme_issuer *issuer, const char *scope, uint64_t until_ms,
                       json_t *changes)
{
    char id[ACME_ID_SIZE];
    field_set_number(value_child(changes, limit_id(issuer, scope, id)), "until", until_ms);
}

bool acme_limit_is_over(const struct acme *acme, const char *id, const json_t *record)
{
    const char *namespace_ = record_key(id, ACME_QUOTA_PREFIX);
    return namespace_ != NULL ? namespace_bucket(acme, namespace_, time_wall_ms()).used == 0
                              : time_wall_ms() >= field_number(record, "until");
}

uint64_t acme_limit_time(const struct acme *acme, const struct acme_issuer *issuer,
                         const char *host, const char **ret_cause)
{
    uint64_t now_ms = time_wall_ms();
    const struct bucket bucket = account_bucket(acme, issuer, now_ms);
    uint64_t end_ms = bucket_wait(&bucket) > 0 ? now_ms + bucket_wait(&bucket) : 0;
    *ret_cause = "the cluster has used its quota of orders (Settings.acme.accountOrders)";
    if (limit_end(acme, issuer, "") > end_ms) {
        end_ms = limit_end(acme, issuer, "");
        *ret_cause = "the account has reached the CA's rate limit for new orders";
    }
    for (const char *domain = host; strchr(domain, '.') != NULL; domain = strchr(domain, '.') + 1) {
        if (limit_end(acme, issuer, domain) > end_ms) {
            end_ms = limit_end(acme, issuer, domain);
            *ret_cause = "the domain has reached the CA's rate limit for new certificates";
        }
    }
    return end_ms;
}

/* ---- all conditions together ---- */

static bool is_registered(const struct acme *acme, const struct acme_issuer *issuer)
{
    return text_at_is(acme_account(acme, issuer), "registered", acme->config_digest);
}

/* The second CA gets no orders only because the first one needs a moment to register. */
static bool is_available(const struct acme *acme, const struct acme_issuer *issuer)
{
    const json_t *first = acme_account(acme, issuer->first);
    return is_registered(acme, issuer) && (is_registered(acme, issuer->first) ||
                                           integer_at(first, "retry.failures") >= OUTAGE_FAILURES ||
                                           integer_at(first, "retry.isLong") != 0);
}

bool acme_takes_orders(const struct acme *acme, bool is_new)
{
    const char *cause = NULL;
    for (size_t i = 0; i < acme->issuer_count; i++) {
        if (is_available(acme, &acme->issuers[i]) &&
            (!is_new || acme_limit_time(acme, &acme->issuers[i], "", &cause) <= time_wall_ms())) {
            return true;
        }
    }
    return false;
}

/* The pause after a success prevents loops. A user need not wait for it, up to a point. */
static bool skips_pause(const struct acme_target *target)
{
    bool is_asked_for = target->is_early
                            ? integer_at(target->record, "issued.rapid") < RAPID_REPLACEMENTS_MAX
                            : target->request != NULL && target->not_after_ms == 0;
    return is_asked_for && value_at(target->record, "retry.error") == NULL;
}

uint64_t acme_order_time(const struct acme *acme, const struct acme_issuer *issuer,
                         const struct acme_target *target, bool is_new)
{
    if (!is_available(acme, issuer)) {
        return UINT64_MAX;
    }
    const char *cause = NULL;
    const char *directory = issuer->config.directory;
    const json_t *record = target->is_edited || skips_pause(target) ? NULL : target->record;
    const json_t *retry = json_object_get(record, "retry");
    uint64_t retry_ms = acme_retry_time(acme, record);
    if (!text_at_is(retry, "directory", directory) && field_exists(retry, "otherAt")) {
        retry_ms = MIN(retry_ms, field_number(retry, "otherAt"));
    }
    retry_ms = MAX(retry_ms, field_number(json_object_get(record, "limited"), directory));
    uint64_t limit_ms = is_new ? acme_limit_time(acme, issuer, target->host, &cause) : 0;
    return MAX(retry_ms, limit_ms);
}
