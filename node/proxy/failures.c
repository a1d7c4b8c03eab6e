/*
 * Empties the stack of reported backends; see proxy_failures.h.
 */
#include "node/proxy/api/proxy_failures.h"
#include "node/proxy/worker/proxy_int.h"

void proxy_take_failures(struct proxy *proxy, void (*visit)(void *ctx, const char *name), void *ctx)
{
    struct backend *next = atomic_exchange(&proxy->catalog.reported_backends, NULL);
    while (next != NULL) {
        struct backend *backend = next;
        next = backend->next_reported;
        atomic_store(&backend->is_reported, false);
        visit(ctx, backend->name);
        backend_put(backend);
    }
}
