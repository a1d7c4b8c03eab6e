/*
 * Converts the outgoing head of a waiting request when its Backend has changed its protocol.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_HEAD_PROTOCOL_H
#define SKEIN_NODE_PROXY_EXCHANGE_HEAD_PROTOCOL_H

#include "node/proxy/exchange/exchange.h"

/* Call it before a further attempt, while the exchange has no upstream. A request that needs
 * HTTP/1.1, or whose head would become too large, keeps its protocol. */
void head_follow_protocol(struct exchange *exchange);

#endif
