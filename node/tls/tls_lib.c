/*
 * A thread's OpenSSL: its library context, and what is built in it at first use. Contexts stand for
 * a policy or a target, found by digest (tls_make.c makes them); certificates are parsed once and
 * attached to each full handshake, so their number does not multiply that of the contexts. Both are
 * kept in the order of their last use, within bounds.
 */
#include "node/tls/tls_lib.h"

#include "node/base/check.h"
#include "node/base/hashtable.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/shared_value.h"
#include "node/tls/tls_err.h"
#include "node/tls/tls_host.h"
#include "node/tls/tls_lib_int.h"

#include <utlist.h>

enum { CERTS_MAX = 1024, CONTEXTS_MAX = 256 };

/* ---- life ---- */

int tls_lib_new(const struct tls_lib_config *config, struct tls_lib **ret_lib, struct err_info *err)
{
    struct tls_lib *lib = mem_new(sizeof(*lib));
    lib->config = *config;
    lib->certs.max = config->certs_max != 0 ? config->certs_max : CERTS_MAX;
    lib->servers.max = config->contexts_max != 0 ? config->contexts_max : CONTEXTS_MAX;
    lib->clients.max = lib->servers.max;
    tls_err_clear();
    /* A private context avoids lock contention, but it ignores the host's configuration. */
    bool isolated = !tls_host_is_fips();
    if (isolated) {
        lib->libctx = OSSL_LIB_CTX_new();
        lib->provider = lib->libctx != NULL ? OSSL_PROVIDER_load(lib->libctx, "default") : NULL;
    }
    lib->bio = tls_engine_bio();
    if ((isolated && lib->provider == NULL) || lib->bio == NULL || !tls_ticket_begin(lib)) {
        int rc = tls_err_take(err, RC_UNSUPPORTED, "OpenSSL cannot be set up");
        tls_lib_free(lib);
        return rc;
    }
    *ret_lib = lib;
    return RC_OK;
}

static void item_free(struct tls_cache *cache, struct tls_item *item)
{
    HASH_DEL(cache->items, item);
    DL_DELETE(cache->order, item);
    cache->count--;
    SSL_CTX_free(item->ctx);
    shared_unref(item->life);
    for (size_t i = 0; i < item->pair_count; i++) {
        tls_parsed_clear(&item->pairs[i]);
    }
    mem_free(item);
}

static void cache_clear(struct tls_cache *cache)
{
    while (cache->order != NULL) {
        item_free(cache, cache->order);
    }
}

void tls_lib_free(struct tls_lib *lib)
{
    if (lib == NULL) {
        return;
    }
    cache_clear(&lib->servers);
    cache_clear(&lib->clients);
    cache_clear(&lib->certs);
    X509_STORE_free(lib->system);
    BIO_free(lib->bio);
    tls_quic_algorithms_free(lib);
    tls_ticket_end(lib);
    if (lib->provider != NULL) {
        (void)OSSL_PROVIDER_unload(lib->provider); /* nothing is left that uses it */
    }
    OSSL_LIB_CTX_free(lib->libctx);
    mem_free(lib);
}

/* ---- what is kept ---- */

static struct tls_item *cache_find(struct tls_cache *cache, const void *key, size_t len,
                                   struct tls_life *life)
{
    struct tls_item *item = NULL;
    HASH_FIND(hh, cache->items, key, len, item);
    if (item != NULL && item != cache->order) {
        DL_DELETE(cache->order, item);
        DL_PREPEND(cache->order, item);
    }
    if (item != NULL && item->life->is_over) { /* an equal object has replaced the freed one */
        shared_unref(item->life);
        item->life = shared_ref(life);
    }
    return item;
}

/* Items of freed objects would keep old CRLs, CA bundles and private keys in memory. */
static void drop_unused(struct tls_cache *cache)
{
    uint64_t ended_count = tls_life_ended_count();
    if (cache->ended_count == ended_count) {
        return;
    }
    cache->ended_count = ended_count;
    for (struct tls_item *item = cache->order, *next = NULL; item != NULL; item = next) {
        next = item->next;
        if (item->life->is_over) {
            item_free(cache, item);
        }
    }
}

/* A new one, in front; connections keep what they need of one that is dropped. */
static struct tls_item *cache_add(struct tls_cache *cache, const void *key, size_t len,
                                  struct tls_life *life)
{
    drop_unused(cache);
    if (cache->count == cache->max) {
        item_free(cache, cache->order->prev); /* the tail */
    }
    struct tls_item *item = mem_new(sizeof(*item));
    ASSERT(len <= sizeof(item->key));
    memcpy(item->key, key, len);
    item->life = shared_ref(life);
    HASH_ADD(hh, cache->items, key, (unsigned)len, item);
    DL_PREPEND(cache->order, item);
    cache->count++;
    return item;
}

/* ---- certificates ---- */

/* Half a millisecond at the first use. */
struct tls_item *tls_lib_cert(struct tls_lib *lib, const struct tls_cert *cert)
{
    struct tls_item *item = cache_find(&lib->certs, &cert->id, sizeof(cert->id), cert->life);
    if (item != NULL) {
        return item;
    }
    item = cache_add(&lib->certs, &cert->id, sizeof(cert->id), cert->life);
    lib->parsed++;
    for (size_t i = 0; i < cert->pair_count; i++) {
        enum tls_cert_part part;
        struct err_info err = {0};
        item->pair_count++; /* freed with it */
        if (tls_pair_parse(&cert->pairs[i], lib->libctx, &item->pairs[i], &part, &err) != RC_OK) {
            item_free(&lib->certs, item);
            return NULL;
        }
    }
    return item;
}

/* ---- connections ---- */

bool tls_lib_attach_cert(SSL *ssl)
{
    static _Thread_local struct log_limit limit;
    const struct tls_session *own = SSL_get_app_data(ssl);
    const struct tls_item *cert = tls_lib_cert(own->lib, own->cert);
    bool good = cert != NULL;
    for (size_t i = 0; good && i < cert->pair_count; i++) {
        const struct tls_parsed *pair = &cert->pairs[i];
        good = SSL_use_cert_and_key(ssl, pair->leaf, pair->key, pair->chain, 1) == 1;
    }
    uint32_t suppressed;
    if (!good && log_limit_pass(&limit, 1, &suppressed)) {
        struct err_info err = {0};
        (void)tls_err_take(&err, RC_INVALID, "the certificate cannot be used");
        log_error("a TLS client cannot be served", "fingerprint=%s reason=\"%s\"",
                  own->cert->info.fingerprint, err.text);
    }
    tls_err_clear(); /* a queued error would fail the handshake at its next read */
    return good;
}

SSL_CTX *tls_lib_server(struct tls_lib *lib, const struct tls_policy *policy, bool is_quic)
{
    uint8_t digest[TLS_DIGEST_BYTES];
    memcpy(digest, tls_policy_digest(policy), sizeof(digest));
    digest[0] ^= is_quic; /* QUIC has its own context */
    struct tls_item *server = cache_find(&lib->servers, digest, TLS_DIGEST_BYTES, policy->life);
    if (server == NULL) {
        SSL_CTX *ctx = is_quic ? tls_make_quic_server(lib, policy) : tls_make_server(lib, policy);
        if (ctx == NULL) {
            return NULL;
        }
        server = cache_add(&lib->servers, digest, TLS_DIGEST_BYTES, policy->life);
        server->ctx = ctx;
    }
    return server->ctx;
}

int tls_lib_accept(struct tls_lib *lib, const struct tls_accept *accept, struct buf *cipher,
                   struct tls_engine **ret_eng, struct err_info *err)
{
    tls_err_clear();
    SSL_CTX *ctx = tls_lib_server(lib, accept->policy, accept->quic);
    if (ctx == NULL) {
        return tls_err_take(err, RC_INVALID, "the policy cannot be used");
    }
    SSL *ssl = SSL_new(ctx);
    if (ssl == NULL) {
        return tls_err_take(err, RC_NO_MEMORY, "no memory for a TLS connection");
    }
    const struct ticket_ring *ring = accept->domain != NULL && lib->config.tickets != NULL
                                         ? lib->config.tickets(lib->config.arg)
                                         : NULL;
    if (ring == NULL) {
        SSL_set_options(ssl, SSL_OP_NO_TICKET);
    } else {
        (void)SSL_CTX_set_timeout(ctx, (long)ticket_ring_life_s(ring));
        (void)SSL_set_num_tickets(ssl, 1); /* cannot fail */
        ASSERT(SSL_set_session_id_context(ssl, accept->domain, TLS_DIGEST_BYTES) == 1);
    }
    if (tls_engine_wrap(ssl, TLS_SERVER, lib->bio, cipher, ret_eng) != RC_OK) {
        return err_set(err, RC_NO_MEMORY, "no memory for a TLS connection");
    }
    struct tls_session *own = tls_engine_session(*ret_eng);
    own->lib = lib;
    own->cert = accept->cert;
    own->h2 = accept->h2;
    own->acme = accept->acme;
    own->alpn = accept->alpn;
    own->pauses = accept->pauses;
    tls_cert_ref(accept->cert);
    if (ring != NULL) {
        own->tickets = true;
        memcpy(own->domain, accept->domain, TLS_DIGEST_BYTES);
    }
    return RC_OK;
}

/*
 * A ticket stands until a newer one comes, for any number of connections: they are from one router
 * to one endpoint, so there is nobody whom it would be news that they belong together (RFC 8446
 * C.4), and connections that are opened at the same time would all but one be full handshakes.
 */
static void offer_session(SSL *ssl, const struct tls_resume *resume)
{
    if (resume->session != NULL) {
        (void)SSL_set_session(ssl, resume->session); /* else a full handshake */
    }
}

int tls_lib_connect(struct tls_lib *lib, struct tls_target *target, struct tls_resume *resume,
                    struct buf *cipher, struct tls_engine **ret_eng, struct err_info *err)
{
    tls_err_clear();
    const uint8_t *digest = tls_target_digest(target);
    struct tls_item *client = cache_find(&lib->clients, digest, TLS_DIGEST_BYTES, target->life);
    if (client == NULL) {
        SSL_CTX *ctx = tls_make_client(lib, target);
        if (ctx == NULL) {
            return tls_err_take(err, RC_INVALID, "TLS towards the endpoint cannot be set up");
        }
        client = cache_add(&lib->clients, digest, TLS_DIGEST_BYTES, target->life);
        client->ctx = ctx;
    }
    SSL *ssl = SSL_new(client->ctx);
    if (ssl == NULL) {
        return tls_err_take(err, RC_NO_MEMORY, "no memory for a TLS connection");
    }
    if (target->server_name != NULL && !tls_is_address(target->server_name)) {
        (void)SSL_set_tlsext_host_name(ssl, target->server_name); /* its length was checked */
    }
    if (resume != NULL) {
        offer_session(ssl, resume);
    }
    if (tls_engine_wrap(ssl, TLS_CLIENT, lib->bio, cipher, ret_eng) != RC_OK) {
        return err_set(err, RC_NO_MEMORY, "no memory for a TLS connection");
    }
    struct tls_session *own = tls_engine_session(*ret_eng);
    own->lib = lib;
    own->resume = resume;
    own->target = target;
    tls_target_ref(target);
    return RC_OK;
}

void tls_resume_clear(struct tls_resume *resume)
{
    SSL_SESSION_free(resume->session);
    resume->session = NULL;
}

void tls_lib_connected(SSL *ssl)
{
    const struct tls_session *own = SSL_get_app_data(ssl);
    if (own->resume == NULL || SSL_session_reused(ssl) != 1 || SSL_version(ssl) == TLS1_3_VERSION) {
        return;
    }
    SSL_SESSION *session = SSL_get1_session(ssl);
    if (session == own->resume->session) {
        SSL_SESSION_free(session); /* one reference is enough */
        return;
    }
    tls_resume_clear(own->resume);
    own->resume->session = session;
}
