/*
 * The revocation lists that the cluster has fetched, and the objects whose clientAuth.crlUrls ask
 * for them. node/control/crls fetches and stores the lists.
 *
 * A list belongs to a scope and to the CA that has signed it, and not to a URL. A change of the
 * URLs or of the other CAs therefore neither loses it nor brings back an older one. Scopes share
 * nothing. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_FETCHED_CRLS_H
#define SKEIN_NODE_CONTROL_ROUTING_FETCHED_CRLS_H

#include "node/base/hashtable.h"
#include "node/tls/tls_crl.h"
#include "proto/object.h"

struct routing;
struct tls_watch;

enum { CRL_URLS_MAX = 8, CRL_INTERVAL_MS = 3600 * 1000 };

/* One URL of a feed. Only node/control/crls sets the other members. Times are monotonic. */
struct crl_source {
    char *url;
    char *error;       /* of this node's last fetch, or NULL */
    uint64_t ended_ms; /* of that fetch; 0: there was none */
    uint64_t failing_since_ms;
    uint64_t standby_until_ms; /* another node fetches it; that is checked again then */
    uint32_t failures;
    bool is_running;
    bool is_reported; /* other nodes know the error */
};

struct crl_user {
    const struct object *object;
    const char *ca; /* borrowed from it */
    struct crl_feed *feed;
    uint64_t interval_ms;
    unsigned writer; /* metadata.writtenBy of the object that has the URLs */
    struct crl_user *prev, *next;
};

/* What the objects of a scope with the same `ca`, `crl` and `crlUrls` share. */
struct crl_feed {
    uint8_t key[SHA256_BYTES];
    struct crl_scope *scope;
    struct tls_client_trust *trust;
    struct tls_crl_set *lists; /* in effect */
    struct tls_notices notices;
    struct crl_user *users;
    /* See crl_feed_summarize. */
    const struct object *first_user; /* by id; NULL: these three are outdated */
    uint64_t interval_ms;            /* the shortest */
    unsigned writer;                 /* the one with the most rights */
    size_t source_count;
    struct crl_source sources[CRL_URLS_MAX];
    UT_hash_handle hh;
};

/* A namespace, or Settings. */
struct crl_scope {
    struct crl_feed *feeds;
    struct json_t *signers; /* the number of feeds that trust each tls_signer */
    struct tls_crl **lists; /* references */
    size_t list_count;
    uint64_t last_interval_ms; /* of the user that has left last; 0: none has */
    UT_hash_handle hh;
    char name[]; /* "" for Settings */
};

static inline bool client_auth_fetches(const Skein__ClientAuth *auth)
{
    return auth != NULL && auth->policy != SKEIN__CLIENT_AUTH__POLICY__Off && auth->n_crl_urls != 0;
}

/* As compile_tls_policy, with the fetched lists. `tls` is that of the object `id`, or NULL for
 * the policy of Settings. */
MUST_CHECK int routing_tls_policy(const struct routing *routing, const char *id,
                                  const Skein__RouteTls *tls, struct tls_policy **ret_policy,
                                  struct err_info *err);

/* Whether two routes get their lists from different URLs or scopes. They must not share a
 * handshake then, even while the lists happen to be equal. */
bool crl_sources_differ(const struct routing *routing, const char *id, const Skein__RouteTls *tls,
                        const char *other_id, const Skein__RouteTls *other);

/* ---- for tls_watch.c ---- */

struct crl_user *crl_user_add(struct routing *routing, const struct object *object,
                              const Skein__ClientAuth *auth);
void crl_user_remove(struct crl_user *user); /* NULL is accepted */
void crl_scopes_free(struct tls_watch *watch);

/* Returns the feed of a Route, a TcpRoute or Settings, or NULL. */
const struct crl_feed *crl_feed_of(const struct routing *routing, const struct object *object);

/* ---- for node/control/crls ---- */

struct crl_scope *crl_scope_find(const struct routing *routing, const char *name);
bool crl_scope_trusts(const struct crl_scope *scope, const struct tls_signer *signer);
/* Frees the scopes that have neither a feed nor a list. */
void crl_scopes_sweep(struct tls_watch *watch);
void crl_feed_summarize(struct crl_feed *feed);

/* `name` is that of a scope. Both mark the hosts and ports whose lists change. */
void fetched_crl_add(struct routing *routing, const char *name, struct tls_crl *list);
void fetched_crl_remove(struct routing *routing, const char *name, const struct tls_crl *list);

#endif
