/*
 * Publishes the route tables that serve QUIC. A node has few listeners, so a list is enough.
 */
#include "node/proxy/quic/quic_tables.h"

#include "node/base/mem.h"
#include "node/proxy/worker/proxy_int.h"

#include <string.h>

struct quic_tables {
    struct qsbr_node retired;
    size_t count;
    struct quic_table items[];
};

static void release(struct qsbr_node *node)
{
    struct quic_tables *list = CONTAINER_OF(node, struct quic_tables, retired);
    mem_free(list);
}

void quic_tables_set(struct proxy *proxy, const struct quic_table *tables, size_t count)
{
    struct quic_tables *list = NULL;
    if (count > 0) {
        list = mem_new(sizeof(*list) + count * sizeof(*tables));
        list->count = count;
        memcpy(list->items, tables, count * sizeof(*tables));
    }
    struct quic_tables *old = atomic_exchange(&proxy->quic_tables, list);
    if (old != NULL) {
        qsbr_defer(&proxy->catalog.qsbr, &old->retired, release);
    }
}

const struct quic_table *quic_tables_find(struct worker *worker, uint64_t table)
{
    worker_online(worker);
    const struct quic_tables *list = atomic_load(&worker->proxy->quic_tables);
    for (size_t i = 0; list != NULL && i < list->count; i++) {
        if (list->items[i].table == table) {
            return &list->items[i];
        }
    }
    return NULL;
}
