/*
 * Which certificates a host shows, and which hosts a wildcard is about.
 *
 * Certificates of one name that are objects of their own go together when their keys are of
 * different kinds: a client is shown the one that it can take. Those that are joined are joined
 * once for all hosts that show the same ones.
 */
#include "node/control/routing/routing_int.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"

#include <stdio.h>
#include <string.h>

const char *cert_name_at(const struct cert *cert, size_t index)
{
    return strchr(cert->names[index].bucket->key, '/') + 1;
}

bool cert_is_valid(const struct cert *cert, int64_t now_s)
{
    const struct tls_cert_info *info = tls_cert_info(cert->tls);
    return info->not_before <= now_s && now_s < info->not_after;
}

/* A new one takes over from the one that it renews, once it is valid. */
static bool is_better(const struct cert *cert, const struct cert *than, int64_t now_s)
{
    const struct tls_cert_info *left = tls_cert_info(cert->tls);
    const struct tls_cert_info *right = tls_cert_info(than->tls);
    bool valid = cert_is_valid(cert, now_s);
    if (valid != cert_is_valid(than, now_s)) {
        return valid;
    }
    if (left->not_before != right->not_before) {
        return left->not_before > right->not_before;
    }
    return left->not_after != right->not_after ? left->not_after > right->not_after
                                               : strcmp(cert->id, than->id) < 0;
}

/* The best one with a kind of key that is not among these. */
static struct cert *best_of(const struct cert_bucket *bucket, unsigned had, int64_t now_s)
{
    struct cert *best = NULL;
    const struct cert_name *name;
    for (name = bucket->names; name != NULL; name = name->next) {
        bool adds = (tls_cert_kinds(name->cert->tls) & ~had) != 0;
        if (adds && (best == NULL || is_better(name->cert, best, now_s))) {
            best = name->cert;
        }
    }
    return best;
}

static size_t choose_of(const struct cert_bucket *bucket, int64_t now_s,
                        struct cert *ret_certs[TLS_CERT_PAIRS_MAX])
{
    unsigned had = 0;
    size_t count = 0;
    struct cert *cert;
    while (bucket != NULL && count < TLS_CERT_PAIRS_MAX &&
           (cert = best_of(bucket, had, now_s)) != NULL &&
           (count == 0 || cert_is_valid(cert, now_s))) {
        ret_certs[count++] = cert;
        had |= tls_cert_kinds(cert->tls);
    }
    return count;
}

size_t certs_choose(const struct routing *routing, const char *namespace_, const char *host,
                    struct cert *ret_certs[TLS_CERT_PAIRS_MAX])
{
    int64_t now_s = (int64_t)(time_wall_ms() / 1000);
    size_t count = choose_of(certs_bucket(routing, namespace_, host), now_s, ret_certs);
    const char *dot = strchr(host, '.');
    if ((count == 0 || !cert_is_valid(ret_certs[0], now_s)) && dot != NULL &&
        strncmp(host, "*.", 2) != 0) {
        char wildcard[256];
        (void)snprintf(wildcard, sizeof(wildcard), "*%s", dot);
        const struct cert_bucket *bucket = certs_bucket(routing, namespace_, wildcard);
        const struct cert *best = bucket != NULL ? best_of(bucket, 0, now_s) : NULL;
        if (best != NULL && (count == 0 || cert_is_valid(best, now_s))) {
            count = choose_of(bucket, now_s, ret_certs);
        }
    }
    return count;
}

struct tls_cert *certs_join(struct cert *const *certs, size_t count)
{
    struct cert *first = certs[0];
    uint64_t ids[TLS_CERT_PAIRS_MAX] = {0};
    struct tls_cert *parts[TLS_CERT_PAIRS_MAX];
    if (count == 1) {
        tls_cert_unref(first->joined); /* what it was joined with may have been deleted */
        first->joined = NULL;
        return first->tls;
    }
    for (size_t i = 0; i < count; i++) {
        parts[i] = certs[i]->tls;
        ids[i] = tls_cert_id(parts[i]);
    }
    if (first->joined == NULL || memcmp(ids, first->joined_ids, sizeof(ids)) != 0) {
        tls_cert_unref(first->joined);
        first->joined = tls_cert_join(parts, count);
        memcpy(first->joined_ids, ids, sizeof(ids));
    }
    return first->joined;
}

void certs_show(struct host *host, struct cert *const *certs, size_t count)
{
    struct host_tls *tls = host->tls;
    bool same = tls->shown_count == count;
    for (size_t i = 0; i < count && same; i++) {
        same = tls->shown[i].cert == certs[i];
    }
    if (same) {
        return;
    }
    for (size_t i = 0; i < tls->shown_count; i++) {
        DL_DELETE(tls->shown[i].cert->shown, &tls->shown[i]);
    }
    MEM_FREE(tls->shown);
    tls->shown_count = count;
    tls->shown = count > 0 ? mem_array(count, sizeof(*tls->shown)) : NULL;
    for (size_t i = 0; i < count; i++) {
        tls->shown[i] = (struct cert_shown){.cert = certs[i], .host = host};
        DL_APPEND(certs[i]->shown, &tls->shown[i]);
    }
}

/* ---- families ---- */

static struct host_family *find(const struct routing *routing, const char *domain)
{
    struct host_family *family = NULL;
    HASH_FIND_STR(routing->families, domain, family);
    return family;
}

struct host_family *family_find(const struct routing *routing, const char *wildcard)
{
    return find(routing, wildcard + 1);
}

void family_join(struct routing *routing, struct host *host)
{
    const char *dot = strncmp(host->name, "*.", 2) == 0 ? NULL : strchr(host->name, '.');
    if (dot == NULL) {
        return;
    }
    struct host_family *family = find(routing, dot);
    if (family == NULL) {
        family = mem_new(sizeof(*family));
        family->domain = mem_strdup(dot);
        HASH_ADD_KEYPTR(hh, routing->families, family->domain, strlen(family->domain), family);
    }
    host->tls->family = family;
    DL_APPEND2(family->hosts, host, tls->family_prev, tls->family_next);
}

void family_leave(struct routing *routing, struct host *host)
{
    struct host_family *family = host->tls->family;
    if (family == NULL) {
        return;
    }
    host->tls->family = NULL;
    DL_DELETE2(family->hosts, host, tls->family_prev, tls->family_next);
    if (family->hosts == NULL) {
        HASH_DEL(routing->families, family);
        mem_free(family->domain);
        mem_free(family);
    }
}
