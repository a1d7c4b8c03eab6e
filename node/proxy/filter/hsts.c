/*
 * hsts of a route or of Settings: adds Strict-Transport-Security for clients that use TLS.
 */
#include "node/base/mem.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    const Skein__Hsts *spec = from->route->hsts != NULL ? from->route->hsts : from->settings->hsts;
    if (spec != NULL) {
        *ret_config = mem_printf("max-age=%u%s%s", (unsigned)(duration_ms(spec->max_age, 0) / 1000),
                                 spec->include_subdomains ? "; includeSubDomains" : "",
                                 spec->preload ? "; preload" : "");
    }
    return RC_OK;
}

static enum reason on_local_response(struct filter *filter)
{
    static const char name[] = "Strict-Transport-Security";
    if (filter->exchange->secure) {
        http_fields_remove(filter->added, name, strlen(name), false); /* an auth service's */
        http_fields_add(filter->added, name, filter->config);
    }
    return REASON_NONE;
}

static enum reason on_response(struct filter *filter)
{
    if (filter->exchange->secure) {
        h1_drop_id(filter->response->head, H1_STRICT_TRANSPORT_SECURITY);
    }
    return on_local_response(filter);
}

FILTER(hsts) = {
    .name = "hsts",
    .compile = compile,
    .free = mem_free,
    .on = {[FILTER_RESPONSE] = on_response, [FILTER_LOCAL_RESPONSE] = on_local_response},
};
