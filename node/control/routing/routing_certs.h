/*
 * Certificates by id and by the names that they cover, and who shows them.
 *
 * A certificate is known while there is an object of it, or something that names it; a named one
 * without object is a missing certificate. One that changes marks those that show it, and the hosts
 * that its names cover now: nobody else. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_CERTS_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_CERTS_H

#include "node/base/hashtable.h"
#include "node/base/log.h"
#include "node/control/routing/tls_watch.h"
#include "node/tls/tls_cert.h"
#include "node/tls/tls_trial.h"
#include "proto/object.h"

#include <uv.h>

struct host;
struct pool;
struct route;
struct routing;
struct tcp_route;

struct cert {
    char *id;                    /* namespace/name */
    const struct object *object; /* NULL: missing */
    struct tls_cert *tls;        /* NULL: missing, or cannot be used */
    char *fault;                 /* why it cannot be used; NULL: it can, or is missing */
    struct tls_cert *issued;     /* for spec.request; it counts as a user */
    bool was_valid;              /* when its users were last marked */
    struct cert_name *names;     /* that it is found by */
    size_t name_count;
    struct route *routes;         /* that name it */
    struct tcp_route *tcp_routes; /* that name it */
    struct cert_shown *shown;     /* by hosts */
    struct pool *pools;           /* that show it to endpoints */
    uint32_t users;               /* the object, and all who name it */
    uint32_t listener_count;      /* mentions in Listeners */
    unsigned told;                /* the last cert_stage that was logged (cert_expiry.h) */
    int64_t told_end_s;           /* of the one that ends then */

    struct tls_cert *joined; /* with others of the same names, this one first; NULL: not wanted */
    uint64_t joined_ids[TLS_CERT_PAIRS_MAX]; /* of the parts */
    UT_hash_handle hh;
};

/* One certificate that a host shows. */
struct cert_shown {
    struct cert *cert;
    struct host *host;
    struct cert_shown *prev, *next; /* in the certificate */
};

/* The hosts below one domain, ".b.test" for "x.b.test", that terminate TLS. */
struct host_family {
    char *domain;
    struct host *hosts;
    UT_hash_handle hh;
};

/* One name of one certificate. */
struct cert_name {
    struct cert_bucket *bucket;
    struct cert *cert;
    struct cert_name *prev, *next; /* in the bucket */
};

/* All certificates of a namespace with one name. */
struct cert_bucket {
    char *key; /* "namespace/name of the certificate" */
    struct cert_name *names;
    UT_hash_handle hh;
};

/* All zero is empty. */
struct certs {
    struct cert *by_id;
    struct cert_bucket *by_name;
    struct cert *standard; /* that Settings name, CERTIFICATE_CUSTOM_DEFAULT or CERT_STANDARD */
    bool standard_named;   /* Settings name it */
    bool is_nat_stale;     /* this and the next two belong to routing_nat.h */
    struct json_t *address_hosts; /* a set of names; may be NULL */
    struct tls_cert *nat_cert;    /* a reference, or NULL */
    size_t on_demand_routes;      /* the entries of routes with tls.onDemand */
    struct log_limit expiry_log;
    struct json_t *overdue; /* the ids for certs_find_problems; NULL: none */
    struct tls_watch watch;
    struct tls_trial_cache trials;
    bool is_policy_stale;     /* this node cannot apply Settings.tls; policy_warning says why */
    char *policy_warning;     /* about the TLS policy of Settings; NULL: none */
    char *http3_warning;      /* the one that was logged last; NULL: none */
    bool http3;               /* of the Settings that the hosts were planned with */
    int64_t looked_s;         /* when expiry warnings were last logged; unix time */
    struct tls_period steady; /* no certificate becomes valid or invalid within this period */
    uv_timer_t *timer;        /* wakes the loop when that period ends; NULL: no loop */
};

#define CERT_STANDARD       "default/skein-default"
#define CERT_GENERATED_HOST "skein-default.invalid" /* the name of the self-signed one */

/* An object came, changed or went. */
void certs_change(struct routing *routing, const struct object *now, const struct object *before);

/* Sets what the cluster has obtained for a Certificate with spec.request. NULL removes it. */
void certs_set_issued(struct routing *routing, const char *id, const struct tls_cert_source *pair);

/* Find or make; one user more, or less. NULL is accepted by certs_release. */
struct cert *certs_use(struct routing *routing, const char *id);
void certs_release(struct routing *routing, struct cert *cert);

/*
 * The usable certificates of the namespace that a host is served with: those of its name before
 * those of a wildcard, unless only the wildcard is valid; of these for each kind of key the best: a
 * valid one, of several the one issued last, then the one that lasts longest. When none is valid,
 * one. The best of all comes first. Returns how many; 0: none covers it.
 */
size_t certs_choose(const struct routing *routing, const char *namespace_, const char *host,
                    struct cert *ret_certs[TLS_CERT_PAIRS_MAX]);

/* What a handshake needs to show all of these; borrowed from the first. NULL: count is 1 and it
 * cannot be used. */
struct tls_cert *certs_join(struct cert *const *certs, size_t count);

/* One of the `name_count` names that it is found by. */
const char *cert_name_at(const struct cert *cert, size_t index);

/* It has begun and has not expired; it is usable. now_s: unix time. */
bool cert_is_valid(const struct cert *cert, int64_t now_s);

/* Have the host on the lists of these certificates and no others; 0: of none. host->tls is there.
 */
void certs_show(struct host *host, struct cert *const *certs, size_t count);

/* All certificates of the namespace with this name; NULL: none. */
struct cert_bucket *certs_bucket(const struct routing *routing, const char *namespace_,
                                 const char *name);

/* From now on a wildcard certificate of its domain marks the host, or no more; host->tls is there.
 */
void family_join(struct routing *routing, struct host *host);
void family_leave(struct routing *routing, struct host *host);
/* The hosts that "*.b.test" covers and that terminate TLS; NULL: none. */
struct host_family *family_find(const struct routing *routing, const char *wildcard);

/* Which one is for no server name; NULL: CERT_STANDARD. */
void certs_set_standard(struct routing *routing, const char *id);

/* From now on, the loop turns whenever a certificate becomes valid or expires. */
void certs_observe(struct routing *routing, uv_loop_t *loop);

/* Marks the users of certificates whose validity has changed with the wall clock, in either
 * direction. O(1) if there are none. Call it before each flush. */
void certs_follow_clock(struct routing *routing);

/* When nothing uses certificates any more. */
void certs_deinit(struct routing *routing);

#endif
