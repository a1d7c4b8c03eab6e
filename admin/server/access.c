/*
 * Roles; see the header.
 */
#include "admin/server/access.h"

#include "admin/server/route.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

static const char *const access_names[] = {"admin", "editor", "viewer", "anybody"};
static const char *const via_names[] = {"nobody", "unix",        "loopback",
                                        "token",  "certificate", "jwt"};

const char *access_name(enum access role)
{
    return (size_t)role < ARRAY_LEN(access_names) ? access_names[role] : "?";
}

const char *who_via_name(enum who_via via)
{
    return (size_t)via < ARRAY_LEN(via_names) ? via_names[via] : "?";
}

bool access_parse(const char *text, enum access *ret_role)
{
    for (size_t i = 0; i < ACCESS_OPEN; i++) {
        if (strcasecmp(text, access_names[i]) == 0) {
            *ret_role = (enum access)i;
            return true;
        }
    }
    return false;
}

bool access_of_role(Skein__TokenSpec__Role role, enum access *ret_role)
{
    switch (role) {
    case SKEIN__TOKEN_SPEC__ROLE__Viewer:
        *ret_role = ACCESS_VIEWER;
        return true;
    case SKEIN__TOKEN_SPEC__ROLE__Editor:
        *ret_role = ACCESS_EDITOR;
        return true;
    case SKEIN__TOKEN_SPEC__ROLE__Admin:
        *ret_role = ACCESS_ADMIN;
        return true;
    case _SKEIN__TOKEN_SPEC__ROLE_IS_INT_SIZE:
        break;
    }
    return false;
}

/* Kinds whose objects decide about the cluster or about who may what: writing them is for admins.
 */
static bool kind_is_guarded(const struct kind *kind)
{
    return kind->descriptor == &skein__token__descriptor ||
           kind->descriptor == &skein__node__descriptor ||
           kind->descriptor == &skein__listener__descriptor ||
           kind->descriptor == &skein__dns_zone__descriptor ||
           kind->descriptor == &skein__settings__descriptor;
}

static bool is_reading(const struct route *route)
{
    return strcmp(route->method, "GET") == 0;
}

static int check_role(const struct who *who, enum access least, const char *what,
                      struct err_info *err)
{
    if (who->role <= least) {
        return RC_OK;
    }
    return err_set(err, RC_AUTH, "%s needs the role %s; %.100s is %s %s", what, access_name(least),
                   who->name, least == ACCESS_ADMIN && who->role == ACCESS_EDITOR ? "an" : "a",
                   access_name(who->role));
}

static int refuse_scope(const struct who *who, const char *what, struct err_info *err)
{
    if (who->via == WHO_JWT) {
        return err_set(err, RC_AUTH, "%s is cluster-wide, and needs a role in the whole cluster",
                       what);
    }
    return err_set(err, RC_AUTH, "%s is cluster-wide; %.100s is restricted to namespace %s", what,
                   who->name, who->namespace_);
}

static int check_namespace(const struct who *who, const char *namespace_, struct err_info *err)
{
    if (strcmp(namespace_, who->namespace_) == 0) {
        return RC_OK;
    }
    if (who->via == WHO_JWT) {
        return err_set(err, RC_AUTH,
                       "namespace %.63s: a request acts in one namespace, and this one acts in %s",
                       namespace_, who->namespace_);
    }
    return err_set(err, RC_AUTH, "namespace %.63s: %.100s is restricted to namespace %s",
                   namespace_, who->name, who->namespace_);
}

/* Whoever changes the Route of the dashboard, or its Backend, receives the admins' tokens. */
static int check_unlocked(const struct who *who, const struct kind *kind, const char *id,
                          struct err_info *err)
{
    if (who->role == ACCESS_ADMIN && who->namespace_[0] == '\0') {
        return RC_OK;
    }
    /* A Shard could drop that Route, and so give its host to a wildcard of another namespace. */
    if (kind != NULL && kind->descriptor == &skein__shard__descriptor &&
        who->locked[0][0] != '\0') {
        return err_set(err, RC_AUTH,
                       "only a cluster admin may change Shards, because they decide where the "
                       "Routes of Settings.adminAuth.routes serve");
    }
    if (kind != NULL && !kind->namespaced && kind->descriptor != &skein__namespace__descriptor) {
        return RC_OK;
    }
    size_t len = strcspn(id, "/");
    for (size_t i = 0; len != 0 && i < ARRAY_LEN(who->locked); i++) {
        if (strlen(who->locked[i]) == len && memcmp(who->locked[i], id, len) == 0) {
            return err_set(err, RC_AUTH,
                           "only a cluster admin may change namespace %s, because it has a Route "
                           "of Settings.adminAuth.routes",
                           who->locked[i]);
        }
    }
    return RC_OK;
}

enum access access_least(const struct route *route, const struct kind *kind)
{
    return kind != NULL && !is_reading(route) && kind_is_guarded(kind) ? ACCESS_ADMIN
                                                                       : route->least;
}

int access_check(const struct who *who, const struct route_match *match, struct err_info *err)
{
    const struct route *route = match->route;
    const struct kind *kind = match->kind;
    enum access least = access_least(route, kind);
    char what[160];
    if (kind != NULL && !is_reading(route)) {
        (void)snprintf(what, sizeof(what), "%s of a %s", route->method, kind->name);
    } else {
        (void)snprintf(what, sizeof(what), "%s %s", route->method, route->path);
    }
    int rc = check_role(who, least, what, err);
    if (rc == RC_OK && !is_reading(route) && (kind != NULL || match->namespace_[0] != '\0')) {
        rc = check_unlocked(who, kind, match->namespace_[0] != '\0' ? match->namespace_ : match->id,
                            err);
    }
    if (rc != RC_OK || who->namespace_[0] == '\0' || least == ACCESS_OPEN) {
        return rc;
    }
    if (!route->scoped) {
        return refuse_scope(who, what, err);
    }
    if (kind != NULL && !kind->namespaced) {
        return refuse_scope(who, kind->name, err);
    }
    return match->namespace_[0] != '\0' ? check_namespace(who, match->namespace_, err) : RC_OK;
}

int access_check_write(const struct who *who, const struct kind *kind, const char *id,
                       struct err_info *err)
{
    char what[96];
    (void)snprintf(what, sizeof(what), "writing a %s", kind->name);
    int rc = check_role(who, kind_is_guarded(kind) ? ACCESS_ADMIN : ACCESS_EDITOR, what, err);
    rc = rc != RC_OK ? rc : check_unlocked(who, kind, id, err);
    return rc != RC_OK ? rc : access_check_scope(who, kind, id, err);
}

int access_check_scope(const struct who *who, const struct kind *kind, const char *id,
                       struct err_info *err)
{
    if (who->namespace_[0] == '\0') {
        return RC_OK;
    }
    if (!kind->namespaced) {
        return refuse_scope(who, kind->name, err);
    }
    const char *slash = strchr(id, '/');
    char namespace_[64] = "";
    if (slash != NULL && (size_t)(slash - id) < sizeof(namespace_)) {
        memcpy(namespace_, id, (size_t)(slash - id));
    }
    return check_namespace(who, namespace_, err);
}

int access_namespace(const struct who *who, const char *asked, const char **ret_namespace,
                     struct err_info *err)
{
    if (asked != NULL && asked[0] == '\0') {
        asked = NULL;
    }
    if (who->namespace_[0] != '\0') {
        int rc = asked != NULL ? check_namespace(who, asked, err) : RC_OK;
        if (rc != RC_OK) {
            return rc;
        }
        asked = who->namespace_;
    }
    *ret_namespace = asked;
    return RC_OK;
}
