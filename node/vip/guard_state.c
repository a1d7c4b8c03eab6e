/*
 * The guard's memory: short unordered lists.
 */
#include "node/vip/guard_state.h"

#include <string.h>

size_t guard_record_size(const struct guard_record *record)
{
    return offsetof(struct guard_record, bytes) + record->len;
}

static bool is_route(const struct guard_record *record)
{
    return record->op == GUARD_ROUTE || record->op == GUARD_ROUTE_GONE;
}

static struct guard_address *find_address(struct guard_state *state,
                                          const struct guard_record *record)
{
    for (size_t i = 0; i < state->address_count; i++) {
        struct guard_address *address = &state->addresses[i];
        if (address->ifindex == record->ifindex && address->is_route == is_route(record) &&
            addr_compare(&address->address, &record->address) == 0) {
            return address;
        }
    }
    return NULL;
}

static struct guard_arp *find_arp(struct guard_state *state, int ifindex)
{
    for (size_t i = 0; i < state->arp_count; i++) {
        if (state->arps[i].ifindex == ifindex) {
            return &state->arps[i];
        }
    }
    return NULL;
}

static bool take_address(struct guard_state *state, const struct guard_record *record)
{
    struct guard_address *address = find_address(state, record);
    if (record->op == GUARD_DROP || record->op == GUARD_ROUTE_GONE) {
        if (address != NULL) {
            *address = state->addresses[--state->address_count];
        }
        return true;
    }
    if (address != NULL) {
        return true;
    }
    if (state->address_count == GUARD_ADDRESSES_MAX) {
        return false;
    }
    state->addresses[state->address_count++] = (struct guard_address){
        .address = record->address, .ifindex = record->ifindex, .is_route = is_route(record)};
    return true;
}

static bool take_arp(struct guard_state *state, const struct guard_record *record)
{
    struct guard_arp *arp = find_arp(state, record->ifindex);
    if (record->op == GUARD_ARP_KEEP) {
        if (arp != NULL) {
            *arp = state->arps[--state->arp_count];
        }
        return true;
    }
    if (arp == NULL && state->arp_count == GUARD_ARPS_MAX) {
        return false;
    }
    if (arp == NULL) {
        arp = &state->arps[state->arp_count++];
    }
    *arp = (struct guard_arp){
        .ifindex = record->ifindex, .ignore = record->ignore, .announce = record->announce};
    return true;
}

static bool take_will(struct guard_state *state, const struct guard_record *record)
{
    if (record->slot >= VIP_WILLS_MAX) {
        return false;
    }
    struct guard_will *will = &state->wills[record->slot];
    will->to = record->address;
    will->len = record->len;
    memcpy(will->bytes, record->bytes, record->len);
    return true;
}

static bool is_ip(const struct addr *address)
{
    return address->sa.sa_family == AF_INET || address->sa.sa_family == AF_INET6;
}

bool guard_take(struct guard_state *state, const void *bytes, size_t len)
{
    struct guard_record record = {0};
    if (len < offsetof(struct guard_record, bytes) || len > sizeof(record)) {
        return false;
    }
    memcpy(&record, bytes, len);
    if (record.len > VIP_WILL_BYTES_MAX || guard_record_size(&record) != len) {
        return false;
    }
    switch (record.op) {
    case GUARD_ALIVE:
        state->fence_ms = record.fence_ms;
        return true;
    case GUARD_HOLD:
    case GUARD_DROP:
    case GUARD_ROUTE:
    case GUARD_ROUTE_GONE:
        return is_ip(&record.address) && record.ifindex > 0 && take_address(state, &record);
    case GUARD_ARP:
    case GUARD_ARP_KEEP:
        return record.ifindex > 0 && take_arp(state, &record);
    case GUARD_WILL:
        return (record.len == 0 || is_ip(&record.address)) && take_will(state, &record);
    default:
        return false;
    }
}

bool guard_idle(const struct guard_state *state)
{
    for (size_t i = 0; i < VIP_WILLS_MAX; i++) {
        if (state->wills[i].len > 0) {
            return false;
        }
    }
    return state->address_count == 0 && state->arp_count == 0;
}
