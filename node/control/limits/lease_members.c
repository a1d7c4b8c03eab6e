/*
 * Builds, encodes and decodes the list of members. An encoded member is its id (8 bytes), its
 * incarnation (8), whether it is leaving (1) and its address as text, padded with NUL bytes.
 */
#include "node/control/limits/lease.h"

#include "node/base/byte_order.h"
#include "node/base/capability.h"
#include "node/base/hash.h"
#include "node/base/mem.h"

#include <string.h>

enum { ADDR_OFFSET = 17, MEMBER_BYTES = ADDR_OFFSET + ADDR_TEXT_MAX };

static void reserve(struct lease_members *list, size_t count)
{
    list->members = mem_grow(list->members, count, sizeof(*list->members));
    list->addrs = mem_grow(list->addrs, count, sizeof(*list->addrs));
    list->count = 0;
}

static void append(struct lease_members *list, struct lease_member member, const struct addr *addr)
{
    list->members[list->count] = member;
    list->addrs[list->count++] = *addr;
}

void lease_members_read(struct lease_members *list, const struct gossip *core)
{
    reserve(list, gossip_member_count(core));
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (member->is_self || (member->state != MEMBER_DEAD &&
                                version_supports(member->version, CAPABILITY_LEASES))) {
            const struct lease_member entry = {
                .id = member->id,
                .incarnation = hash_mix64(member->generation) + member->incarnation,
                .rtt_ms = member->rtt_us / 1000,
                .leaving = member->state == MEMBER_LEFT,
            };
            append(list, entry, &member->addr);
        }
    }
}

void lease_members_encode(const struct lease_members *list, struct buf *out)
{
    for (size_t i = 0; i < list->count; i++) {
        char bytes[MEMBER_BYTES] = {0};
        put_be64(bytes, list->members[i].id);
        put_be64(bytes + 8, list->members[i].incarnation);
        bytes[16] = (char)list->members[i].leaving;
        (void)addr_format(&list->addrs[i], bytes + ADDR_OFFSET);
        (void)buf_put(out, bytes, sizeof(bytes));
    }
}

bool lease_members_decode(struct lease_members *list, uint64_t self, const uint8_t *bytes,
                          size_t len)
{
    if (len == 0 || len % MEMBER_BYTES != 0 || len / MEMBER_BYTES > GOSSIP_MEMBERS_MAX) {
        return false;
    }
    struct lease_members next = {0};
    struct addr addr = {0};
    reserve(&next, len / MEMBER_BYTES + 1);
    append(&next, (struct lease_member){.id = self, .leaving = true}, &addr);
    for (const uint8_t *at = bytes; at < bytes + len; at += MEMBER_BYTES) {
        if (at[MEMBER_BYTES - 1] != 0 ||
            addr_parse((const char *)at + ADDR_OFFSET, &addr, NULL) != RC_OK) {
            lease_members_clear(&next);
            return false;
        }
        const struct lease_member member = {
            .id = get_be64(at), .incarnation = get_be64(at + 8), .leaving = at[16] != 0};
        if (member.id != self) {
            append(&next, member, &addr);
        }
    }
    lease_members_clear(list);
    *list = next;
    return true;
}

const struct addr *lease_members_addr(const struct lease_members *list, uint64_t id)
{
    for (size_t i = 0; i < list->count; i++) {
        if (list->members[i].id == id) {
            return &list->addrs[i];
        }
    }
    return NULL;
}

void lease_members_clear(struct lease_members *list)
{
    mem_free(list->members);
    mem_free(list->addrs);
    *list = (struct lease_members){0};
}
