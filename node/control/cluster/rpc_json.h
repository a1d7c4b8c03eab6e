/*
 * Calls between nodes (gossip/net/rpc.h) with JSON bodies. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_CLUSTER_RPC_JSON_H
#define SKEIN_NODE_CONTROL_CLUSTER_RPC_JSON_H

#include "gossip/net/rpc.h"
#include "proto/codec/json_path.h"

#include <jansson.h>

/* As rpc_call, with `body` in place of request.body. */
MUST_CHECK int rpc_json_call(struct gossip_net *net, struct rpc_request request, const json_t *body,
                             rpc_done done, void *arg, struct err_info *err);

/* Takes the reference to `body`. */
void rpc_json_respond(struct rpc_reply reply, json_t *body);

/* Returns a new reference, or NULL if the member gave no valid response. */
json_t *rpc_json_response(const struct rpc_result *result);

/* A non-negative integer member of an object, or 0. Accepts NULL. */
uint64_t rpc_json_number(const json_t *object, const char *name);

#endif
