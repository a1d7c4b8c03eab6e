/*
 * Route respond and to[].respond: fixed responses for all requests or for a weighted share.
 */
#include "node/base/mem.h"
#include "node/proxy/exchange/exchange_forward.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/filter/headers.h"

#include <string.h>

struct fixed_response {
    uint32_t weight;
    uint16_t status;
    uint8_t target; /* its index in `to` */
    bool closes;
    struct policy_page page;
};

struct respond_config {
    uint32_t fixed_weight;
    uint32_t backend_weight;
    size_t count;
    struct fixed_response items[];
};

static void add_response(struct respond_config *config, const Skein__FixedResponse *from,
                         uint32_t weight, size_t target)
{
    uint16_t status = from->has_status ? (uint16_t)from->status : 200;
    const char *body = from->body == NULL && status < 400 ? "" : from->body;
    config->fixed_weight += weight;
    config->items[config->count++] = (struct fixed_response){
        .weight = weight,
        .status = status,
        .target = (uint8_t)target,
        .closes = from->close,
        .page = {from->content_type != NULL ? from->content_type : "text/plain; charset=utf-8",
                 body, body != NULL ? strlen(body) : 0},
    };
}

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    const Skein__RouteSpec *spec = from->route;
    struct respond_config *config =
        mem_new(sizeof(*config) + (spec->n_to + 1) * sizeof(*config->items));
    if (spec->respond != NULL) {
        add_response(config, spec->respond, 1, 0);
    }
    for (size_t i = 0; i < spec->n_to; i++) {
        uint32_t weight = spec->to[i]->has_weight ? spec->to[i]->weight : 100;
        if (spec->to[i]->respond == NULL) {
            config->backend_weight += weight;
        } else if (weight != 0) {
            add_response(config, spec->to[i]->respond, weight, i);
        }
    }
    if (config->count == 0) {
        MEM_FREE(config);
    }
    *ret_config = config;
    return RC_OK;
}

static enum reason on_request(struct filter *filter)
{
    const struct respond_config *config = filter->config;
    struct exchange *exchange = filter->exchange;
    uint32_t total = config->backend_weight + config->fixed_weight;
    /* Explain follows a request to the Backends if they have a share. */
    uint64_t point = exchange->trace != NULL ? 0 : rng_below(&exchange->worker->io.rng, total);
    if (point < config->backend_weight) {
        return REASON_NONE;
    }
    const struct fixed_response *drawn = config->items;
    for (point -= config->backend_weight; point >= drawn->weight; drawn++) {
        point -= drawn->weight;
    }
    if (drawn->closes) {
        if (filter->request->arrival == ARRIVED_NOTED) {
            http_fields_add(filter->added, "Keep-Alive", EXCHANGE_CLOSE_CLIENT);
        }
        return REASON_CLOSED;
    }
    target_headers_select(filter, drawn->target);
    filter->answer->status = drawn->status;
    filter->answer->content_type = drawn->page.content_type;
    filter->answer->body = drawn->page.body;
    filter->answer->body_len = drawn->page.body_len;
    return REASON_FIXED_RESPONSE;
}

FILTER(respond) = {
    .name = "respond",
    .compile = compile,
    .free = mem_free,
    .on = {[FILTER_REQUEST] = on_request},
};
