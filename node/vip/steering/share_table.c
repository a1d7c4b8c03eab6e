/*
 * Edits a bucket table. Buckets move only from nodes above their quota to nodes below it.
 */
#include "node/vip/steering/share_table.h"

#include "node/base/check.h"
#include "node/base/hash.h"

#include <string.h>

enum { PASSING_PERCENT = 10 }; /* the cost of passing a connection on, relative to serving it */

void bucket_set_merge(struct bucket_set *set, const struct bucket_set *other)
{
    for (size_t i = 0; i < sizeof(set->bytes); i++) {
        set->bytes[i] |= other->bytes[i];
    }
}

void bucket_set_fill(struct bucket_set *set)
{
    memset(set->bytes, UINT8_MAX, STEER_BUCKETS / 8);
    bucket_set_add(set, STEER_REST);
}

size_t bucket_set_count(const struct bucket_set *set)
{
    size_t count = 0;
    for (size_t i = 0; i < sizeof(set->bytes); i++) {
        count += (size_t)__builtin_popcount(set->bytes[i]);
    }
    return count;
}

uint64_t share_ports_digest(const struct steer_spread *spread)
{
    uint64_t digest = spread->is_by_client;
    for (size_t i = 0; i < spread->port_count; i++) {
        digest += hash_sip64((uint64_t)spread->ports[i].more << 16 | spread->ports[i].number,
                             spread->ports[i].protocol, "", 0);
    }
    return digest;
}

struct share_row *share_table_find(const struct share_table *table, uint64_t id)
{
    for (size_t i = 0; i < table->count; i++) {
        if (table->rows[i].id == id) {
            return unconst(&table->rows[i]);
        }
    }
    return NULL;
}

struct share_row *share_table_add(struct share_table *table, uint64_t id)
{
    ASSERT(table->count < SHARE_ROWS_MAX);
    size_t at = table->count++;
    for (; at > 0 && table->rows[at - 1].id > id; at--) {
        table->rows[at] = table->rows[at - 1];
    }
    table->rows[at] = (struct share_row){.id = id, .state = SHARE_UNWILLING};
    return &table->rows[at];
}

void share_table_remove(struct share_table *table, struct share_row *row)
{
    table->count--;
    memmove(row, row + 1, (size_t)(table->rows + table->count - row) * sizeof(*row));
}

size_t share_row_buckets(const struct share_row *row)
{
    return bucket_set_count(&row->owns) - bucket_set_has(&row->owns, STEER_REST);
}

bool share_row_is_bad_entry(const struct share_row *row)
{
    const struct share_diagnosis *diagnosis = &row->diagnosis;
    if (diagnosis->symptom == SYMPTOM_NONE || diagnosis->restraint == SHARE_OF_HOLDER) {
        return false;
    }
    /* The later symptoms do not affect passed packets, and a former holder's quota is larger. */
    return diagnosis->symptom < SYMPTOM_STARVED || diagnosis->reduction >= SHARE_STEPS - 1;
}

bool share_table_has_good_entry(const struct share_table *table)
{
    bool found = false;
    for (size_t i = 0; i < table->count; i++) {
        found |= share_row_buckets(&table->rows[i]) > 0 && !share_row_is_bad_entry(&table->rows[i]);
    }
    return found;
}

/* Returns the index of the row, or table->count. */
static size_t owner_of(const struct share_table *table, size_t bucket)
{
    size_t at = 0;
    while (at < table->count && !bucket_set_has(&table->rows[at].owns, bucket)) {
        at++;
    }
    return at;
}

static void set_owner(struct share_table *table, size_t bucket, struct share_row *row)
{
    size_t before = owner_of(table, bucket);
    if (before < table->count) {
        table->rows[before].owns.bytes[bucket / 8] &= (uint8_t) ~(1U << bucket % 8);
    }
    bucket_set_add(&row->owns, bucket);
    bucket_set_add(&row->keeps, bucket);
    table->epoch += row != &table->rows[before];
}

static uint64_t weight_of(const struct share_row *row)
{
    uint64_t steps = (uint64_t)(SHARE_STEPS - row->diagnosis.reduction);
    return row->state == SHARE_ACTIVE ? row->weight * steps : 0;
}

/*
 * Finds how many buckets each row lacks, and returns whether any does. The holder's quota leaves it
 * time for passing packets on.
 */
static bool count_deficits(const struct share_table *table, int ret_deficits[SHARE_ROWS_MAX])
{
    const struct share_row *holder = share_table_find(table, table->version.author);
    ASSERT(holder != NULL);
    uint64_t others = 0;
    for (size_t i = 0; i < table->count; i++) {
        others += &table->rows[i] != holder ? weight_of(&table->rows[i]) : 0;
    }
    uint64_t passing = table->is_multipath ? 0 : PASSING_PERCENT;
    uint64_t divisor = (100 - passing) * others + 100 * weight_of(holder);
    uint64_t passed = others > 0 ? others * 100 * STEER_BUCKETS / divisor : 0;
    passed = MIN(passed, (uint64_t)STEER_BUCKETS);
    uint64_t sum = 0;
    bool is_uneven = false;
    for (size_t i = 0; i < table->count; i++) {
        const struct share_row *row = &table->rows[i];
        uint64_t quota = 0;
        if (row == holder) {
            quota = STEER_BUCKETS - passed;
        } else if (others > 0) {
            quota = passed * (sum + weight_of(row)) / others - passed * sum / others;
            sum += weight_of(row);
        }
        ret_deficits[i] = (int)quota - (int)share_row_buckets(row);
        is_uneven |= ret_deficits[i] > 0;
    }
    return is_uneven;
}

void share_table_assign_vacant(struct share_table *table)
{
    int deficits[SHARE_ROWS_MAX] = {0};
    bool is_uneven = count_deficits(table, deficits);
    set_owner(table, STEER_REST, share_table_find(table, table->version.author));
    for (size_t bucket = 0, to = 0; is_uneven && bucket < STEER_BUCKETS; bucket++) {
        if (owner_of(table, bucket) == table->count) {
            while (deficits[to] <= 0) { /* their sum is the number of vacant buckets */
                to++;
            }
            deficits[to]--;
            set_owner(table, bucket, &table->rows[to]);
        }
    }
}

static void move_buckets(struct share_table *table, bool commits)
{
    int deficits[SHARE_ROWS_MAX] = {0};
    bool is_uneven = count_deficits(table, deficits);
    for (size_t bucket = 0; is_uneven && bucket < STEER_BUCKETS; bucket++) {
        size_t from = owner_of(table, bucket);
        for (size_t to = 0; deficits[from] < 0 && to < table->count; to++) {
            struct share_row *row = &table->rows[to];
            if (deficits[to] <= 0 || (commits && !bucket_set_has(&row->keeps, bucket))) {
                continue;
            }
            deficits[from]++;
            deficits[to]--;
            bucket_set_add(&row->keeps, bucket);
            if (commits) {
                set_owner(table, bucket, row);
            }
            break;
        }
    }
}

void share_table_prepare_moves(struct share_table *table)
{
    move_buckets(table, false);
}

void share_table_commit_moves(struct share_table *table)
{
    move_buckets(table, true);
}
