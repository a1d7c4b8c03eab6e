/*
 * Health verdicts during an in-place upgrade; see the header.
 */
#include "node/app/health_handoff.h"

#include "node/control/routing/routing_int.h"

#include <stdio.h>

void health_handoff_send(const struct routing *routing, struct handoff *channel)
{
    for (const struct pool *pool = routing->checked_pools; pool != NULL;
         pool = pool->extra->checked_next) {
        for (const struct watched *one = pool->extra->watched; one != NULL; one = one->hh.next) {
            bool is_up = one->told == PROXY_HEALTH_UP;
            if (one->told == PROXY_HEALTH_DOWN || (is_up && pool->starts_down)) {
                struct handoff_message message = {.type = HANDOFF_UNHEALTHY, .values = {is_up}};
                (void)addr_format(&one->addr, message.address);
                (void)snprintf(message.text, sizeof(message.text), "%s", pool->name);
                handoff_send(channel, &message, -1);
            }
        }
    }
}

void health_handoff_receive(struct routing *routing, const struct handoff_message *message)
{
    struct pool *pool = NULL;
    struct addr addr = {0};
    HASH_FIND_STR(routing->pools, message->text, pool);
    if (pool == NULL || addr_parse(message->address, &addr, NULL) != RC_OK) {
        return;
    }
    struct watched *watched = pool_find_watched(pool, &addr);
    if (watched != NULL) {
        watched_inherit(watched, message->values[0] != 0 ? VOTES_HINT_UP : VOTES_HINT_WAS_DOWN);
    }
}
