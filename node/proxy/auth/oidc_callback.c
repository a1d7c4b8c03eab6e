/*
 * Parses the query of a callback.
 */
#include "node/proxy/auth/oidc_callback.h"

#include "node/base/mem.h"
#include "node/http/uri.h"

#include <string.h>

enum { VALUE_MAX = 8192 };

static bool read_value(const struct uri_param *param, char **ret_value)
{
    if (*ret_value != NULL) {
        return false;
    }
    char *value = *ret_value = mem_new(param->value_len + 1);
    size_t len = 0;
    bool valid = uri_decode(param->value, param->value_len, true, value, param->value_len + 1,
                            &len) == RC_OK &&
                 len <= VALUE_MAX;
    for (size_t i = 0; valid && i < len; i++) {
        valid = value[i] >= ' ' && value[i] <= '~';
    }
    value[valid ? len : 0] = '\0';
    return valid;
}

struct oidc_callback oidc_callback_parse(const char *query, size_t len)
{
    static const char *const names[] = {"state", "code", "iss", "error"};
    struct oidc_callback callback = {0};
    char **const values[] = {&callback.state, &callback.code, &callback.issuer, &callback.error};
    struct uri_param param;
    for (size_t cursor = 0; uri_query_next(query, len, &cursor, &param);) {
        for (size_t i = 0; i < ARRAY_LEN(names); i++) {
            if (param.name_len == strlen(names[i]) &&
                memcmp(param.name, names[i], param.name_len) == 0) {
                callback.is_malformed |= !read_value(&param, values[i]);
            }
        }
    }
    return callback;
}

void oidc_callback_deinit(struct oidc_callback *callback)
{
    MEM_FREE(callback->state);
    MEM_FREE(callback->code);
    MEM_FREE(callback->issuer);
    MEM_FREE(callback->error);
}
