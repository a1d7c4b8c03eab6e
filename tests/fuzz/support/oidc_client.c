/*
 * Seals a session with the keys of the node.
 */
#include "tests/fuzz/support/oidc_client.h"

#include "node/base/mem.h"
#include "node/control/oidc/oidc.h"
#include "node/proxy/auth/auth_int.h"
#include "node/proxy/auth/session_cookies.h"
#include "proto/validate/route_oidc.h"

#include <string.h>

char *oidc_client_cookie(struct control *control, const char *route_id,
                         const struct oidc_record *session)
{
    static uint64_t count;
    const struct object *route = objects_find(control->objects, kind_by_name("Route"), route_id);
    const Skein__RouteSpec *spec = route != NULL ? (const void *)route->message->spec : NULL;
    struct oidc_keys keys;
    control->oidc->port.copy_keys(&control->oidc->port, &keys);
    if (spec == NULL || route_oidc(spec) == NULL || spec->host == NULL || keys.count == 0) {
        return NULL;
    }
    struct crypto *crypto = NULL;
    ASSERT(crypto_new(&crypto, NULL) == RC_OK);
    char *id = proxy_oidc_id(route_id, route_oidc(spec));
    const struct oidc_scope scope = {crypto, &keys, id, spec->host, strlen(spec->host), false};
    struct oidc_record fields = *session;
    uint64_t *expires_ms = &fields.numbers[OIDC_SESSION_EXPIRES_MS];
    *expires_ms = *expires_ms != 0 ? *expires_ms : ++count;
    struct oidc_record *record = oidc_record_new(&fields);
    char *sealed = oidc_seal(&scope, OIDC_FOR_SESSION, record);
    char *cookie = mem_printf(ROUTE_SESSION_COOKIE "%.*s-0=1%s", SESSION_COOKIE_ID_LEN, id, sealed);
    mem_free(sealed);
    oidc_record_free(record);
    mem_free(id);
    crypto_free(crypto);
    return cookie;
}
