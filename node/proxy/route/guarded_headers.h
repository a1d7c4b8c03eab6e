/*
 * The names of the request headers that a route or Settings control; exchange/identity.h keeps the
 * client's copies out. Thread: the control thread builds a set, which is immutable from then on.
 */
#ifndef SKEIN_NODE_PROXY_ROUTE_GUARDED_HEADERS_H
#define SKEIN_NODE_PROXY_ROUTE_GUARDED_HEADERS_H

#include "node/proxy/api/proxy_policy.h"
#include "proto/validate/route_auth.h"

#include <stdatomic.h>

/* Each level includes the restrictions of those before it. */
enum header_guard {
    GUARD_NONE,
    GUARD_TRAILERS, /* the client cannot send it as a trailer */
    GUARD_IDENTITY, /* the node vouches for it, so the client's value is used nowhere */
};

struct guarded_header {
    char *name; /* "": every name */
    size_t len;
    enum header_guard guard;
    enum route_name_kind kind; /* ROUTE_IDENTITY_HEADER for all that are no credentials */
    bool is_pattern;
};

struct guarded_headers {
    struct guarded_header *items;
    size_t count;
    bool has_identity;
    bool hides_sessions; /* a route of the host has auth.oidc; implies has_identity */
    bool owns_inherited;
    struct guarded_headers *inherited; /* identity headers of other routes; may be NULL */
};

void guarded_headers_add(struct guarded_headers *set, const char *name, enum header_guard guard);
/* Adds the headers that the edits set or delete. One set from a certificate is an identity. */
void guarded_headers_add_edits(struct guarded_headers *set, const Skein__HeaderActions *edits);
/* Adds a name of route_visit_names. `set` is a struct guarded_headers. */
void guarded_headers_add_name(void *set, struct route_name name);
/* Adds the identity headers of another set, except those that endpoints verify. */
void guarded_headers_add_identities(struct guarded_headers *set,
                                    const struct guarded_headers *from);
void guarded_headers_deinit(struct guarded_headers *set);

/* Returns the highest guard of the headers that an application could take this name for. */
enum header_guard guarded_headers_find(const struct guarded_headers *set, const char *name,
                                       size_t len);

/* Returns whether the set has a credential of this kind and name. */
bool guarded_has_credential(const struct guarded_headers *set, enum route_name_kind kind,
                            const char *name, size_t len);

/* The same for all sets of the process, with rare false positives. Any thread. */
bool credential_name_may_be_used(enum route_name_kind kind, const char *name, size_t len);

extern _Atomic uint32_t credential_name_totals[ROUTE_IDENTITY_HEADER];

static inline bool credential_names_exist(enum route_name_kind kind)
{
    return atomic_load_explicit(&credential_name_totals[kind], memory_order_relaxed) != 0;
}

/* Searches proxy_backend.identity_headers. */
bool guarded_list_has(const char *list, const char *name, size_t len);

/* Compares len bytes as CGI and its descendants do: without case, and all punctuation as equal. */
bool guarded_name_matches(const char *received, const char *name, size_t len);

#endif
