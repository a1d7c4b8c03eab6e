/*
 * Watches the TLS material of all objects over time: intermediates, OCSP responses, CA bundles,
 * CRLs, and private keys that were removed from public fields. A warning appears in the object's
 * status, once in the log, and in a gauge. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_TLS_WATCH_H
#define SKEIN_NODE_CONTROL_ROUTING_TLS_WATCH_H

#include "node/base/buf.h"
#include "proto/object.h"

struct routing;

/* All zero is empty. */
struct tls_watch {
    struct tls_watched *objects; /* only those with something to watch */
    struct tls_bundle *bundles;  /* parsed once, however many objects repeat them */
    struct json_t *outdated;     /* for tls_watch_find_problems; NULL: none */
    struct crl_scope *scopes;    /* fetched_crls.h */
    struct tls_trust *system;    /* the system's CAs; NULL until a prediction needs them */
    bool has_new_feed;           /* until the module that fetches CRLs has seen it */
};

/* An object was created (before is NULL), changed, or deleted (now is NULL). */
void tls_watch_change(struct routing *routing, const struct object *now,
                      const struct object *before);
void tls_watch_deinit(struct tls_watch *watch);

/* Logs the warnings that began to apply since the previous call. */
void tls_watch_log(struct routing *routing, int64_t now_s);

struct findings;

/* Adds what has expired or is about to, among what tls_watch_log has last noticed. */
void tls_watch_find_problems(const struct routing *routing, int64_t now_s,
                             struct findings *findings);

/* Passes each current warning of the object to warn, which takes ownership of the text. */
void tls_watch_status(const struct routing *routing, const struct object *object,
                      void (*warn)(const struct object *object, char *text));

void tls_watch_metrics(const struct routing *routing, struct buf *out);

#endif
