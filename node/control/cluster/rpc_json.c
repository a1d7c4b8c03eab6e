/*
 * JSON bodies of calls between nodes; see the header.
 */
#include "node/control/cluster/rpc_json.h"

static int append(const char *bytes, size_t len, void *out)
{
    return buf_put(out, bytes, len) == RC_OK ? 0 : -1;
}

static bool serialize(const json_t *body, struct buf *out)
{
    buf_init(out, RPC_BODY_MAX);
    return json_dump_callback(body, append, out, JSON_COMPACT) == 0;
}

int rpc_json_call(struct gossip_net *net, struct rpc_request request, const json_t *body,
                  rpc_done done, void *arg, struct err_info *err)
{
    struct buf text;
    bool fits = serialize(body, &text);
    request.body = text.data;
    request.len = text.len;
    int rc = fits ? rpc_call(net, &request, done, arg, err)
                  : err_set(err, RC_TOO_BIG, "a request to another node is limited to 1 MB");
    buf_deinit(&text);
    return rc;
}

void rpc_json_respond(struct rpc_reply reply, json_t *body)
{
    struct buf text;
    if (serialize(body, &text)) {
        rpc_respond(reply, text.data, text.len);
    } else {
        rpc_fail(reply, "the response is larger than 1 MB");
    }
    buf_deinit(&text);
    json_decref(body);
}

json_t *rpc_json_response(const struct rpc_result *result)
{
    return result->rc == RC_OK ? json_loadb(result->body, result->len, 0, NULL) : NULL;
}

uint64_t rpc_json_number(const json_t *object, const char *name)
{
    json_int_t value = json_integer_value(json_object_get(object, name));
    return value > 0 ? (uint64_t)value : 0;
}
