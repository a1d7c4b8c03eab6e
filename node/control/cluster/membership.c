/*
 * Reads the member table of the gossip core; see the header.
 */
#include "node/control/cluster/membership.h"

#include <stdio.h>
#include <string.h>

void node_names_add(struct node_names *names, const char *name)
{
    char *end = names->text + names->named_len;
    size_t room = sizeof(names->text) - names->named_len;
    if (names->count++ == names->named && strlen(name) + sizeof(",  and 1024 more") <= room) {
        names->named_len += (size_t)snprintf(end, room, "%s%s", names->named > 0 ? ", " : "", name);
        names->named++;
    } else {
        (void)snprintf(end, room, " and %zu more", names->count - names->named);
    }
}

size_t member_rank_of_self(const struct gossip *core)
{
    size_t rank = 0;
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        rank += member->state == MEMBER_ALIVE && member->id < gossip_origin(core).node ? 1 : 0;
    }
    return rank;
}

int member_ids_compare(const void *left, const void *right)
{
    uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;
    return (a > b) - (a < b);
}

bool member_ids_contain(const uint64_t *ids, size_t count, uint64_t id)
{
    for (size_t i = 0; i < count; i++) {
        if (ids[i] == id) {
            return true;
        }
    }
    return false;
}

const struct gossip_member *member_with_id(const struct gossip *core, uint64_t id)
{
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (member->id == id) {
            return member;
        }
    }
    return NULL;
}

void status_node_name(const struct gossip *core, uint64_t id, char *out, size_t size)
{
    const struct gossip_member *member = member_with_id(core, id);
    char digits[MEMBER_ID_TEXT_MAX];
    (void)snprintf(out, size, "%s", member != NULL ? member->name : status_member_id(id, digits));
}

const char *status_member_state(enum member_state state)
{
    static const char *const names[] = {"alive", "suspect", "dead", "left"};
    return (size_t)state < ARRAY_LEN(names) ? names[state] : "unknown";
}

bool status_is_running(const struct gossip_member *member)
{
    return member->state <= MEMBER_SUSPECT;
}

const char *status_member_id(uint64_t id, char out[MEMBER_ID_TEXT_MAX])
{
    (void)snprintf(out, MEMBER_ID_TEXT_MAX, "%016llx", (unsigned long long)id);
    return out;
}

bool status_is_member(const struct gossip_member *member, const char *text)
{
    char id[MEMBER_ID_TEXT_MAX];
    return strcmp(member->name, text) == 0 || strcmp(status_member_id(member->id, id), text) == 0;
}

const struct gossip_member *status_find_member(const struct gossip *core, const char *text)
{
    const struct gossip_member *best = NULL;
    for (size_t i = 0; core != NULL && i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (status_is_member(member, text) && (best == NULL || member->state < best->state)) {
            best = member;
        }
    }
    return best;
}

int status_pick_member(const struct gossip *core, const char *text,
                       const struct gossip_member **ret_member, struct err_info *err)
{
    const struct gossip_member *member = status_find_member(core, text);
    if (member == NULL) {
        return err_set(err, RC_NOT_FOUND, "no member of the cluster is called \"%.64s\"", text);
    }
    char id[MEMBER_ID_TEXT_MAX];
    status_member_id(member->id, id);
    const struct gossip_member *other = status_namesake(core, member);
    if (other != NULL && strcmp(text, id) != 0) {
        char at[ADDR_TEXT_MAX], other_id[MEMBER_ID_TEXT_MAX], other_at[ADDR_TEXT_MAX];
        return err_set(
            err, RC_EXISTS,
            "several running nodes are named %s: %s at %s and %s at %s; use the id instead",
            member->name, id, addr_format(&member->addr, at), status_member_id(other->id, other_id),
            addr_format(&other->addr, other_at));
    }
    *ret_member = member;
    return RC_OK;
}

const struct gossip_member *status_namesake(const struct gossip *core,
                                            const struct gossip_member *of)
{
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (member->id != of->id && status_is_running(member) &&
            strcmp(member->name, of->name) == 0 && addr_compare(&member->addr, &of->addr) != 0) {
            return member;
        }
    }
    return NULL;
}
