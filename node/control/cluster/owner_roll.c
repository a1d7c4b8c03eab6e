/*
 * Tracks which owners are stable, and notices when one of them goes out of service.
 */
#include "node/control/cluster/owner_roll.h"

#include "node/base/mem.h"
#include "node/control/cluster/membership.h"

#include <string.h>

static bool is_in_service(const struct owner_candidate *member)
{
    return member->state <= MEMBER_SUSPECT && member->fact != NULL && member->fact->settled;
}

/* A member has no fact for a moment after a restart, but also after an upgrade in place. */
static bool has_departed(const struct owner_candidate *member)
{
    return member->state > MEMBER_SUSPECT || (member->fact != NULL && !member->fact->settled);
}

static void await(struct owner_roll *roll, uint64_t id)
{
    if (roll->awaited_count == FACT_AWAITED_MAX) {
        roll->awaited_count--;
        memmove(roll->awaited, roll->awaited + 1, roll->awaited_count * sizeof(*roll->awaited));
    }
    roll->awaited[roll->awaited_count++] = id;
}

static void drop_returned(struct owner_roll *roll, const struct owner_candidate *members,
                          size_t count)
{
    size_t kept = 0;
    for (size_t i = 0; i < roll->awaited_count; i++) {
        bool absent = false;
        for (size_t at = 0; at < count && !absent; at++) {
            absent = members[at].id == roll->awaited[i] && !is_in_service(&members[at]);
        }
        if (absent) {
            roll->awaited[kept++] = roll->awaited[i];
        }
    }
    roll->awaited_count = kept;
}

void owner_roll_observe(struct owner_roll *roll, const struct owner_roll_self *self,
                        const struct owner_candidate *members, size_t count)
{
    uint64_t *stable = mem_array(count + 1, sizeof(*stable));
    size_t stable_count = 0;
    roll->relieves = roll->relieves && self->is_new;
    drop_returned(roll, members, count);
    for (size_t i = 0; i < count; i++) {
        const struct owner_candidate *member = &members[i];
        if (member->id == self->id) {
            continue;
        }
        bool was_stable = member_ids_contain(roll->stable, roll->stable_count, member->id);
        if (!has_departed(member)) {
            if (was_stable || (is_in_service(member) &&
                               member->fact->ready_wall_ms + self->join_ms <= self->now_wall_ms)) {
                stable[stable_count++] = member->id;
            }
        } else if (was_stable && self->is_new) {
            roll->relieves = true;
            await(roll, member->id);
        }
    }
    mem_free(roll->stable);
    roll->stable = stable;
    roll->stable_count = stable_count;
}

void owner_roll_deinit(struct owner_roll *roll)
{
    mem_free(roll->stable);
    *roll = (struct owner_roll){0};
}
