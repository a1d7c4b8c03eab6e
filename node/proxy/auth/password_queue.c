/*
 * The password queue; see password_queue.h. It does not use libuv's thread pool, because clients
 * could then delay the admin API's jobs.
 */
#include "node/proxy/auth/password_queue.h"

#include "node/base/mem.h"
#include "node/proxy/exchange/client_address.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/exchange/suspension.h"
#include "node/proxy/sticky/affinity.h"

#include <utlist.h>

enum { WAITING_MAX = 1024, WAITING_PER_CLIENT_MAX = 256, CACHE_SLOTS = 4096 };

struct password_queue {
    struct worker *worker;
    struct password_check *waiting;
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
    queue->crash_subject = check->exchange->crash_subject;
    queue->busy = uv_thread_create(&queue->thread, hash_password, queue) == 0;
    return queue->busy;
}

static void dequeue(struct password_queue *queue, struct password_check *check,
                    enum password_result result)
{
    ASSERT(check != queue->waiting || check->prev == check || check->next != NULL);
    DL_DELETE(queue->waiting, check);
    check->result = result;
}

static void start_next(struct password_queue *queue)
{
    while (queue->waiting != NULL && !queue->busy) {
        struct password_check *first = queue->waiting;
        for (struct password_check *check = first; check != NULL; check = check->next) {
            first = check->rank < first->rank ? check : first;
        }
        if (!start_thread(queue, first)) {
            dequeue(queue, first, PASSWORD_OVERLOAD);
            filter_resume(first->exchange);
        }
    }
}

/* Clients take turns, so that one that guesses passwords mostly delays itself. */
static enum password_result enqueue(struct password_queue *queue, struct password_check *check)
{
    uint64_t client = affinity_client_key(client_address_of_settings(check->exchange));
    size_t total = 0;
    size_t own = 0;
    for (const struct password_check *other = queue->waiting; other != NULL; other = other->next) {
        total++;
        own += affinity_client_key(client_address_of_settings(other->exchange)) == client;
    }
    check->rank = queue->running.rank + own + 1;
    if (total >= WAITING_MAX || own >= WAITING_PER_CLIENT_MAX ||
        (!queue->busy && !start_thread(queue, check))) {
        return PASSWORD_OVERLOAD;
    }
    DL_APPEND(queue->waiting, check);
    return PASSWORD_PENDING;
}

static struct password_queue *queue_of(const struct password_check *check)
{
    return filter_worker_state(check->exchange->worker, FILTER_ROW_auth_basic);
}

void password_check_start(struct password_check *check)
{
    struct password_queue *queue = queue_of(check);
    /* The digest covers the hash, so a changed password never matches an old entry. */
    crypto_hmac(queue->key, sizeof(queue->key), &check->input, sizeof(check->input), check->digest);
    bool cached = crypto_equal(cache_slot(queue, check->digest), check->digest, SHA256_BYTES);
    check->result = cached ? PASSWORD_CORRECT : enqueue(queue, check);
}

void password_check_end(struct password_check *check)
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
    struct password_check *check, *next;
    DL_FOREACH_SAFE (queue->waiting, check, next) {
        if (crypto_equal(check->digest, done->digest, SHA256_BYTES)) {
            dequeue(queue, check, done->result);
            filter_resume(check->exchange);
        }
    }
    start_next(queue);
}

void *password_queue_start(struct worker *worker)
{
    struct password_queue *queue = mem_new(sizeof(*queue));
    queue->worker = worker;
    queue->hashed = (struct worker_callback){.mail.kind = WORKER_MAIL_CALLBACK, .run = on_hashed};
    rng_secret(queue->key, sizeof(queue->key));
    return queue;
}

void password_queue_stop(void *arg)
{
    struct password_queue *queue = arg;
    if (queue->busy) {
        (void)uv_thread_join(&queue->thread);
    }
    mem_free(queue);
}
