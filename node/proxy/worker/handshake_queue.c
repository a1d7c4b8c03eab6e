/*
 * A fair queue with a count for each tenant; see the header.
 */
#include "node/proxy/worker/handshake_queue.h"

void handshake_queue_add(struct handshake_queue *queue, struct handshake_ticket *ticket,
                         uint64_t tenant, uint32_t cost)
{
    ticket->tenant = tenant;
    ticket->cost = cost;
    fair_add(&queue->order, &ticket->job, tenant, false);
    tenant_tally_add(&queue->tenants, tenant);
    queue->count++;
}

struct handshake_ticket *handshake_queue_peek(const struct handshake_queue *queue)
{
    struct fair_job *job = fair_next(&queue->order, 1, 0, NULL); /* no job stays in its slot */
    return job != NULL ? CONTAINER_OF(job, struct handshake_ticket, job) : NULL;
}

struct handshake_ticket *handshake_queue_take(struct handshake_queue *queue)
{
    struct handshake_ticket *ticket = handshake_queue_peek(queue);
    if (ticket != NULL) {
        fair_start_costly(&queue->order, &ticket->job, ticket->cost);
        handshake_queue_remove(queue, ticket);
    }
    return ticket;
}

void handshake_queue_remove(struct handshake_queue *queue, struct handshake_ticket *ticket)
{
    if (handshake_is_queued(ticket)) {
        fair_remove(&queue->order, &ticket->job);
        tenant_tally_remove(&queue->tenants, ticket->tenant);
        if (--queue->count == 0) {
            queue->crowded_since_ms = 0;
        }
    }
}

bool handshake_queue_has_room(const struct handshake_queue *queue, uint64_t tenant, size_t capacity)
{
    return tenant_has_room(tenant_tally_count(queue->tenants, tenant), 1,
                           capacity - MIN(queue->count, capacity));
}

bool handshake_queue_pauses_accepting(struct handshake_queue *queue, size_t capacity,
                                      uint64_t now_ms)
{
    if (queue->count <= capacity / 4) {
        queue->crowded_since_ms = 0;
    }
    if (queue->count <= capacity / 2) {
        return false;
    }
    if (queue->crowded_since_ms == 0) {
        queue->crowded_since_ms = now_ms;
    }
    return now_ms - queue->crowded_since_ms < HANDSHAKE_QUEUE_GRACE_MS;
}
