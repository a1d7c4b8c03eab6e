/*
 * Gives each clientAuth with crlUrls the lists of its CAs; see the header.
 */
#include "node/control/routing/fetched_crls.h"

#include "node/base/mem.h"
#include "node/base/shared_value.h"
#include "node/control/cluster/objects.h"
#include "node/control/compile/compile_tls.h"
#include "node/control/routing/routing_int.h"
#include "proto/route_policy.h"
#include "proto/validate/validate.h"

#include <string.h>

/* ---- scopes ---- */

/* The length of the scope's name at the start of an id. That of Settings has no namespace. */
static size_t scope_len(const char *id)
{
    const char *slash = strchr(id, '/');
    return slash != NULL ? (size_t)(slash - id) : 0;
}

static struct crl_scope *find_scope(const struct routing *routing, const char *name, size_t len)
{
    struct crl_scope *scope = NULL;
    HASH_FIND(hh, routing->certs.watch.scopes, name, len, scope);
    return scope;
}

struct crl_scope *crl_scope_find(const struct routing *routing, const char *name)
{
    return find_scope(routing, name, strlen(name));
}

static struct crl_scope *use_scope(struct routing *routing, const char *name, size_t len)
{
    struct crl_scope *scope = find_scope(routing, name, len);
    if (scope == NULL) {
        scope = mem_new(sizeof(*scope) + len + 1);
        memcpy(scope->name, name, len);
        scope->signers = json_object();
        HASH_ADD_KEYPTR(hh, routing->certs.watch.scopes, scope->name, (unsigned)len, scope);
    }
    return scope;
}

static void scope_free(struct crl_scope *scope)
{
    for (size_t i = 0; i < scope->list_count; i++) {
        shared_unref(scope->lists[i]);
    }
    mem_free((void *)scope->lists);
    json_decref(scope->signers);
    mem_free(scope);
}

void crl_scopes_sweep(struct tls_watch *watch)
{
    struct crl_scope *scope, *next;
    HASH_ITER (hh, watch->scopes, scope, next) {
        if (scope->feeds == NULL && scope->list_count == 0) {
            ASSERT(watch->scopes != NULL);
            HASH_DEL(watch->scopes, scope);
            scope_free(scope);
        }
    }
}

void crl_scopes_free(struct tls_watch *watch)
{
    HASH_FREE_ALL(watch->scopes, scope_free);
}

bool crl_scope_trusts(const struct crl_scope *scope, const struct tls_signer *signer)
{
    return json_object_getn(scope->signers, (const char *)signer->bytes, SHA256_BYTES) != NULL;
}

static void count_signers(const struct crl_feed *feed, json_int_t step)
{
    json_t *signers = feed->scope->signers;
    for (size_t i = 0; i < feed->trust->ca_count; i++) {
        const char *key = (const char *)feed->trust->cas[i].id.bytes;
        json_int_t count = json_integer_value(json_object_getn(signers, key, SHA256_BYTES)) + step;
        if (count > 0) {
            (void)json_object_setn_new_nocheck(signers, key, SHA256_BYTES, json_integer(count));
        } else {
            (void)json_object_deln(signers, key, SHA256_BYTES);
        }
    }
}

/* ---- feeds ---- */

static void feed_key(const Skein__ClientAuth *auth, uint8_t ret_key[SHA256_BYTES])
{
    const char *texts[2 + CRL_URLS_MAX] = {auth->ca, auth->crl};
    uint8_t digests[ARRAY_LEN(texts)][SHA256_BYTES] = {0};
    for (size_t i = 0; i < MIN(auth->n_crl_urls, (size_t)CRL_URLS_MAX); i++) {
        texts[2 + i] = auth->crl_urls[i];
    }
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        if (texts[i] != NULL) {
            crypto_sha256(texts[i], strlen(texts[i]), digests[i]);
        }
    }
    crypto_sha256(digests, sizeof(digests), ret_key);
}

/* A preview uses the lists of the live index. */
static const struct routing *live_index(const struct routing *routing)
{
    return routing->live != NULL ? routing->live : routing;
}

/* Returns whether the lists in effect have changed. */
static bool select_lists(const struct routing *routing, struct crl_feed *feed)
{
    const struct crl_scope *scope = crl_scope_find(live_index(routing), feed->scope->name);
    struct tls_crl_set *lists = scope != NULL
                                    ? tls_crl_set_new(feed->trust, scope->lists, scope->list_count)
                                    : tls_crl_set_new(feed->trust, NULL, 0);
    if (feed->lists != NULL && memcmp(lists->digest, feed->lists->digest, SHA256_BYTES) == 0) {
        shared_unref(lists);
        return false;
    }
    shared_unref(feed->lists);
    feed->lists = lists;
    tls_notices_clear(&feed->notices);
    tls_notices_add_fetched(&feed->notices, feed->trust, lists);
    return true;
}

static struct crl_feed *use_feed(struct routing *routing, const char *id,
                                 const Skein__ClientAuth *auth)
{
    struct crl_scope *scope = use_scope(routing, id, scope_len(id));
    uint8_t key[SHA256_BYTES];
    feed_key(auth, key);
    struct crl_feed *feed = NULL;
    HASH_FIND(hh, scope->feeds, key, sizeof(key), feed);
    if (feed != NULL) {
        return feed;
    }
    feed = mem_new(sizeof(*feed));
    memcpy(feed->key, key, sizeof(key));
    feed->scope = scope;
    feed->trust = tls_client_trust_read(auth->ca, auth->crl);
    feed->source_count = MIN(auth->n_crl_urls, (size_t)CRL_URLS_MAX);
    for (size_t i = 0; i < feed->source_count; i++) {
        feed->sources[i].url = mem_strdup(auth->crl_urls[i]);
    }
    HASH_ADD(hh, scope->feeds, key, sizeof(feed->key), feed);
    count_signers(feed, 1);
    (void)select_lists(routing, feed);
    routing->certs.watch.has_new_feed = true;
    return feed;
}

/* The URLs may come from a Policy, or from a Route whose own ones an enforced Policy replaces. */
static unsigned writer_of(const struct routing *routing, const struct object *object)
{
    const struct effective_route *effective =
        routing->objects != NULL ? objects_effective(object) : NULL;
    if (effective == NULL) {
        return (unsigned)object->message->metadata->written_by;
    }
    const Skein__RouteTls *own = effective->written->tls;
    unsigned writer = SKEIN__METADATA__WRITTEN_BY__Admin;
    if (own != NULL && own->client_auth != NULL && own->client_auth->n_crl_urls != 0) {
        writer = (unsigned)objects_stored(object)->message->metadata->written_by;
    }
    for (size_t i = 0; i < effective->policies.count; i++) {
        const Skein__Policy *policy = effective->policies.items[i]->message;
        const Skein__RouteSpec *fields = route_fields_of(policy);
        if (fields != NULL && fields->tls != NULL && fields->tls->client_auth != NULL &&
            fields->tls->client_auth->n_crl_urls != 0) {
            writer = MAX(writer, (unsigned)policy->metadata->written_by);
        }
    }
    return writer;
}

struct crl_user *crl_user_add(struct routing *routing, const struct object *object,
                              const Skein__ClientAuth *auth)
{
    struct crl_user *user = mem_new(sizeof(*user));
    user->object = object;
    user->ca = auth->ca;
    user->feed = use_feed(routing, object->id, auth);
    user->interval_ms = duration_ms(auth->crl_interval, CRL_INTERVAL_MS);
    user->writer = writer_of(routing, object);
    DL_APPEND(user->feed->users, user);
    user->feed->first_user = NULL;
    return user;
}

void crl_user_remove(struct crl_user *user)
{
    if (user == NULL) {
        return;
    }
    struct crl_feed *feed = user->feed;
    DL_DELETE(feed->users, user);
    feed->first_user = NULL;
    feed->scope->last_interval_ms = user->interval_ms;
    mem_free(user);
    if (feed->users != NULL) {
        return;
    }
    count_signers(feed, -1);
    HASH_DEL(feed->scope->feeds, feed);
    for (size_t i = 0; i < feed->source_count; i++) {
        mem_free(feed->sources[i].url);
        mem_free(feed->sources[i].error);
    }
    tls_notices_clear(&feed->notices);
    shared_unref(feed->lists);
    shared_unref(feed->trust);
    mem_free(feed);
}

void crl_feed_summarize(struct crl_feed *feed)
{
    if (feed->first_user != NULL) {
        return;
    }
    feed->interval_ms = UINT64_MAX;
    feed->writer = UINT32_MAX;
    for (const struct crl_user *user = feed->users; user != NULL; user = user->next) {
        feed->interval_ms = MIN(feed->interval_ms, user->interval_ms);
        feed->writer = MIN(feed->writer, user->writer);
        if (feed->first_user == NULL || strcmp(user->object->id, feed->first_user->id) < 0) {
            feed->first_user = user->object;
        }
    }
}

/* ---- changes of the lists ---- */

static void mark_user(struct routing *routing, const struct object *object)
{
    routing->flush.has_news = true;
    if (object->kind->descriptor == &skein__settings__descriptor) {
        routing->tls_marked = true; /* which marks all that inherit */
    } else if (kind_is_port_route(object->kind)) {
        const struct tcp_route *route = tcp_route_find(routing, object->kind, object->id);
        if (route != NULL) {
            tcp_claims_mark(routing, route->claims);
        }
    } else {
        const struct route *route = NULL;
        HASH_FIND_STR(routing->routes, object->id, route);
        for (; route != NULL; route = route_extra(route)->sibling) {
            mark_host(routing, route->host);
        }
    }
}

static void update_feeds(struct routing *routing, const struct crl_scope *scope,
                         const struct tls_signer *signer)
{
    for (struct crl_feed *feed = scope->feeds; feed != NULL; feed = feed->hh.next) {
        if (tls_client_trust_find(feed->trust, signer) == NULL || !select_lists(routing, feed)) {
            continue;
        }
        for (const struct crl_user *user = feed->users; user != NULL; user = user->next) {
            mark_user(routing, user->object);
        }
    }
}

void fetched_crl_add(struct routing *routing, const char *name, struct tls_crl *list)
{
    struct crl_scope *scope = use_scope(routing, name, strlen(name));
    scope->lists = mem_grow((void *)scope->lists, scope->list_count + 1, sizeof(void *));
    scope->lists[scope->list_count++] = shared_ref(list);
    update_feeds(routing, scope, &list->signer);
}

void fetched_crl_remove(struct routing *routing, const char *name, const struct tls_crl *list)
{
    struct crl_scope *scope = crl_scope_find(routing, name);
    for (size_t i = 0; scope != NULL && i < scope->list_count; i++) {
        struct tls_crl *held = scope->lists[i];
        if (held == list) {
            scope->lists[i] = scope->lists[--scope->list_count];
            update_feeds(routing, scope, &list->signer);
            shared_unref(held);
            return;
        }
    }
}

/* ---- policies ---- */

/* The id of the object that has the route's clientAuth, as far as it decides the scope. */
static const char *owner_of(const char *id, const Skein__RouteTls *tls)
{
    return tls != NULL && tls->client_auth != NULL ? id : "";
}

int routing_tls_policy(const struct routing *routing, const char *id, const Skein__RouteTls *tls,
                       struct tls_policy **ret_policy, struct err_info *err)
{
    const Skein__ClientAuth *auth = compile_client_auth(tls, settings_tls_of(routing));
    int rc = compile_tls_policy(tls, settings_tls_of(routing), ret_policy, err);
    if (rc != RC_OK || !client_auth_fetches(auth)) {
        return rc;
    }
    const char *owner = owner_of(id, tls);
    const struct crl_scope *scope = find_scope(live_index(routing), owner, scope_len(owner));
    const struct crl_feed *feed = NULL;
    uint8_t key[SHA256_BYTES];
    feed_key(auth, key);
    if (scope != NULL) {
        HASH_FIND(hh, scope->feeds, key, sizeof(key), feed);
    }
    /* Only a preview has objects without a feed. */
    struct tls_crl_set *lists = feed != NULL
                                    ? shared_ref(feed->lists)
                                    : tls_crl_set_new(&(struct tls_client_trust){0}, NULL, 0);
    struct tls_policy *base = *ret_policy;
    *ret_policy = tls_policy_with_crls(base, lists);
    tls_policy_unref(base);
    shared_unref(lists);
    return RC_OK;
}

bool crl_sources_differ(const struct routing *routing, const char *id, const Skein__RouteTls *tls,
                        const char *other_id, const Skein__RouteTls *other)
{
    const Skein__ClientAuth *a = compile_client_auth(tls, settings_tls_of(routing));
    const Skein__ClientAuth *b = compile_client_auth(other, settings_tls_of(routing));
    if (!client_auth_fetches(a) || !client_auth_fetches(b)) {
        return client_auth_fetches(a) != client_auth_fetches(b);
    }
    id = owner_of(id, tls);
    other_id = owner_of(other_id, other);
    bool differ = a->n_crl_urls != b->n_crl_urls || scope_len(id) != scope_len(other_id) ||
                  strncmp(id, other_id, scope_len(id)) != 0;
    for (size_t i = 0; !differ && i < a->n_crl_urls; i++) {
        differ = strcmp(a->crl_urls[i], b->crl_urls[i]) != 0;
    }
    return differ;
}
