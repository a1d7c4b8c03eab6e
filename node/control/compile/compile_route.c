/*
 * Field by field, as in compile.c; see compile_route.h.
 */
#include "node/control/compile/compile_route.h"

#include "node/base/mem.h"
#include "node/control/compile/compile.h"
#include "proto/validate/validate.h"

#include <string.h>

/*
 * How endpoints are asked by TLS: from a BackendTls to the description that the data plane and the
 * checker take.
 */

static enum tls_profile profile_of(const Skein__BackendTls *tls)
{
    static const enum tls_profile map[] = {
        [SKEIN__BACKEND_TLS__PROFILE__Intermediate] = TLS_PROFILE_INTERMEDIATE,
        [SKEIN__BACKEND_TLS__PROFILE__Modern] = TLS_PROFILE_MODERN,
        [SKEIN__BACKEND_TLS__PROFILE__Old] = TLS_PROFILE_OLD,
    };
    return tls->has_profile && (size_t)tls->profile < ARRAY_LEN(map) ? map[tls->profile]
                                                                     : TLS_PROFILE_INTERMEDIATE;
}

static enum tls_verify verify_of(const Skein__BackendTls *tls)
{
    static const enum tls_verify map[] = {
        [SKEIN__ROUTE_TLS__VERIFY__Full] = TLS_VERIFY_FULL,
        [SKEIN__ROUTE_TLS__VERIFY__CaOnly] = TLS_VERIFY_CA_ONLY,
        [SKEIN__ROUTE_TLS__VERIFY__Skip] = TLS_VERIFY_NONE,
    };
    return tls->has_verify && (size_t)tls->verify < ARRAY_LEN(map) ? map[tls->verify]
                                                                   : TLS_VERIFY_FULL;
}

bool compile_target_enabled(const Skein__BackendTls *tls)
{
    return tls != NULL && (!tls->has_enabled || tls->enabled);
}

int compile_target(const Skein__BackendTls *tls, struct tls_cert *own,
                   struct tls_target **ret_target, struct err_info *err)
{
    const struct tls_target_spec spec = {
        .profile = profile_of(tls),
        .verify = verify_of(tls),
        .ca = tls->ca,
        .server_name = tls->server_name,
        .client_cert = own,
        .alt_names = (const char *const *)tls->subject_alt_names,
        .alt_name_count = tls->n_subject_alt_names,
        .verify_depth = tls->has_verify_depth ? &tls->verify_depth : NULL,
        .ciphers = tls->ciphers,
        .allowances = (tls->allow_missing_close_notify ? TLS_ALLOW_MISSING_CLOSE_NOTIFY : 0) |
                      (tls->allow_renegotiation ? TLS_ALLOW_RENEGOTIATION : 0) |
                      (tls->allow_legacy_server ? TLS_ALLOW_LEGACY_SERVER : 0),
    };
    return tls_target_new(&spec, ret_target, err);
}

/* ---- memory ---- */

void *compile_make(struct compile_store *store, size_t count, size_t size)
{
    if ((store->count & (store->count - 1)) == 0) { /* 0 and powers of two: grow */
        store->items = mem_grow(store->items, store->count * 2 + 1, sizeof(*store->items));
    }
    store->items[store->count] = mem_array(MAX(count, (size_t)1), size);
    return store->items[store->count++];
}

void compile_store_free(struct compile_store *store)
{
    for (size_t i = 0; i < store->count; i++) {
        mem_free(store->items[i]);
    }
    MEM_FREE(store->items);
    store->count = 0;
}

/* ---- parts ---- */

struct proxy_texts compile_texts(char *const *items, size_t count)
{
    return (struct proxy_texts){.items = (const char *const *)items, .count = count};
}

unsigned compile_failures(const Skein__Retries__On *list, size_t count)
{
    static const unsigned bits[] = {
        [SKEIN__RETRIES__ON__ConnectFailure] = PROXY_RETRY_CONNECT,
        [SKEIN__RETRIES__ON__Reset] = PROXY_RETRY_RESET,
        [SKEIN__RETRIES__ON__Timeout] = PROXY_RETRY_TIMEOUT,
        [SKEIN__RETRIES__ON__Status] = PROXY_RETRY_STATUS,
        [SKEIN__RETRIES__ON__BadResponse] = PROXY_RETRY_BAD_RESPONSE,
    };
    unsigned all = 0;
    for (size_t i = 0; i < count; i++) {
        all |= (size_t)list[i] < ARRAY_LEN(bits) ? bits[list[i]] : 0;
    }
    return all;
}

struct proxy_retries compile_retries(const Skein__Retries *from)
{
    struct proxy_retries retries = {0};
    if (from == NULL) {
        return retries;
    }
    retries.set = true;
    retries.attempts = from->has_attempts ? from->attempts : 2;
    retries.on = from->n_on == 0 ? PROXY_RETRY_CONNECT | PROXY_RETRY_RESET : 0;
    retries.on |= compile_failures(from->on, from->n_on);
    if (from->non_idempotent) {
        retries.on |= PROXY_RETRY_ANY_METHOD;
    }
    if (from->has_budget_percent || from->within != NULL) {
        retries.on |= PROXY_RETRY_BOUNDS;
        retries.bounds =
            (struct proxy_retry_bounds){from->budget_percent, compile_ms(from->within, 0)};
    }
    size_t count = MIN(from->n_statuses, (size_t)PROXY_RETRY_STATUSES_MAX);
    for (size_t i = 0; i < count; i++) {
        retries.statuses[retries.status_count++] = (uint16_t)from->statuses[i];
    }
    retries.per_try_ms = compile_ms(from->per_try, 0);
    retries.backoff_ms = (uint16_t)compile_ms(from->backoff, 0);
    retries.on |= retries.backoff_ms != 0 ? PROXY_RETRY_BACKOFF : 0;
    return retries;
}

/* ---- together ---- */

/* Every field counts as a policy unless it is cleared here, so a new field cannot be missed. */
static bool has_policy(const Skein__RouteSpec *spec)
{
    Skein__RouteSpec rest = *spec;
    rest.host = rest.path = NULL;
    rest.has_path_type = rest.has_path_form = rest.has_forwarded = rest.has_priority = false;
    rest.match = NULL;
    rest.client_address = NULL;
    rest.tls = NULL;
    rest.timeouts = NULL;
    rest.n_to = rest.n_aliases = 0;
    for (size_t i = 0; i < spec->n_to; i++) {
        Skein__Target target = *spec->to[i];
        target.backend = target.namespace_ = NULL;
        target.has_weight = false;
        if (skein__target__get_packed_size(&target) != 0) {
            return true;
        }
    }
    return skein__route_spec__get_packed_size(&rest) != 0;
}

struct proxy_policy *compile_policy(const Skein__RouteSpec *spec, struct compile_store *store)
{
    if (!has_policy(spec)) {
        return NULL;
    }
    struct proxy_policy *policy = compile_make(store, 1, sizeof(*policy));
    *policy = (struct proxy_policy){
        .spec = spec,
        .allow_from = compile_texts(spec->allow_from, spec->n_allow_from),
        .deny_from = compile_texts(spec->deny_from, spec->n_deny_from),
        .rates = {spec->rate_limit, spec->rate_limits, spec->n_rate_limits},
        .connections_max = spec->limits != NULL ? spec->limits->connections : 0,
        .retries = compile_retries(spec->retries),
        .access_log_off = spec->has_access_log && !spec->access_log,
    };
    return policy;
}

void compile_settings(const Skein__SettingsSpec *spec, struct proxy_defaults *defaults)
{
    if (spec == NULL) {
        return;
    }
    defaults->spec = spec;
    if (spec->limits != NULL && spec->limits->has_connections_per_client) {
        defaults->connections_per_client_max = spec->limits->connections_per_client;
    }
    defaults->retries = compile_retries(spec->retries);
    defaults->ignore_empty = spec->has_empty_requests &&
                             spec->empty_requests == SKEIN__SETTINGS_SPEC__EMPTY_REQUESTS__Ignore;
    defaults->continue_closed =
        spec->has_closed_client &&
        spec->closed_client == SKEIN__SETTINGS_SPEC__CLOSED_CLIENT__Continue;
    defaults->encrypt_forwarding = spec->has_encrypt_forwarding && spec->encrypt_forwarding;
    defaults->http1_only = spec->tls != NULL && spec->tls->has_http2 && !spec->tls->http2;
    defaults->http3 = spec->tls != NULL && spec->tls->http3;
}
