/* unit: node_proxy */
/*
 * The query of an OpenID Connect callback.
 */
#include "tests/fuzz/support/target.h"

#include "node/base/check.h"
#include "node/proxy/auth/auth_int.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct oidc_callback callback = oidc_callback_parse((const char *)data, size);
    const char *const values[] = {callback.state, callback.code, callback.issuer, callback.error,
                                  callback.description};
    for (size_t i = 0; i < ARRAY_LEN(values); i++) {
        for (const char *at = values[i]; at != NULL && *at != '\0'; at++) {
            ASSERT(*at >= ' ' && *at <= '~');
        }
    }
    oidc_callback_deinit(&callback);
    return 0;
}
