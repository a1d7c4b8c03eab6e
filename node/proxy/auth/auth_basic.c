/*
 * Route auth.basic: checks a user name and password against an htpasswd file.
 */
#include "node/auth/password.h"
#include "node/base/mem.h"
#include "node/base/shared_value.h"
#include "node/base/tenant.h"
#include "node/proxy/auth/auth.h"
#include "node/proxy/auth/auth_int.h"
#include "node/proxy/exchange/client_address.h"
#include "node/proxy/exchange/exchange.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/exchange/suspension.h"
#include "node/proxy/sticky/affinity.h"
#include "node/tls/crypto.h"

#include <utlist.h>

/*
 * Verifies passwords outside the event loop. Each worker has a bounded queue, a cache of accepted
 * logins, and at most one hashing thread. Thread: the worker's.
 */

enum password_result { PASSWORD_WRONG, PASSWORD_CORRECT, PASSWORD_PENDING, PASSWORD_OVERLOAD };

/* All bytes count for the cache key, so unused ones must be zero. */
struct password_input {
    struct login login;
    char hash[HTPASSWD_FIELD_MAX + 1];
    bool unknown_user; /* the hash is only computed so that timing does not reveal user names */
};

struct password_check {
    struct exchange *exchange;
    struct password_input input;
    enum password_result result;

    /* private */
    uint8_t digest[SHA256_BYTES];
    uint64_t tenant;
    uint64_t served_ns; /* the hashing time of its tenant; the lowest runs first */
    uint64_t rank;      /* decides among checks with the same served_ns */
    struct password_check *prev, *next;
};

enum { WAITING_MAX = 1024, WAITING_PER_CLIENT_MAX = 256, CACHE_SLOTS = 4096, TENANT_SLOTS = 256 };

struct password_queue {
    struct worker *worker;
    struct password_check *waiting;
    struct tenant_tally *tally; /* of `waiting` */
    uint64_t started_ns;
    uint64_t finished_ns[TENANT_SLOTS]; /* a tenant's served_ns after its latest hash */
    uint8_t key[SHA256_BYTES];
    uint8_t accepted[CACHE_SLOTS][SHA256_BYTES];

    /* While `busy`, the thread owns this copy, so the request can end at any time. */
    struct password_check running;
    uint64_t crash_subject;
    bool busy;
    uv_thread_t thread;
    struct worker_callback hashed;
};

static uint8_t *cache_slot(struct password_queue *queue, const uint8_t *digest)
{
    return queue->accepted[(digest[0] << 8 | digest[1]) % CACHE_SLOTS];
}

static void hash_password(void *arg)
{
    struct password_queue *queue = arg;
    struct password_input *input = &queue->running.input;
    crash_attribute(queue->crash_subject);
    bool correct = password_matches(input->login.password, input->hash) && !input->unknown_user;
    queue->running.result = correct ? PASSWORD_CORRECT : PASSWORD_WRONG;
    mem_wipe(input, sizeof(*input));
    bool delivered = worker_send_mt(queue->worker, &queue->hashed.mail);
    (void)delivered; /* otherwise the worker has stopped, and no request waits */
}

static bool start_thread(struct password_queue *queue, const struct password_check *check)
{
    queue->running = *check;
    queue->started_ns = uv_hrtime();
    queue->crash_subject = check->exchange->crash_subject;
    queue->busy = uv_thread_create(&queue->thread, hash_password, queue) == 0;
    return queue->busy;
}

static void dequeue(struct password_queue *queue, struct password_check *check,
                    enum password_result result)
{
    ASSERT(check != queue->waiting || check->prev == check || check->next != NULL);
    DL_DELETE(queue->waiting, check);
    tenant_tally_remove(&queue->tally, check->tenant);
    check->result = result;
}

static void start_next(struct password_queue *queue)
{
    while (queue->waiting != NULL && !queue->busy) {
        struct password_check *first = queue->waiting;
        for (struct password_check *check = first; check != NULL; check = check->next) {
            bool is_earlier = check->served_ns != first->served_ns
                                  ? check->served_ns < first->served_ns
                                  : check->rank < first->rank;
            first = is_earlier ? check : first;
        }
        if (!start_thread(queue, first)) {
            dequeue(queue, first, PASSWORD_OVERLOAD);
            filter_resume(first->exchange);
        }
    }
}

/* Refuses the last check of the tenant that has the most, if that makes the shares more equal. */
static bool make_room(struct password_queue *queue, uint64_t tenant)
{
    uint64_t heaviest = 0;
    if (tenant_tally_most(queue->tally, &heaviest) < tenant_tally_count(queue->tally, tenant) + 2) {
        return false;
    }
    struct password_check *last = queue->waiting->prev;
    while (last->tenant != heaviest) {
        last = last->prev;
    }
    dequeue(queue, last, PASSWORD_OVERLOAD);
    filter_resume(last->exchange);
    return true;
}

/* Tenants get equal time, and the clients of a tenant take turns, so that one that guesses
 * passwords mostly delays itself. */
static enum password_result enqueue(struct password_queue *queue, struct password_check *check)
{
    uint64_t client = affinity_client_key(client_address_of_settings(check->exchange));
    size_t total = 0;
    size_t own = 0;
    uint64_t first_rank = UINT64_MAX;
    check->tenant = exchange_tenant(check->exchange);
    check->served_ns =
        MAX(queue->running.served_ns, queue->finished_ns[check->tenant % TENANT_SLOTS]);
    for (const struct password_check *other = queue->waiting; other != NULL; other = other->next) {
        total++;
        if (other->tenant == check->tenant) { /* behind a proxy, all tenants see one address */
            own += affinity_client_key(client_address_of_settings(other->exchange)) == client;
            check->served_ns = other->served_ns;
            first_rank = MIN(first_rank, other->rank);
        }
    }
    check->rank = (first_rank != UINT64_MAX ? first_rank : queue->running.rank) + own + 1;
    if (own >= WAITING_PER_CLIENT_MAX ||
        (total >= WAITING_MAX && !make_room(queue, check->tenant)) ||
        (!queue->busy && !start_thread(queue, check))) {
        return PASSWORD_OVERLOAD;
    }
    DL_APPEND(queue->waiting, check);
    tenant_tally_add(&queue->tally, check->tenant);
    return PASSWORD_PENDING;
}

static struct password_queue *queue_of(const struct password_check *check)
{
    return filter_worker_state(check->exchange->worker, FILTER_ROW_auth_basic);
}

/* Sets the result. If that is PASSWORD_PENDING, filter_resume follows in a later event. */
static void password_check_start(struct password_check *check)
{
    struct password_queue *queue = queue_of(check);
    /* The digest covers the hash, so a changed password never matches an old entry. */
    crypto_hmac(queue->key, sizeof(queue->key), &check->input, sizeof(check->input), check->digest);
    bool cached = crypto_equal(cache_slot(queue, check->digest), check->digest, SHA256_BYTES);
    check->result = cached ? PASSWORD_CORRECT : enqueue(queue, check);
}

/* Leaves the queue and wipes the password. */
static void password_check_end(struct password_check *check)
{
    if (check->result == PASSWORD_PENDING) {
        dequeue(queue_of(check), check, PASSWORD_WRONG);
    }
    mem_wipe(&check->input, sizeof(check->input));
}

static void on_hashed(struct worker_mail *mail)
{
    struct password_queue *queue = CONTAINER_OF(mail, struct password_queue, hashed.mail);
    const struct password_check *done = &queue->running;
    (void)uv_thread_join(&queue->thread); /* sending the mail was its last action */
    queue->busy = false;
    stat_add(&queue->worker->stats, STAT_PASSWORD_HASHES, 1);
    if (done->result == PASSWORD_CORRECT) {
        memcpy(cache_slot(queue, done->digest), done->digest, SHA256_BYTES);
    }
    uint64_t used_ns = uv_hrtime() - queue->started_ns;
    queue->finished_ns[done->tenant % TENANT_SLOTS] = done->served_ns + used_ns;
    struct password_check *check, *next;
    DL_FOREACH_SAFE (queue->waiting, check, next) {
        check->served_ns += check->tenant == done->tenant ? used_ns : 0;
        if (crypto_equal(check->digest, done->digest, SHA256_BYTES)) {
            dequeue(queue, check, done->result);
            filter_resume(check->exchange);
        }
    }
    start_next(queue);
}

/* The worker hooks of the auth_basic filter. `stop` waits for the hashing thread. */
static void *password_queue_start(struct worker *worker)
{
    struct password_queue *queue = mem_new(sizeof(*queue));
    queue->worker = worker;
    queue->hashed = (struct worker_callback){.mail.kind = WORKER_MAIL_CALLBACK, .run = on_hashed};
    rng_secret(queue->key, sizeof(queue->key));
    return queue;
}

static void password_queue_stop(void *arg)
{
    struct password_queue *queue = arg;
    if (queue->busy) {
        (void)uv_thread_join(&queue->thread);
    }
    mem_free(queue);
}

/* ---- the filter ---- */

enum { QUEUE_TIMEOUT_MS = 30000 };

struct basic_config {
    const Skein__BasicAuth *spec;
    struct htpasswd file;
    char *challenge;
};

struct basic_state {
    struct auth_identity identity;
    struct password_check check;
};

static void config_deinit(void *arg)
{
    struct basic_config *config = arg;
    htpasswd_deinit(&config->file);
    mem_free(config->challenge);
}

static struct shared_type configs = {.deinit = config_deinit};

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    const Skein__BasicAuth *spec = from->route->auth != NULL ? from->route->auth->basic : NULL;
    *ret_config = shared_find_for(&configs, spec);
    if (spec == NULL || *ret_config != NULL) {
        return RC_OK;
    }
    struct basic_config *config = *ret_config = shared_new(&configs, sizeof(*config));
    config->spec = spec;
    config->challenge = mem_printf("Basic realm=\"%s\", charset=\"UTF-8\"",
                                   spec->realm != NULL ? spec->realm : "Restricted");
    int rc = htpasswd_init(&config->file, spec->users != NULL ? spec->users : "", err);
    if (rc == RC_OK) {
        shared_attach_to(config, spec);
    }
    return rc;
}

static enum reason challenge(const struct filter *filter, const char *cause)
{
    const struct basic_config *config = filter->config;
    http_fields_add(filter->added, "WWW-Authenticate", config->challenge);
    return auth_reject(filter, REASON_UNAUTHORIZED, cause);
}

static enum reason act_on_result(const struct filter *filter, struct basic_state *state)
{
    const struct password_check *check = &state->check;
    switch (check->result) {
    case PASSWORD_CORRECT:
        state->identity.user = check->input.login.user;
        return auth_accept(filter);
    case PASSWORD_PENDING:
        filter_suspend(filter, QUEUE_TIMEOUT_MS, REASON_AUTH_UNAVAILABLE);
        return EXCHANGE_SUSPENDED;
    case PASSWORD_OVERLOAD:
        return auth_reject(filter, REASON_AUTH_UNAVAILABLE, "the password queue is full");
    case PASSWORD_WRONG:
        break;
    }
    return challenge(filter, check->input.unknown_user ? "unknown user" : "wrong password");
}

static enum reason on_request(struct filter *filter)
{
    const struct basic_config *config = filter->config;
    struct basic_state *state = filter_state(filter, NULL);
    if (state != NULL) {
        return act_on_result(filter, state);
    }
    if (auth_is_exempt(filter)) {
        return REASON_NONE;
    }
    if (config->file.count == 0) {
        return challenge(filter, "auth.basic has no users");
    }
    state = filter_save(filter, &(struct basic_state){.check.exchange = filter->exchange},
                        sizeof(*state));
    struct password_check *check = &state->check;
    struct auth_credential credentials = auth_find_credential(
        filter, &(struct route_credential){.header = "Authorization"}, "Basic");
    if (!login_decode(credentials.at, credentials.len, &check->input.login)) {
        return challenge(filter, "the request has no Basic credentials");
    }
    if (filter->exchange->trace != NULL) {
        FILTER_STEP(filter->exchange, "explain does not check passwords; a wrong one gets 401");
        state->identity.user = check->input.login.user;
        return REASON_NONE;
    }
    const char *hash = htpasswd_find(&config->file, check->input.login.user);
    check->input.unknown_user = hash == NULL;
    hash = hash != NULL ? hash : config->file.users[0].hash;
    memcpy(check->input.hash, hash, strlen(hash) + 1);
    password_check_start(check);
    return act_on_result(filter, state);
}

static enum reason on_forward(struct filter *filter)
{
    const struct basic_config *config = filter->config;
    const struct basic_state *state = filter_state(filter, NULL);
    identity_strip_head(filter->exchange, &filter->request->message, true);
    if (!config->spec->keep_authorization) {
        filter->out->drop |= H1_BIT(H1_AUTHORIZATION);
    }
    if (config->spec->user_header != NULL && state != NULL) {
        http_fields_add(filter->added, config->spec->user_header, state->identity.user);
    }
    return REASON_NONE;
}

static void on_close(void *arg)
{
    struct basic_state *state = arg;
    password_check_end(&state->check);
}

FILTER(auth_basic) = {
    .name = "auth.basic",
    .compile = compile,
    .free = shared_unref,
    .on = {[FILTER_REQUEST] = on_request, [FILTER_FORWARD] = on_forward},
    .on_close = on_close,
    .start = password_queue_start,
    .stop = password_queue_stop,
};
