/*
 * The fact, packed and unpacked. See the header.
 */
#include "node/control/cluster/condition.h"

#include "node/control/cluster/facts.h"
#include "proto/facts.pb-c.h"

#include <stdio.h>

typedef Skein__Facts__ConditionFact fact_t;
typedef Skein__Facts__ConditionFact__Disk disk_t;

static const char *disk_name(disk_t disk)
{
    static const char *const names[] = {
        [SKEIN__FACTS__CONDITION_FACT__DISK__Ok] = "Ok",
        [SKEIN__FACTS__CONDITION_FACT__DISK__Stalled] = "Stalled",
        [SKEIN__FACTS__CONDITION_FACT__DISK__Full] = "Full",
        [SKEIN__FACTS__CONDITION_FACT__DISK__Failing] = "Failing",
    };
    return (size_t)disk < ARRAY_LEN(names) ? names[disk] : "Failing"; /* said by a newer node */
}

static disk_t disk_of(int rc)
{
    return rc == RC_OK         ? SKEIN__FACTS__CONDITION_FACT__DISK__Ok
           : rc == RC_TIMEOUT  ? SKEIN__FACTS__CONDITION_FACT__DISK__Stalled
           : rc == RC_NO_SPACE ? SKEIN__FACTS__CONDITION_FACT__DISK__Full
                               : SKEIN__FACTS__CONDITION_FACT__DISK__Failing;
}

static int disk_rc(disk_t disk)
{
    static const int codes[] = {RC_OK, RC_TIMEOUT, RC_NO_SPACE};
    for (size_t i = 0; i < ARRAY_LEN(codes); i++) {
        if (disk_of(codes[i]) == disk) {
            return codes[i];
        }
    }
    return RC_IO;
}

/* NULL: nothing that can be read is said. Free it. */
static fact_t *find(const struct gossip *core, uint64_t member)
{
    return fact_unpack(core, member, FACT_CONDITION, "", 0,
                       &skein__facts__condition_fact__descriptor);
}

bool condition_of(const struct gossip *core, uint64_t member, struct condition *ret_condition)
{
    fact_t *fact = find(core, member);
    if (fact == NULL) {
        return false;
    }
    disk_t disk = fact->has_disk ? fact->disk : SKEIN__FACTS__CONDITION_FACT__DISK__Ok;
    *ret_condition = (struct condition){
        .disk = disk_name(disk),
        .disk_rc = disk_rc(disk),
        .since_wall_ms = fact->has_disk_since_wall_ms ? fact->disk_since_wall_ms : 0,
        .local_health = fact->has_local_health ? fact->local_health : 0,
        .fitness = {.is_known = fact->has_faults,
                    .is_reserve = fact->reserve,
                    .faults = fact->faults},
    };
    (void)snprintf(ret_condition->fitness.reason, sizeof(ret_condition->fitness.reason), "%s",
                   fact->fitness != NULL ? fact->fitness : "");
    (void)snprintf(ret_condition->reason, sizeof(ret_condition->reason), "%s",
                   fact->disk_reason != NULL ? fact->disk_reason : ""); /* cut is fine */
    skein__facts__condition_fact__free_unpacked(fact, NULL);
    return true;
}

void condition_say(struct gossip *core, const struct store_health *disk,
                   const struct condition_fitness *fitness, struct gossip_now now)
{
    uint64_t self = gossip_origin(core).node;
    fact_t *before = find(core, self);
    fact_t fact = SKEIN__FACTS__CONDITION_FACT__INIT;
    fact.has_disk = fact.has_local_health = true;
    fact.disk = disk_of(disk->rc);
    fact.local_health = gossip_local_health(core);
    fact.has_faults = true;
    fact.faults = fitness->faults;
    fact.has_reserve = fact.reserve = fitness->is_reserve;
    fact.fitness = fitness->reason[0] != '\0' ? unconst(fitness->reason) : NULL;
    if (disk->rc != RC_OK) {
        /* Two clocks do not run alike: what was said once stays. */
        bool known = before != NULL && before->disk == fact.disk && before->has_disk_since_wall_ms;
        fact.disk_reason = unconst(disk->text);
        fact.has_disk_since_wall_ms = true;
        fact.disk_since_wall_ms =
            known ? before->disk_since_wall_ms : now.wall_ms - (now.mono_ms - disk->since_ms);
    }
    uint8_t value[FACT_VALUE_MAX];
    if (skein__facts__condition_fact__get_packed_size(&fact) <= sizeof(value)) { /* always */
        size_t len = skein__facts__condition_fact__pack(&fact, value);
        int rc = gossip_fact_set(core, FACT_CONDITION, "", 0, value, len, now);
        (void)rc; /* full of other facts: then those matter more */
    }
    if (before != NULL) {
        skein__facts__condition_fact__free_unpacked(before, NULL);
    }
}

bool condition_can_serve(const struct gossip *core, const struct gossip_member *member)
{
    struct condition condition;
    return member->state == MEMBER_ALIVE &&
           (member->ready ||
            (condition_of(core, member->id, &condition) && condition.fitness.is_reserve));
}
