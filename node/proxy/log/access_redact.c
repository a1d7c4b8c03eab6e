/*
 * Hides credentials by the names that routes give them. All routes of the host count, because a
 * client also sends its credentials to paths that need none.
 */
#include "node/proxy/log/access_log.h"

#include "node/base/ascii.h"
#include "node/base/url.h"
#include "node/http/uri.h"
#include "node/proxy/route/policy.h"
#include "node/proxy/route/rules.h"
#include "proto/validate/route_oidc.h"

#include <string.h>

enum { MASK_BYTES = 3, PARAMETER_BYTES_MAX = 256 };

static bool is_credential_parameter(const void *rules, const char *text, size_t len)
{
    char name[PARAMETER_BYTES_MAX];
    size_t name_len = 0;
    return route_session_cookie(text, len) != NULL ||
           (uri_decode(text, len, false, name, sizeof(name), &name_len) == RC_OK &&
            rules_have_credential(rules, ROUTE_CREDENTIAL_PARAMETER, name, name_len));
}

/* Also what an OpenID provider sends to auth.oidc. */
static bool is_callback_parameter(const void *rules, const char *name, size_t len)
{
    return is_credential_parameter(rules, name, len) || ascii_equals(name, len, "code") ||
           ascii_equals(name, len, "state");
}

static size_t put_mask(char *out, size_t hidden_len)
{
    size_t len = MIN(hidden_len, (size_t)MASK_BYTES);
    memset(out, '*', len);
    return len;
}

size_t access_redact_url(const struct rules *rules, char *text, size_t len)
{
    if (!credential_names_exist(ROUTE_CREDENTIAL_PARAMETER)) {
        return len;
    }
    bool is_callback = memmem(text, len, "state=", strlen("state=")) != NULL &&
                       rules_have_credential(rules, ROUTE_CREDENTIAL_PARAMETER,
                                             ROUTE_SESSION_COOKIE, strlen(ROUTE_SESSION_COOKIE));
    const struct url_mask mask = {is_callback ? is_callback_parameter : is_credential_parameter,
                                  rules, "***"};
    return url_mask_parameters(&mask, text, len, text);
}

/* Returns the new length of the item's value. */
static size_t mask_item(const struct access_item *item, const struct rules *rules)
{
    char *value = unconst(access_item_value(item));
    const char *name = access_item_name(item);
    switch (item->id) {
    case ACCESS_ITEM_COOKIE:
        return route_session_cookie(name, item->name_len) != NULL ||
                       rules_have_credential(rules, ROUTE_CREDENTIAL_PARAMETER, name,
                                             item->name_len)
                   ? put_mask(value, item->len)
                   : item->len;
    case ACCESS_ITEM_REQUEST_FIELD:
    case ACCESS_ITEM_RESPONSE_FIELD:
        if (rules_have_credential(rules, ROUTE_CREDENTIAL_HEADER, name, item->name_len)) {
            return put_mask(value, item->len);
        }
        rules = NULL; /* a header may hold a URL of another host */
        break;
    case ACCESS_ITEM_REFERER:
        rules = NULL;
        break;
    case ACCESS_ITEM_TARGET:
    case ACCESS_ITEM_REQUEST_ID:
        break;
    default:
        return item->len;
    }
    return access_redact_url(rules, value, item->len);
}

void access_redact(struct access_items *items, const struct rules *rules)
{
    struct access_item *item = NULL;
    for (size_t at = 0, start = 0;
         (item = unconst(access_item_next(items->bytes, items->len, &at))) != NULL; start = at) {
        size_t len = mask_item(item, rules);
        if (len != item->len) {
            size_t old_end = at;
            item->len = (uint16_t)len;
            at = start;
            (void)access_item_next(items->bytes, items->len, &at);
            memmove(items->bytes + at, items->bytes + old_end, items->len - old_end);
            items->len -= old_end - at;
        }
    }
}
