/*
 * Fair queuing by worker time. The memory budget bounds the number of tenants, so lists suffice.
 */
#include "node/waf/queue.h"

#include "node/base/mem.h"
#include "node/waf/request.h"

#include <stdio.h>
#include <string.h>
#include <utlist.h>

struct waf_tenant {
    char name[WAF_TENANT_MAX + 1];
    struct waf_check *checks;
    size_t charge;
    uint32_t running;
    uint64_t used_ns;
    struct waf_tenant *prev, *next;
};

static void forget_if_idle(struct waf_queue *queue, struct waf_tenant *tenant)
{
    if (tenant->checks == NULL && tenant->running == 0) {
        DL_DELETE(queue->tenants, tenant);
        mem_free(tenant);
    }
}

void waf_queue_add(struct waf_queue *queue, struct waf_check *check, const char *tenant)
{
    struct waf_tenant *owner = queue->tenants;
    while (owner != NULL && strncmp(owner->name, tenant, WAF_TENANT_MAX) != 0) {
        owner = owner->next;
    }
    if (owner == NULL) {
        owner = mem_new(sizeof(*owner));
        (void)snprintf(owner->name, sizeof(owner->name), "%s", tenant);
        owner->used_ns = queue->clock_ns;
        DL_APPEND(queue->tenants, owner);
    }
    DL_APPEND(owner->checks, check);
    owner->charge += check->charge;
    check->tenant = owner;
}

void waf_queue_remove(struct waf_queue *queue, struct waf_check *check)
{
    struct waf_tenant *tenant = check->tenant;
    DL_DELETE(tenant->checks, check);
    tenant->charge -= check->charge;
    check->tenant = NULL;
    forget_if_idle(queue, tenant);
}

struct waf_check *waf_queue_take(struct waf_queue *queue, struct waf_tenant **ret_tenant)
{
    struct waf_tenant *best = NULL;
    for (struct waf_tenant *tenant = queue->tenants; tenant != NULL; tenant = tenant->next) {
        if (tenant->checks != NULL && tenant->running < queue->running_max &&
            (best == NULL || tenant->used_ns < best->used_ns)) {
            best = tenant;
        }
    }
    if (best == NULL) {
        return NULL;
    }
    struct waf_check *check = best->checks;
    queue->clock_ns = best->used_ns;
    best->running++;
    *ret_tenant = best;
    waf_queue_remove(queue, check);
    return check;
}

void waf_queue_finish(struct waf_queue *queue, struct waf_tenant *tenant, uint64_t used_ns)
{
    tenant->running--;
    tenant->used_ns += used_ns;
    forget_if_idle(queue, tenant);
}

struct waf_check *waf_queue_victim(const struct waf_queue *queue, size_t charge)
{
    struct waf_check *victim = NULL;
    for (const struct waf_tenant *tenant = queue->tenants; tenant != NULL; tenant = tenant->next) {
        if (tenant->charge > charge) {
            charge = tenant->charge;
            victim = tenant->checks->prev;
        }
    }
    return victim;
}
