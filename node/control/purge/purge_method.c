/*
 * A request is confirmed once this node has stored and applied it. Plugins send many in a row with
 * short timeouts, so waiting for a slow member would lose the later ones.
 */
#include "node/control/purge/purge_method.h"

#include "admin/server/handlers/purge_request.h"
#include "node/base/mem.h"
#include "node/control/purge/purge_ops.h"
#include "node/proxy/cache/proxy_cache.h"

#include <stdio.h>
#include <string.h>

enum { PURGES_PER_TURN = 1024 };

_Static_assert((int)PROXY_PURGE_TAGS_MAX <= PURGE_REQUEST_ITEMS_MAX, "a request must fit a batch");

struct purge_method {
    uv_async_t wake;
    struct control *control;
};

static void on_done(void *arg, int rc, uint64_t revision UNUSED, const char *text UNUSED)
{
    proxy_cache_end_purge(arg, rc);
}

static void submit(struct control *control, struct proxy_purge_request *from)
{
    struct purge_request request = {.purges = mem_array(from->count, sizeof(Skein__Rows__Purge *)),
                                    .count = from->count};
    (void)snprintf(request.namespace_, sizeof(request.namespace_), "%s", from->purges->namespace_);
    for (size_t i = 0; i < from->count; i++) {
        Skein__Rows__Purge *purge = request.purges[i] = mem_new(sizeof(*purge));
        skein__rows__purge__init(purge);
        purge->has_kind = true;
        purge->kind = from->purges[i].kind;
        purge->host = mem_strdup(from->purges[i].host);
        purge->value = mem_strdup(from->purges[i].value);
        request.bytes += strlen(purge->host) + strlen(purge->value);
    }
    struct err_info err = {0};
    int rc = request.bytes <= PURGE_REQUEST_BYTES_MAX
                 ? purges_submit(control, &request, ADMIN_ACK_1, NULL, on_done, from, &err)
                 : RC_FULL;
    purge_request_deinit(&request);
    if (rc != RC_OK) {
        proxy_cache_end_purge(from, rc);
    }
}

static void wake_mt(void *handle)
{
    (void)uv_async_send(handle); /* cannot fail while the handle is open */
}

static void on_wake(uv_async_t *handle)
{
    struct control *control = CONTAINER_OF(handle, struct purge_method, wake)->control;
    for (size_t count = 0; count < PURGES_PER_TURN;) {
        struct proxy_purge_request *request = proxy_cache_take_purge(control->proxy);
        if (request == NULL) {
            return;
        }
        count += request->count;
        submit(control, request);
    }
    wake_mt(handle);
}

struct purge_method *purge_method_start(struct control *control)
{
    struct purge_method *method = mem_new(sizeof(*method));
    int rc = uv_async_init(&control->loop, &method->wake, on_wake);
    ASSERT(rc == 0); /* the loop already has the descriptor for this */
    method->wake.data = method;
    method->control = control;
    proxy_cache_accept_purges(control->proxy, wake_mt, &method->wake);
    return method;
}

static void on_closed(uv_handle_t *handle)
{
    mem_free(handle->data);
}

void purge_method_stop(struct purge_method *method)
{
    if (method == NULL) {
        return;
    }
    struct proxy *proxy = method->control->proxy;
    proxy_cache_accept_purges(proxy, NULL, NULL);
    for (struct proxy_purge_request *request; (request = proxy_cache_take_purge(proxy)) != NULL;) {
        proxy_cache_end_purge(request, RC_CLOSED);
    }
    uv_close((uv_handle_t *)&method->wake, on_closed);
}
