/*
 * The tables that the workers and the control thread share for tls.onDemand. One mutex guards them,
 * and only handshakes of wildcard hosts take it.
 */
#include "node/proxy/worker/name_certs.h"

#include "node/base/client_sample.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/worker/proxy_int.h"
#include "node/proxy/worker/proxy_name_certs.h"
#include "proto/validate/route_on_demand.h"

#include <inttypes.h>
#include <stdio.h>
#include <utlist.h>

enum {
    KEY_SIZE = 2 * (PROXY_HOST_MAX + 1),
    CLIENT_SLOTS = 1024,
    UNDECIDED_MAX = 1024, /* names */
    UNDECIDED_PER_CLIENT = 64,
    HANDSHAKE_SHARE = 4, /* each budget of pauses is this part of the node's handshakes */
    CLIENT_SHARE = 4,    /* and a client may use this part of it */
    REFUSAL_SLOTS = 16384,
    REFUSAL_MS = 10000,
    WISH_PORT = UINT16_MAX, /* tells these wishes from those for a host, which have no port */
};

struct name_budget {
    uint32_t used;
    uint32_t by_client[CLIENT_SLOTS];
};

struct name_host {
    UT_hash_handle hh;
    char *namespace_;
    char key[]; /* see host_key */
};

struct name_entry {
    UT_hash_handle hh;
    struct qsbr_node retired;
    struct tls_cert *cert; /* a reference, or NULL */
    bool is_approved;
    char key[]; /* NAMESPACE/NAME */
};

/* A name for which handshakes have paused. It outlives them, so leaving frees no budget. */
struct name_request {
    UT_hash_handle hh;
    struct name_request *prev, *next; /* in `fresh`; prev is NULL once it is taken */
    uint64_t workers;                 /* that wait for it: a bit for each index modulo 64 */
    uint16_t client;
    bool is_undecided;
    char name[];
};

struct name_refusal {
    uint64_t hash;
    uint64_t until_ms;
};

struct name_certs {
    _Atomic bool is_used;
    uint64_t key[2];
    pthread_mutex_t lock; /* a leaf, for all below */
    struct name_host *hosts;
    struct name_entry *entries;
    struct name_request *requests;
    struct name_request *fresh;
    struct name_budget undecided;
    struct name_budget pauses[2];  /* by is_approved */
    struct name_refusal *refusals; /* by hash; a new one replaces an old one; NULL: none */
    uint64_t overflows;
};

static struct name_certs *lock(const struct proxy *proxy)
{
    (void)pthread_mutex_lock(&proxy->name_certs->lock); /* this thread does not hold it */
    return proxy->name_certs;
}

static void unlock(struct name_certs *certs)
{
    (void)pthread_mutex_unlock(&certs->lock);
}

struct name_certs *name_certs_new(void)
{
    struct name_certs *certs = mem_new(sizeof(*certs));
    rng_secret(certs->key, sizeof(certs->key));
    int rc = pthread_mutex_init(&certs->lock, NULL);
    ASSERT(rc == 0);
    return certs;
}

static void free_host(struct name_host *host)
{
    mem_free(host->namespace_);
    mem_free(host);
}

static void free_entry(struct name_entry *entry)
{
    tls_cert_unref(entry->cert);
    mem_free(entry);
}

void name_certs_free(struct name_certs *certs)
{
    if (certs != NULL) {
        HASH_FREE_ALL(certs->hosts, free_host);
        HASH_FREE_ALL(certs->entries, free_entry);
        HASH_FREE_ALL(certs->requests, mem_free);
        mem_free(certs->refusals);
        (void)pthread_mutex_destroy(&certs->lock);
        mem_free(certs);
    }
}

/* ---- certificates ---- */

/* `suffix` is a wildcard host without its first star. */
static void host_key(char out[KEY_SIZE], uint64_t table, const char *suffix)
{
    (void)snprintf(out, KEY_SIZE, "%" PRIx64 "*%s", table, suffix);
}

void proxy_set_name_hosts(struct proxy *proxy, const struct proxy_name_host *hosts, size_t count)
{
    struct name_host *table = NULL;
    for (size_t i = 0; i < count; i++) {
        char key[KEY_SIZE];
        host_key(key, hosts[i].table, hosts[i].host + 1);
        struct name_host *host = mem_new(sizeof(*host) + strlen(key) + 1);
        memcpy(host->key, key, strlen(key) + 1);
        host->namespace_ = mem_strdup(hosts[i].namespace_);
        HASH_ADD_STR(table, key, host);
    }
    struct name_certs *certs = lock(proxy);
    struct name_host *old = certs->hosts;
    certs->hosts = table;
    atomic_store(&certs->is_used, count != 0);
    unlock(certs);
    HASH_FREE_ALL(old, free_host);
}

bool name_certs_are_used(const struct worker *worker)
{
    const struct name_certs *certs = worker->proxy->name_certs;
    return certs != NULL && atomic_load(&certs->is_used);
}

static const struct name_entry *find_entry(const struct name_certs *certs, const char *namespace_,
                                           const char *star, const char *name)
{
    char key[KEY_SIZE];
    const struct name_entry *entry = NULL;
    (void)snprintf(key, sizeof(key), "%s/%s%s", namespace_, star, name);
    HASH_FIND_STR(certs->entries, key, entry);
    return entry;
}

static struct name_match match_name(const struct name_certs *certs, const char *namespace_,
                                    const char *name)
{
    const struct name_entry *exact = find_entry(certs, namespace_, "", name);
    struct name_match match = {0};
    if (exact != NULL) {
        match = (struct name_match){exact->cert, exact->is_approved};
    }
    const char *dot = strchr(name, '.');
    int64_t now_s = (int64_t)(time_wall_ms() / 1000);
    if (dot != NULL && (match.cert == NULL || tls_cert_info(match.cert)->not_after <= now_s)) {
        const struct name_entry *wildcard = find_entry(certs, namespace_, "*", dot);
        if (wildcard != NULL) {
            match.cert = wildcard->cert;
        }
    }
    return match;
}

bool name_certs_find(struct worker *worker, uint64_t table, const struct host *host,
                     const char *name, struct name_match *ret_match)
{
    if (LIKELY(!name_certs_are_used(worker)) || name[0] == '\0') {
        return false;
    }
    char key[KEY_SIZE];
    host_key(key, table, host->name);
    struct name_certs *certs = lock(worker->proxy);
    const struct name_host *found = NULL;
    HASH_FIND_STR(certs->hosts, key, found);
    if (found != NULL) {
        *ret_match = match_name(certs, found->namespace_, name);
    }
    unlock(certs);
    return found != NULL;
}

static void charge(struct name_budget *budget, uint16_t client)
{
    budget->used++;
    budget->by_client[client]++;
}

static void refund(struct name_budget *budget, uint16_t client)
{
    budget->used--;
    budget->by_client[client]--;
}

static void mark_decided(struct name_certs *certs, struct name_request *request)
{
    if (request != NULL && request->is_undecided) {
        request->is_undecided = false;
        refund(&certs->undecided, request->client);
    }
}

static struct name_request *find_request(const struct name_certs *certs, const char *name)
{
    struct name_request *request = NULL;
    HASH_FIND_STR(certs->requests, name, request);
    return request;
}

static void release_entry(struct qsbr_node *node)
{
    free_entry(CONTAINER_OF(node, struct name_entry, retired));
}

void proxy_set_name(struct proxy *proxy, const char *key, struct tls_cert *cert, bool is_approved)
{
    struct name_certs *certs = lock(proxy);
    struct name_entry *old = NULL;
    HASH_FIND_STR(certs->entries, key, old);
    if (old != NULL && old->cert == cert && old->is_approved == is_approved) {
        unlock(certs);
        return;
    }
    if (old != NULL) {
        HASH_DEL(certs->entries, old);
    }
    if (cert != NULL || is_approved) {
        struct name_entry *entry = mem_new(sizeof(*entry) + strlen(key) + 1);
        memcpy(entry->key, key, strlen(key) + 1);
        entry->cert = cert;
        entry->is_approved = is_approved;
        if (cert != NULL) {
            tls_cert_ref(cert);
        }
        HASH_ADD_STR(certs->entries, key, entry);
    }
    if (is_approved) {
        mark_decided(certs, find_request(certs, key + strcspn(key, "/") + 1));
    }
    unlock(certs);
    if (old != NULL) {
        qsbr_defer(&proxy->catalog.qsbr, &old->retired, release_entry);
    }
}

/* ---- pauses ---- */

static uint64_t hash_of(const struct name_certs *certs, const void *bytes, size_t len)
{
    return hash_sip64(certs->key[0], certs->key[1], bytes, len);
}

static bool was_refused(const struct name_certs *certs, const char *name)
{
    if (certs->refusals == NULL) {
        return false;
    }
    uint64_t hash = hash_of(certs, name, strlen(name));
    const struct name_refusal *refusal = &certs->refusals[hash % REFUSAL_SLOTS];
    return refusal->hash == hash && time_mono_ms() < refusal->until_ms;
}

static bool has_room(const struct name_budget *budget, uint16_t client, uint32_t max,
                     uint32_t client_max)
{
    return budget->used < max && budget->by_client[client] < client_max;
}

/* Returns NULL if the budget of undecided names is used up. */
static struct name_request *use_request(struct name_certs *certs, const char *name,
                                        bool is_approved, uint16_t client)
{
    struct name_request *request = find_request(certs, name);
    if (request != NULL || (!is_approved && !has_room(&certs->undecided, client, UNDECIDED_MAX,
                                                      UNDECIDED_PER_CLIENT))) {
        return request;
    }
    request = mem_new(sizeof(*request) + strlen(name) + 1);
    memcpy(request->name, name, strlen(name) + 1);
    request->client = client;
    request->is_undecided = !is_approved;
    if (!is_approved) {
        charge(&certs->undecided, client);
    }
    HASH_ADD_STR(certs->requests, name, request);
    DL_APPEND(certs->fresh, request);
    return request;
}

static struct proxy_wish wish_of(const char *name)
{
    struct proxy_wish what = {.port = WISH_PORT};
    memcpy(what.host, name, strnlen(name, sizeof(what.host) - 1));
    return what;
}

static void on_answer(struct wish *wish, bool served UNUSED)
{
    struct name_pause *pause = CONTAINER_OF(wish, struct name_pause, wish);
    name_pause_end(pause);
    pause->on_end(pause);
}

bool name_pause_begin(struct worker *worker, struct name_pause *pause, const char *name,
                      bool is_approved, const struct addr *client)
{
    const struct wish_box *box = worker->proxy->wishes;
    if (box == NULL || !on_demand_name_is_valid(name)) {
        return false;
    }
    /* Paused handshakes hold descriptors, which other clients need too. */
    size_t connections = acceptor_hellos_max(worker) * worker->proxy->worker_count / 2;
    uint32_t max = (uint32_t)MIN(worker_tls(worker)->handshakes_max / HANDSHAKE_SHARE, connections);
    uint32_t client_id = client_hash(client);
    struct name_certs *certs = lock(worker->proxy);
    if (!is_approved && was_refused(certs, name)) {
        unlock(certs);
        return false;
    }
    struct name_budget *budget = &certs->pauses[is_approved];
    struct name_request *request = NULL;
    pause->client = (uint16_t)(hash_of(certs, &client_id, sizeof(client_id)) % CLIENT_SLOTS);
    if (has_room(budget, pause->client, MAX(max, 1U), MAX(max / CLIENT_SHARE, 1U))) {
        request = use_request(certs, name, is_approved, pause->client);
    }
    if (request == NULL) {
        certs->overflows++;
        unlock(certs);
        return false;
    }
    bool is_new = request->workers == 0;
    request->workers |= UINT64_C(1) << (worker->io.idx % 64);
    charge(budget, pause->client);
    unlock(certs);
    if (is_new) {
        box->told(box->ctx);
    }
    const struct proxy_wish what = wish_of(name);
    pause->budget = budget;
    pause->wish.worker = worker;
    pause->wish.on_answer = on_answer;
    if (!wish_await(worker, &pause->wish, &what, NAME_PAUSE_MS)) {
        name_pause_end(pause);
    }
    return name_pause_is_active(pause);
}

void name_pause_end(struct name_pause *pause)
{
    if (LIKELY(!name_pause_is_active(pause))) {
        return;
    }
    wish_cancel(&pause->wish);
    struct name_certs *certs = lock(pause->wish.worker->proxy);
    refund(pause->budget, pause->client);
    unlock(certs);
    pause->budget = NULL;
}

bool proxy_take_name(struct proxy *proxy, char ret_name[PROXY_HOST_MAX + 1])
{
    struct name_certs *certs = lock(proxy);
    struct name_request *request = certs->fresh;
    if (request != NULL) {
        DL_DELETE(certs->fresh, request);
        request->prev = NULL;
        (void)snprintf(ret_name, PROXY_HOST_MAX + 1, "%s", request->name);
    }
    unlock(certs);
    return request != NULL;
}

void proxy_resume_name(struct proxy *proxy, const char *name, bool is_refused)
{
    struct name_certs *certs = lock(proxy);
    if (is_refused) {
        if (certs->refusals == NULL) {
            certs->refusals = mem_array(REFUSAL_SLOTS, sizeof(*certs->refusals));
        }
        uint64_t hash = hash_of(certs, name, strlen(name));
        certs->refusals[hash % REFUSAL_SLOTS] =
            (struct name_refusal){hash, time_mono_ms() + REFUSAL_MS};
    }
    struct name_request *request = find_request(certs, name);
    ASSERT(request != NULL && request->prev == NULL);
    mark_decided(certs, request);
    HASH_DEL(certs->requests, request);
    unlock(certs);
    const struct wish_mail message = {.what = wish_of(name)};
    for (size_t i = 0; i < proxy->worker_count; i++) {
        if ((request->workers >> (i % 64) & 1) != 0) {
            (void)worker_call_mt(proxy->workers[i], wish_mail, &message, sizeof(message));
        }
    }
    mem_free(request);
}

void proxy_forget_refusals(struct proxy *proxy)
{
    struct name_certs *certs = lock(proxy);
    MEM_FREE(certs->refusals);
    unlock(certs);
}

struct proxy_name_counts proxy_count_names(struct proxy *proxy)
{
    struct name_certs *certs = lock(proxy);
    const struct proxy_name_counts counts = {.paused = (uint64_t)certs->pauses[0].used +
                                                       certs->pauses[1].used,
                                             .overflows = certs->overflows};
    unlock(certs);
    return counts;
}
