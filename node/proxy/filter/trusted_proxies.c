/*
 * Settings.trustedProxies: identifies the client.
 */
#include "node/http/fwd_client.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    *ret_config = from->base->trusted;
    return RC_OK;
}

static enum reason on_arrival(struct filter *filter)
{
    struct exchange *exchange = filter->exchange;
    const struct addr *peer = filter->request->client;
    const struct http_message *request = &filter->request->message;
    exchange->peer_trusted = cidr_set_has(filter->config, peer);
    if (exchange->peer_trusted) {
        char texts[2][ADDR_TEXT_MAX];
        exchange->client_addr = fwd_client(filter->config, peer, request->head, request->bytes);
        exchange->secure = exchange->secure || fwd_is_https(request->head, request->bytes);
        FILTER_STEP(exchange, "%s is a trusted proxy: it reports the client %s%s",
                    addr_format_ip(peer, texts[0]),
                    addr_format_ip(&exchange->client_addr, texts[1]),
                    exchange->secure ? ", which used TLS" : "");
    }
    return REASON_NONE;
}

FILTER(trusted_proxies) = {
    .name = "trustedProxies",
    .compile = compile,
    .on = {[FILTER_ARRIVAL] = on_arrival},
};
