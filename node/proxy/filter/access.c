/*
 * Route allowFrom, denyFrom and denyMethods. The address lists are part of struct policy, because
 * TCP routes use them too.
 */
#include "node/proxy/filter/access.h"

#include "node/proxy/api/proxy_explain.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"

#include <stdio.h>

static bool has_lists(const struct policy *policy)
{
    return policy != NULL && (policy->allow != NULL || policy->deny != NULL);
}

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    if (has_lists(from->policy)) {
        *ret_config = unconst(from->policy);
    }
    return RC_OK;
}

enum reason access_lists_check(const struct exchange *exchange, const struct policy *policy)
{
    const struct addr *client = &exchange->client_addr;
    char text[ADDR_TEXT_MAX];
    if (!has_lists(policy)) {
        return REASON_NONE;
    }
    if (exchange->trace != NULL && exchange->trace->peer == NULL) {
        FILTER_STEP(exchange, "clients rejected by allowFrom and denyFrom %s",
                    exchange->trace->head != NULL ? "get 403" : "reach no endpoint");
        return REASON_NONE;
    }
    if (policy_allows(policy, client)) {
        FILTER_STEP(exchange, "allowFrom and denyFrom let the client %s in",
                    addr_format_ip(client, text));
        return REASON_NONE;
    }
    FILTER_CAUSE(exchange, "%s the client %s",
                 cidr_set_has(policy->deny, client) ? "denyFrom has" : "allowFrom does not have",
                 addr_format_ip(client, text));
    return REASON_DENIED;
}

static enum reason on_request(struct filter *filter)
{
    return access_lists_check(filter->exchange, filter->config);
}

FILTER(access) = {
    .name = "allowFrom/denyFrom",
    .compile = compile,
    .on = {[FILTER_REQUEST] = on_request},
};

static int compile_methods(const struct filter_source *from, void **ret_config,
                           struct err_info *err)
{
    (void)err;
    *ret_config = from->route->n_deny_methods != 0 ? unconst(from->route) : NULL;
    return RC_OK;
}

static enum reason check_method(struct filter *filter)
{
    static const char *const common[] = {"GET",    "HEAD",    "POST", "PUT",
                                         "DELETE", "OPTIONS", "PATCH"};
    const struct policy *policy = filter->exchange->policy;
    const struct h1_span span = filter->request->message.head->method;
    const char *method = filter->request->message.bytes + span.off;
    if (!policy_denies_method(policy, method, span.len)) {
        return REASON_NONE;
    }
    char allow[64] = "";
    int len = 0;
    for (size_t i = 0; i < ARRAY_LEN(common); i++) {
        if (!policy_denies_method(policy, common[i], strlen(common[i]))) {
            len += snprintf(allow + len, sizeof(allow) - (size_t)len, "%s%s", len != 0 ? ", " : "",
                            common[i]);
        }
    }
    http_fields_add(filter->added, "Allow", allow);
    FILTER_CAUSE(filter->exchange, "denyMethods has %.*s", (int)span.len, method);
    return REASON_DENIED_METHOD;
}

FILTER(deny_methods) = {
    .name = "denyMethods",
    .compile = compile_methods,
    .on = {[FILTER_REQUEST] = check_method},
};
