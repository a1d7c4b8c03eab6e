/*
 * Tail sessions.
 */
#include "node/control/traffic/traffic_int.h"

#include "node/control/cluster/rpc_json.h"
#include "node/control/traffic/series.h"

enum {
    IDLE_TICKS = 10,
    ITEMS_MAX = 200,
    BYTES_MAX = 256 << 10,
    PER_NAMESPACE_MAX = 4,
    ALL_NAMESPACES_MAX = PROXY_TAILS_MAX - 4, /* tenants cannot lock operators out */
};

static void session_end(struct tail_session *session)
{
    json_decref(session->params);
    json_decref(session->items);
    *session = (struct tail_session){0};
}

void tails_deinit(struct tails *tails)
{
    for (size_t i = 0; i < PROXY_TAILS_MAX; i++) {
        session_end(&tails->sessions[i]);
    }
}

/* Finds or starts a session. NULL: a limit is reached. */
static struct tail_session *session_of(struct tails *tails, struct proxy *proxy, json_t *params)
{
    const char *namespace_ = text_at(params, "namespace");
    size_t unused = PROXY_TAILS_MAX, scoped = 0, same = 0;
    for (size_t i = 0; i < PROXY_TAILS_MAX; i++) {
        const json_t *other = tails->sessions[i].params;
        if (json_equal(other, params) != 0) {
            return &tails->sessions[i];
        }
        unused = other == NULL ? MIN(unused, i) : unused;
        scoped += text_at(other, "namespace")[0] != '\0';
        same += strcmp(text_at(other, "namespace"), namespace_) == 0;
    }
    if (unused == PROXY_TAILS_MAX ||
        (namespace_[0] != '\0' && (same >= PER_NAMESPACE_MAX || scoped >= ALL_NAMESPACES_MAX))) {
        return NULL;
    }
    tails->sessions[unused] =
        (struct tail_session){.params = json_incref(params), .items = json_array()};
    proxy_set_tail(proxy, unused, text_at(params, "host"), namespace_);
    return &tails->sessions[unused];
}

int tails_poll(struct tails *tails, struct proxy *proxy, json_t *params, json_t **ret_response,
               struct err_info *err)
{
    struct tail_session *session = session_of(tails, proxy, params);
    if (session == NULL) {
        return err_set(
            err, RC_BUSY,
            "too many tails: the limits are %d in total, %d for namespaces and %d for each",
            PROXY_TAILS_MAX, ALL_NAMESPACES_MAX, PER_NAMESPACE_MAX);
    }
    *ret_response =
        json_pack("{s:o,s:I}", "items", session->items, "dropped", (json_int_t)session->dropped);
    *session = (struct tail_session){.params = session->params, .items = json_array()};
    return RC_OK;
}

/* Viewers may tail, so whatever often carries credentials is left out: query, referer, captures. */
static json_t *public_fields(const json_t *record)
{
    static const char *const names[] = {
        "time",     "node",    "client",   "method",    "host",      "version",    "status",
        "route",    "backend", "endpoint", "bytesIn",   "bytesOut",  "totalUs",    "retries",
        "end",      "reason",  "cause",    "requestId", "userAgent", "grpcStatus", "waf",
        "wafRules", "traceId", "spanId",   "cache"};
    const char *path = text_at(record, "path");
    json_t *item = json_object();
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        (void)json_object_set(item, names[i], json_object_get(record, names[i])); /* skips NULL */
    }
    (void)json_object_set_new(item, "path", json_stringn(path, strcspn(path, "?")));
    return item;
}

bool tails_add(struct tails *tails, size_t tail, const char *line, size_t len)
{
    struct tail_session *session = &tails->sessions[tail];
    if (session->params == NULL || json_array_size(session->items) >= ITEMS_MAX ||
        session->bytes >= BYTES_MAX) {
        return false;
    }
    json_t *record = json_loadb(line, len, JSON_ALLOW_NUL, NULL);
    /* A long request may have begun under an earlier session with the same number. */
    if (strcmp(text_at(record, "host"), text_at(session->params, "host")) == 0 &&
        flow_in_namespace(text_at(record, "route"), text_at(session->params, "namespace"))) {
        (void)json_array_append_new(session->items, public_fields(record));
        session->bytes += len;
    }
    session->dropped += record == NULL;
    json_decref(record);
    return true;
}

void tails_tick(struct tails *tails, struct proxy *proxy)
{
    for (size_t i = 0; i < PROXY_TAILS_MAX; i++) {
        if (tails->sessions[i].params != NULL && ++tails->sessions[i].idle_ticks > IDLE_TICKS) {
            proxy_set_tail(proxy, i, NULL, "");
            session_end(&tails->sessions[i]);
        }
    }
}
