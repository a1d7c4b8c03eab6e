/*
 * Keeps the accounts of a fair queue in three heaps; see the header.
 */
#include "node/net/fair_queue.h"

#include "node/base/hash.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"

#include <string.h>
#include <utlist.h>

struct fair_account {
    struct agenda_entry ranks[FAIR_ORDERS];
    uint64_t tenant;
    uint64_t turn; /* of its creation or last start */
    struct fair_job *waiting, *running;
    uint32_t held;
    bool is_retry;
    UT_hash_handle hh;
};

static void rank_account(struct fair_queue *queue, struct fair_account *account)
{
    const uint64_t keys[FAIR_ORDERS] = {
        [FAIR_BY_TURN] = account->turn,
        [FAIR_BY_FEWEST] = ((uint64_t)account->held << 48) + account->turn,
        [FAIR_BY_MOST] = UINT32_MAX - account->held,
    };
    for (size_t order = 0; order < FAIR_ORDERS; order++) {
        struct agenda *heap = &queue->orders[account->is_retry][order];
        if ((order == FAIR_BY_MOST ? account->running : account->waiting) != NULL) {
            agenda_set(heap, &account->ranks[order], keys[order]);
        } else {
            agenda_clear(heap, &account->ranks[order]);
        }
        if (heap->count == 0) {
            agenda_deinit(heap);
            agenda_init(heap);
        }
    }
}

void fair_add(struct fair_queue *queue, struct fair_job *job, uint64_t tenant, bool is_retry)
{
    struct fair_account *account = NULL;
    HASH_FIND(hh, queue->accounts[is_retry], &tenant, sizeof(tenant), account);
    if (account == NULL) {
        account = mem_new(sizeof(*account));
        account->tenant = tenant;
        account->is_retry = is_retry;
        account->turn = ++queue->turn;
        HASH_ADD(hh, queue->accounts[is_retry], tenant, sizeof(tenant), account);
    }
    job->account = account;
    DL_APPEND(account->waiting, job);
    rank_account(queue, account);
}

static const struct fair_account *first_account(const struct fair_queue *queue,
                                                enum fair_order order, bool of_first_attempts,
                                                bool of_retries)
{
    struct agenda_entry *best = of_first_attempts ? agenda_first(&queue->orders[0][order]) : NULL;
    struct agenda_entry *retry = of_retries ? agenda_first(&queue->orders[1][order]) : NULL;
    if (best == NULL || (retry != NULL && retry->due < best->due)) {
        best = retry;
    }
    return best != NULL ? (const void *)(best - order) : NULL; /* ranks is the first member */
}

struct fair_job *fair_next(const struct fair_queue *queue, uint32_t slots, uint32_t spare_slots,
                           struct fair_job **ret_displaced)
{
    uint32_t used = queue->running[false] + queue->running[true];
    bool retries_are_full = queue->running[true] >= slots / 2;
    const bool has_room[2] = {used < slots, used < slots && !retries_are_full};
    const struct fair_account *next = first_account(queue, FAIR_BY_TURN, has_room[0], has_room[1]);
    struct fair_job *displaced = NULL;
    for (size_t i = 0; i < ARRAY_LEN(has_room); i++) {
        bool is_retry = i != 0;
        const struct fair_account *least =
            first_account(queue, FAIR_BY_FEWEST, !is_retry, is_retry);
        if (has_room[i] || least == NULL || (next != NULL && next->turn < least->turn)) {
            continue;
        }
        const struct fair_account *most =
            first_account(queue, FAIR_BY_MOST, !is_retry || !retries_are_full, true);
        uint32_t all_slots = slots + spare_slots;
        if (ret_displaced != NULL && most != NULL && most->held >= least->held + 2) {
            next = least;
            displaced = most->running;
        } else if (least->held == 0 && used < all_slots &&
                   (!is_retry || queue->running[true] < all_slots / 2)) {
            next = least;
            displaced = NULL;
        }
    }
    if (ret_displaced != NULL) {
        *ret_displaced = displaced;
    }
    return next != NULL ? next->waiting : NULL;
}

void fair_start(struct fair_queue *queue, struct fair_job *job)
{
    fair_start_costly(queue, job, 1);
}

void fair_start_costly(struct fair_queue *queue, struct fair_job *job, uint32_t cost)
{
    struct fair_account *account = job->account;
    DL_DELETE(account->waiting, job);
    DL_PREPEND(account->running, job);
    job->is_running = true;
    account->held++;
    account->turn = ++queue->turn + cost - 1;
    queue->running[account->is_retry]++;
    rank_account(queue, account);
}

void fair_remove(struct fair_queue *queue, struct fair_job *job)
{
    struct fair_account *account = job->account;
    if (account == NULL) {
        return;
    }
    struct fair_job **list = job->is_running ? &account->running : &account->waiting;
    DL_DELETE(*list, job);
    account->held -= job->is_running;
    queue->running[account->is_retry] -= job->is_running;
    *job = (struct fair_job){0};
    rank_account(queue, account);
    if (account->waiting == NULL && account->running == NULL) {
        HASH_DEL(queue->accounts[account->is_retry], account);
        mem_free(account);
    }
}
