/* unit: node_proxy */
/*
 * Request heads with a credential in the query parameter `t`. After redaction the log has no value
 * of it, and after removal the query has exactly the other parameters.
 */
#include "tests/fuzz/support/target.h"

#include "node/base/mem.h"
#include "node/http/uri.h"
#include "node/proxy/auth/auth_int.h"
#include "node/proxy/exchange/identity.h"
#include "node/proxy/log/access_log.h"

#include <string.h>

enum { FIELDS_MAX = 64 };

/* Lists the other parameters. Returns whether any `t` has a value that is not masked. */
static bool list_others(const char *query, size_t len, struct buf *out)
{
    struct uri_param param;
    bool exposed = false;
    for (size_t cursor = 0; uri_query_next(query, len, &cursor, &param);) {
        if (!identity_is_parameter(&param, "t")) {
            (void)buf_printf(out, "%.*s=%.*s&", (int)param.name_len, param.name,
                             (int)param.value_len, param.value);
        } else if (param.value_len > 3 || memcmp(param.value, "***", param.value_len) != 0) {
            exposed = true;
        }
    }
    return exposed;
}

static void check_log(const char *query, size_t len, struct buf *scratch)
{
    struct access_items items = {.bytes = mem_new(ACCESS_DRAFT_MAX), .size = ACCESS_DRAFT_MAX};
    size_t at = 0;
    access_item_put(&items, ACCESS_ITEM_TARGET, query, len, ACCESS_TARGET_MAX);
    access_item_put(&items, ACCESS_ITEM_HOST, "host", strlen("host"), ACCESS_HOST_MAX);
    access_redact(&items, NULL);
    const struct access_item *target = access_item_next(items.bytes, items.len, &at);
    const struct access_item *host = access_item_next(items.bytes, items.len, &at);
    ASSERT(!list_others(access_item_value(target), target->len, scratch));
    ASSERT(at == items.len && memcmp(access_item_value(host), "host", host->len) == 0);
    mem_free(items.bytes);
}

static void check_request(const struct exchange_request *request)
{
    static struct worker worker;
    Skein__ApiKeyAuth api_key = SKEIN__API_KEY_AUTH__INIT;
    Skein__RouteAuth auth = SKEIN__ROUTE_AUTH__INIT;
    Skein__RouteSpec spec = SKEIN__ROUTE_SPEC__INIT;
    api_key.query = unconst("t");
    auth.api_key = &api_key;
    spec.auth = &auth;
    struct policy policy = {.spec = &spec, .auth_id = 1};
    const struct rule rule = {.policy = &policy};
    struct exchange exchange = {.worker = &worker, .rule = &rule};
    const struct route_credential where = route_credential(&auth);
    const struct h1_head *head = request->message.head;
    const char *bytes = request->message.bytes;
    struct buf before;
    struct buf after;
    buf_init(&before, WORKER_SCRATCH_BYTES);
    buf_init(&after, WORKER_SCRATCH_BYTES);
    buf_init(&worker.value, WORKER_SCRATCH_BYTES);
    route_visit_names(&spec, guarded_headers_add_name, &policy.guarded);

    (void)request_is_from_script(&request->message);
    (void)auth_find_credential(&(struct filter){.exchange = &exchange, .request = request}, &where,
                               NULL);
    if (head->query.len != 0) {
        check_log(bytes + head->query.off, head->query.len, &worker.value);
        (void)list_others(bytes + head->query.off, head->query.len, &before);
        identity_strip_query(&exchange, &request->message);
        ASSERT(!list_others(bytes + head->query.off, head->query.len, &after));
        ASSERT(before.len == after.len && (after.len == 0 || strcmp(before.data, after.data) == 0));
        ASSERT(head->query.off + head->query.len == head->target.off + head->target.len);
    }
    guarded_headers_deinit(&policy.guarded);
    buf_deinit(&worker.value);
    buf_deinit(&before);
    buf_deinit(&after);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct h1_limits limits = {
        .head_bytes = 16384, .field_count = FIELDS_MAX, .target_bytes = 8192};
    struct h1_field fields[FIELDS_MAX];
    struct h1_head head = {.fields = fields, .fields_cap = FIELDS_MAX};
    struct h1_scan scan = {0};
    char *bytes = memcpy(mem_new(size + 1), data, size);
    if (h1_parse_request(&scan, bytes, size, &limits, &head) == RC_OK) {
        check_request(&(struct exchange_request){.message = {.head = &head, .bytes = bytes}});
    }
    mem_free(bytes);
    return 0;
}
