/*
 * Writes and reads the HANDOFF_UDP_FLOW messages of an upgrade in place; see upgrade.h.
 */
#include "node/app/node.h"
#include "node/app/upgrade.h"
#include "node/base/log.h"
#include "node/proxy/udp/proxy_udp.h"

#include <stdio.h>
#include <string.h>

enum { FLOW_ESTABLISHED = 1, FLOW_HAS_RESPONSE = 2 };

static void send_flow(void *channel, const struct proxy_udp_flow *flow)
{
    char local[ADDR_TEXT_MAX], endpoint[ADDR_TEXT_MAX], via[ADDR_TEXT_MAX] = "-";
    uint64_t flags = (flow->is_established ? (uint64_t)FLOW_ESTABLISHED : 0) |
                     (flow->has_response ? (uint64_t)FLOW_HAS_RESPONSE : 0);
    struct handoff_message message = {.type = HANDOFF_UDP_FLOW,
                                      .values = {flow->rule_key, flow->socket_id, flags}};
    if (flow->via.sa.sa_family != AF_UNSPEC) {
        (void)addr_format(&flow->via, via);
    }
    (void)addr_format(&flow->peer, message.address);
    (void)snprintf(message.text, sizeof(message.text), "%s %s %s %s",
                   addr_format(&flow->local, local), addr_format(&flow->endpoint, endpoint), via,
                   flow->backend);
    handoff_send(channel, &message, flow->fd);
}

void flow_handoff_send(struct proxy *proxy, struct handoff *channel)
{
    size_t count = proxy_udp_export(proxy, send_flow, channel);
    handoff_send_value(channel, HANDOFF_UDP_FLOWS_END, 0, -1);
    if (count != 0) {
        log_info("passed UDP flows to the new process", "flows=%zu", count);
    }
}

void flow_handoff_receive(struct proxy *proxy, struct handoff_message *message)
{
    struct proxy_udp_flow flow = {.rule_key = message->values[0],
                                  .socket_id = message->values[1],
                                  .is_established = (message->values[2] & FLOW_ESTABLISHED) != 0,
                                  .has_response = (message->values[2] & FLOW_HAS_RESPONSE) != 0};
    char *rest = message->text;
    const char *local = strsep(&rest, " "), *endpoint = strsep(&rest, " ");
    const char *via = strsep(&rest, " ");
    if (rest == NULL || message->fd < 0 ||
        addr_parse(message->address, &flow.peer, NULL) != RC_OK ||
        addr_parse(local, &flow.local, NULL) != RC_OK ||
        addr_parse(endpoint, &flow.endpoint, NULL) != RC_OK ||
        (strcmp(via, "-") != 0 && addr_parse(via, &flow.via, NULL) != RC_OK)) {
        return; /* the client's next datagram begins a new flow */
    }
    (void)snprintf(flow.backend, sizeof(flow.backend), "%s", rest);
    flow.fd = handoff_take_fd(message);
    proxy_udp_adopt(proxy, &flow);
}
