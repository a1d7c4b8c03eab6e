/*
 * Each watched object has up to four lists of notices; see the header.
 */
#include "node/control/routing/tls_watch.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/pem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/objects.h"
#include "node/control/module/findings.h"
#include "node/control/routing/fetched_crls.h"
#include "node/control/routing/routing_int.h"
#include "node/tls/crypto.h"
#include "node/tls/tls_trust.h"
#include "proto/validate/private_keys.h"

#include <jansson.h>
#include <string.h>

enum { LOG_BURST = 50 };
enum { LIST_CLIENT_CA = 0, LIST_ENDPOINT_CA, LIST_KEYS, LIST_CERTIFICATE, LIST_COUNT };

struct tls_bundle {
    uint8_t digests[2][SHA256_BYTES]; /* of the CA certificates and of the CRLs */
    struct tls_notices notices;
    size_t users;
    UT_hash_handle hh;
};

struct tls_watched {
    const struct object *object;
    struct tls_bundle *bundles[LIST_KEYS];
    struct crl_user *crl_user; /* with crlUrls, instead of the bundle for clients */
    struct tls_notices keys;
    int64_t logged_s; /* 0: never */
    UT_hash_handle hh;
};

/* An iterator over the notices of one object that apply at now_s. */
struct notice_cursor {
    const struct tls_notices *lists[LIST_COUNT];
    int64_t now_s;
    size_t list;
    size_t item;
};

static struct tls_bundle *bundle_use(struct tls_watch *watch, const char *ca, const char *crl)
{
    if (ca == NULL) {
        return NULL;
    }
    uint8_t digests[2][SHA256_BYTES] = {0};
    crypto_sha256(ca, strlen(ca), digests[0]);
    if (crl != NULL) {
        crypto_sha256(crl, strlen(crl), digests[1]);
    }
    struct tls_bundle *bundle = NULL;
    HASH_FIND(hh, watch->bundles, digests, sizeof(digests), bundle);
    if (bundle == NULL) {
        bundle = mem_new(sizeof(*bundle));
        memcpy(bundle->digests, digests, sizeof(digests));
        tls_notices_add_trust(&bundle->notices, ca, crl);
        HASH_ADD(hh, watch->bundles, digests, sizeof(digests), bundle);
    }
    bundle->users++;
    return bundle;
}

static void bundle_release(struct tls_watch *watch, struct tls_bundle *bundle)
{
    if (bundle != NULL && --bundle->users == 0) {
        ASSERT(watch->bundles != NULL);
        HASH_DEL(watch->bundles, bundle);
        tls_notices_clear(&bundle->notices);
        mem_free(bundle);
    }
}

static void find_bundles(struct routing *routing, struct tls_watched *watched)
{
    struct tls_watch *watch = &routing->certs.watch;
    const ProtobufCMessageDescriptor *descriptor = watched->object->kind->descriptor;
    const void *spec = watched->object->message->spec;
    const Skein__ClientAuth *auth = NULL;
    const char *ca = NULL;
    if (descriptor == &skein__route__descriptor || descriptor == &skein__tcp_route__descriptor) {
        const Skein__RouteTls *tls = descriptor == &skein__route__descriptor
                                         ? ((const Skein__RouteSpec *)spec)->tls
                                         : ((const Skein__TcpRouteSpec *)spec)->tls;
        auth = tls != NULL ? tls->client_auth : NULL;
        ca = tls != NULL ? tls->destination_ca : NULL;
    } else if (descriptor == &skein__settings__descriptor) {
        const Skein__SettingsTls *tls = ((const Skein__SettingsSpec *)spec)->tls;
        auth = tls != NULL ? tls->client_auth : NULL;
    } else if (descriptor == &skein__backend__descriptor) {
        const Skein__BackendTls *tls = ((const Skein__BackendSpec *)spec)->tls;
        ca = tls != NULL ? tls->ca : NULL;
    }
    if (client_auth_fetches(auth)) {
        watched->crl_user = crl_user_add(routing, watched->object, auth);
    } else if (auth != NULL && auth->policy != SKEIN__CLIENT_AUTH__POLICY__Off) {
        watched->bundles[LIST_CLIENT_CA] = bundle_use(watch, auth->ca, auth->crl);
    }
    watched->bundles[LIST_ENDPOINT_CA] = bundle_use(watch, ca, NULL);
}

static void find_removed_keys(struct tls_watched *watched)
{
    static const char *const markers[][2] = {
        {PEM_KEY_EXPOSED, "that API readers could see: rotate that key"},
        {PEM_KEY_REMOVED, "that was removed before storing, because the field is public"},
    };
    char *any = private_keys_find_marker(&watched->object->message->base, "private key removed]");
    for (size_t i = 0; any != NULL && i < ARRAY_LEN(markers); i++) {
        char *path = private_keys_find_marker(&watched->object->message->base, markers[i][0]);
        if (path != NULL) {
            tls_notices_add(&watched->keys,
                            mem_printf("%s contained a private key %s", path, markers[i][1]));
        }
        mem_free(path);
    }
    mem_free(any);
}

static struct tls_watched *find(const struct tls_watch *watch, const struct object *object)
{
    struct tls_watched *watched = NULL;
    HASH_FIND_PTR(watch->objects, &object, watched);
    return watched;
}

static void unwatch(struct tls_watch *watch, struct tls_watched *watched)
{
    HASH_DEL(watch->objects, watched);
    bundle_release(watch, watched->bundles[LIST_CLIENT_CA]);
    bundle_release(watch, watched->bundles[LIST_ENDPOINT_CA]);
    crl_user_remove(watched->crl_user);
    tls_notices_clear(&watched->keys);
    mem_free(watched);
}

void tls_watch_change(struct routing *routing, const struct object *now,
                      const struct object *before)
{
    struct tls_watch *watch = &routing->certs.watch;
    struct tls_watched *old = find(watch, before);
    struct tls_watched fresh = {.object = now};
    if (now != NULL) {
        find_bundles(routing, &fresh);
        find_removed_keys(&fresh);
    }
    if (old != NULL) {
        unwatch(watch, old);
        if (routing->objects != NULL) {
            objects_unpin(routing->objects, before);
        }
    }
    if (fresh.bundles[LIST_CLIENT_CA] != NULL || fresh.bundles[LIST_ENDPOINT_CA] != NULL ||
        fresh.crl_user != NULL || fresh.keys.count > 0 ||
        (now != NULL && now->kind->descriptor == &skein__certificate__descriptor)) {
        struct tls_watched *watched = mem_dup(&fresh, sizeof(fresh));
        HASH_ADD_PTR(watch->objects, object, watched);
        if (routing->objects != NULL) {
            objects_pin(now);
        }
    }
}

void tls_watch_deinit(struct tls_watch *watch)
{
    while (watch->objects != NULL) {
        unwatch(watch, watch->objects);
    }
    crl_scopes_free(watch);
    tls_trust_free(watch->system);
    json_decref(watch->outdated);
    *watch = (struct tls_watch){0};
}

const struct crl_feed *crl_feed_of(const struct routing *routing, const struct object *object)
{
    const struct tls_watched *watched = find(&routing->certs.watch, object);
    return watched != NULL && watched->crl_user != NULL ? watched->crl_user->feed : NULL;
}

static struct notice_cursor notices_of(const struct routing *routing,
                                       const struct tls_watched *watched, int64_t now_s)
{
    struct notice_cursor cursor = {.lists[LIST_KEYS] = &watched->keys, .now_s = now_s};
    for (size_t i = 0; i < ARRAY_LEN(watched->bundles); i++) {
        cursor.lists[i] = watched->bundles[i] != NULL ? &watched->bundles[i]->notices : NULL;
    }
    if (watched->crl_user != NULL) {
        cursor.lists[LIST_CLIENT_CA] = &watched->crl_user->feed->notices;
    }
    struct cert *cert = NULL;
    if (watched->object->kind->descriptor == &skein__certificate__descriptor) {
        HASH_FIND_STR(routing->certs.by_id, watched->object->id, cert);
    }
    if (cert != NULL && cert->tls != NULL) {
        cursor.lists[LIST_CERTIFICATE] = &tls_cert_info(cert->tls)->notices;
    }
    return cursor;
}

static const struct tls_notice *next_notice(struct notice_cursor *cursor)
{
    for (; cursor->list < LIST_COUNT; cursor->list++, cursor->item = 0) {
        const struct tls_notices *list = cursor->lists[cursor->list];
        while (list != NULL && cursor->item < list->count) {
            const struct tls_notice *notice = &list->items[cursor->item++];
            if (tls_period_has(notice->period, cursor->now_s)) {
                return notice;
            }
        }
    }
    return NULL;
}

/* The other notices are advice that never changes. */
static bool depends_on_time(const struct tls_notice *notice)
{
    return notice->period.from_s != INT64_MIN || notice->period.until_s != INT64_MAX;
}

/* Many objects may repeat one bundle. The first id of each namespace stands for them. */
static void note_outdated(json_t *outdated, const struct object *object,
                          const struct tls_notice *notice)
{
    char *key = mem_printf("%.*s %s", (int)strcspn(object->id, "/"), object->id, notice->text);
    const char *first = json_string_value(json_array_get(json_object_get(outdated, key), 1));
    if (first != NULL ? strcmp(object->id, first) < 0 : json_object_size(outdated) < FINDINGS_MAX) {
        (void)json_object_set_new_nocheck(outdated, key,
                                          json_pack("[s,s]", object->kind->name, object->id));
    }
    mem_free(key);
}

void tls_watch_find_problems(const struct routing *routing, int64_t now_s,
                             struct findings *findings)
{
    const char *key;
    json_t *entry;
    json_object_foreach(routing->certs.watch.outdated, key, entry)
    {
        const struct problem_finding finding = {.code = PROBLEM_TlsMaterialOutdated,
                                                .kind = json_string_value(json_array_get(entry, 0)),
                                                .subject =
                                                    json_string_value(json_array_get(entry, 1))};
        const struct tls_watched *watched =
            find(&routing->certs.watch,
                 objects_find(routing->objects, kind_by_name(finding.kind), finding.subject));
        if (watched == NULL) {
            continue;
        }
        struct notice_cursor cursor = notices_of(routing, watched, now_s);
        const struct tls_notice *notice = NULL;
        while ((notice = next_notice(&cursor)) != NULL) {
            if (depends_on_time(notice)) {
                findings_add(findings, &finding, "%s", notice->text);
            }
        }
    }
}

void tls_watch_log(struct routing *routing, int64_t now_s)
{
    json_decref(routing->certs.watch.outdated);
    routing->certs.watch.outdated = json_object();
    for (struct tls_watched *at = routing->certs.watch.objects; at != NULL; at = at->hh.next) {
        struct notice_cursor cursor = notices_of(routing, at, now_s);
        const struct tls_notice *notice = NULL;
        while ((notice = next_notice(&cursor)) != NULL) {
            uint32_t left_out = 0;
            if (depends_on_time(notice)) {
                note_outdated(routing->certs.watch.outdated, at->object, notice);
            }
            if ((at->logged_s == 0 || !tls_period_has(notice->period, at->logged_s)) &&
                log_limit_pass(&routing->certs.expiry_log, LOG_BURST, &left_out)) {
                log_warn("TLS material needs attention", "kind=%s id=%s reason=\"%s\" more=%u",
                         at->object->kind->name, at->object->id, notice->text, left_out);
            }
        }
        at->logged_s = now_s;
    }
}

void tls_watch_status(const struct routing *routing, const struct object *object,
                      void (*warn)(const struct object *object, char *text))
{
    static const char *const prefixes[LIST_COUNT] = {
        "spec.tls.clientAuth: ", "TLS to endpoints: ", "", ""};
    if (object == routing->settings && routing->certs.policy_warning != NULL) {
        warn(object, mem_strdup(routing->certs.policy_warning));
    }
    const struct tls_watched *watched = find(&routing->certs.watch, object);
    if (watched == NULL) {
        return;
    }
    struct notice_cursor cursor = notices_of(routing, watched, (int64_t)(time_wall_ms() / 1000));
    const struct tls_notice *notice = NULL;
    while ((notice = next_notice(&cursor)) != NULL) {
        warn(object, mem_printf("%s%s", prefixes[cursor.list], notice->text));
    }
}

void tls_watch_metrics(const struct routing *routing, struct buf *out)
{
    int64_t now_s = (int64_t)(time_wall_ms() / 1000);
    size_t count = 0;
    for (const struct tls_watched *at = routing->certs.watch.objects; at != NULL;
         at = at->hh.next) {
        struct notice_cursor cursor = notices_of(routing, at, now_s);
        count += next_notice(&cursor) != NULL;
    }
    text_gauge(out, "skein_tls_material_warnings",
               "Objects with a warning about an intermediate, CA, CRL, OCSP response or removed "
               "private key.",
               count);
}
