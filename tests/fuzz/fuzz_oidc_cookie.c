/* unit: node_proxy */
/*
 * The input is the value of a Cookie field. It never opens as a session, and no session cookie is
 * left after hiding. Sealed as a session, it opens only for its own host and purpose.
 */
#include "tests/fuzz/support/target.h"

#include "node/base/mem.h"
#include "node/http/cookie.h"
#include "node/proxy/auth/auth_int.h"
#include "node/proxy/auth/session_cookies.h"
#include "proto/validate/route_oidc.h"

#include <string.h>

static void seal_and_open(struct oidc_scope scope, const char *text)
{
    struct oidc_record *record = oidc_record_new(&(struct oidc_record){.texts = {text}});
    char *sealed = oidc_seal(&scope, OIDC_FOR_SESSION, record);
    struct oidc_record *opened = oidc_unseal(&scope, OIDC_FOR_SESSION, sealed, strlen(sealed));
    ASSERT(opened != NULL && strcmp(opened->texts[0], text) == 0);
    ASSERT(oidc_unseal(&scope, OIDC_FOR_STATE, sealed, strlen(sealed)) == NULL);
    scope.host = "b";
    ASSERT(oidc_unseal(&scope, OIDC_FOR_SESSION, sealed, strlen(sealed)) == NULL);
    oidc_record_free(opened);
    oidc_record_free(record);
    mem_free(sealed);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct crypto *crypto;
    static const struct oidc_keys keys = {.count = 1};
    ASSERT(crypto != NULL || crypto_new(&crypto, NULL) == RC_OK);
    const struct oidc_scope scope = {crypto, &keys, "0123456789abcdef", "a", 1, false};
    char *text = mem_strndup((const char *)data, MIN(size, (size_t)UINT16_MAX));
    struct h1_field field = {.id = H1_COOKIE, .value.len = (uint16_t)strlen(text)};
    struct h1_head head = {.fields = &field, .field_count = 1};
    const struct http_message request = {.head = &head, .bytes = text};
    seal_and_open(scope, text);
    ASSERT(oidc_cookies_read(&scope, &request).session == NULL);
    session_cookies_hide(&request, "token");
    session_cookies_hide(&request, NULL);
    struct cookie cookie;
    for (size_t at = 0; cookie_next((struct template_value){text, strlen(text)}, &at, &cookie);) {
        ASSERT(route_session_cookie(cookie.name.at, cookie.name.len) == NULL);
    }
    mem_free(text);
    return 0;
}
