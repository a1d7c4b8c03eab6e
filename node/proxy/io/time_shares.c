/*
 * Deficit round robin over the events of tenants; see the header.
 */
#include "node/proxy/io/time_shares.h"

#include "node/base/crash_subject.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/proxy/io/poller.h"

#include <utlist.h>

enum { DEBT_MAX_NS = 2 * TIME_SHARE_MAX_NS, NS_PER_MS = 1000 * 1000 };

struct time_entry {
    UT_hash_handle hh;
    struct poller_item *item;
    struct time_account *account;
    struct time_entry *prev, *next; /* in the account's queue, while `events` is not 0 */
    uint32_t events;
};

struct time_account {
    UT_hash_handle hh;
    uint64_t tenant;
    size_t users;      /* entries, and a round that has it in its list */
    int64_t credit_ns; /* negative: its events have taken longer than its share */
    struct time_entry *queue;
    struct time_account *prev, *next; /* prev is NULL outside of time_shares.waiting */
};

static struct time_account *account_get(struct time_shares *shares, uint64_t tenant)
{
    struct time_account *account = NULL;
    HASH_FIND(hh, shares->accounts, &tenant, sizeof(tenant), account);
    if (account == NULL) {
        account = mem_new(sizeof(*account));
        account->tenant = tenant;
        HASH_ADD(hh, shares->accounts, tenant, sizeof(tenant), account);
    }
    account->users++;
    return account;
}

static void account_put(struct time_shares *shares, struct time_account *account)
{
    if (--account->users == 0) {
        HASH_DEL(shares->accounts, account);
        mem_free(account);
    }
}

static void charge(struct time_account *account, uint64_t used_ns)
{
    account->credit_ns = MAX(account->credit_ns - (int64_t)used_ns, (int64_t)-DEBT_MAX_NS);
}

static struct time_entry *entry_find(const struct time_shares *shares,
                                     const struct poller_item *item)
{
    struct time_entry *entry = NULL;
    HASH_FIND_PTR(shares->entries, &item, entry);
    return entry;
}

static void entry_free(struct time_shares *shares, struct time_entry *entry)
{
    if (entry->events != 0) {
        DL_DELETE(entry->account->queue, entry);
    }
    account_put(shares, entry->account);
    HASH_DEL(shares->entries, entry);
    mem_free(entry);
}

void time_shares_forget(struct time_shares *shares, const struct poller_item *item)
{
    struct time_entry *entry = entry_find(shares, item);
    if (entry != NULL) {
        entry_free(shares, entry);
    }
    if (shares->running == item) {
        shares->running = NULL;
    }
}

void time_shares_assign(struct time_shares *shares, struct poller_item *item, uint64_t tenant)
{
    struct time_entry *entry = mem_new(sizeof(*entry));
    entry->item = item;
    entry->account = account_get(shares, tenant);
    HASH_ADD_PTR(shares->entries, item, entry);
}

/* A connection belongs to the tenant for which it worked last. An event that works for none, such
 * as the rest of a request head, changes nothing. `entry` is the item's, or NULL. */
static void run_event(struct time_shares *shares, struct poller_item *item,
                      struct time_entry *entry, uint32_t events)
{
    shares->running = item;
    shares->tenant = 0;
    shares->is_connection = false;
    item->on_events(item, events);
    crash_attribute(0);
    if (shares->running == NULL || !shares->is_connection || shares->tenant == 0 ||
        (entry != NULL && (entry->account->tenant == shares->tenant || entry->events != 0))) {
        return;
    }
    if (entry == NULL) {
        time_shares_assign(shares, item, shares->tenant);
    } else {
        account_put(shares, entry->account);
        entry->account = account_get(shares, shares->tenant);
    }
}

void time_shares_submit(struct time_shares *shares, struct poller_item *item, uint32_t events)
{
    struct time_entry *entry = entry_find(shares, item);
    if (entry == NULL) {
        run_event(shares, item, NULL, events);
        return;
    }
    struct time_account *account = entry->account;
    if (entry->events == 0) {
        DL_APPEND(account->queue, entry);
    }
    entry->events |= events;
    if (account->prev == NULL) {
        account->users++;
        DL_APPEND(shares->waiting, account);
    }
}

/* Returns the time at its end. */
static uint64_t run_queue(struct time_shares *shares, struct time_account *account, uint64_t now_ns)
{
    while (account->queue != NULL && account->credit_ns > 0) {
        struct time_entry *entry = account->queue;
        uint32_t events = entry->events;
        DL_DELETE(account->queue, entry);
        entry->events = 0;
        run_event(shares, entry->item, entry, events);
        uint64_t start_ns = now_ns;
        now_ns = shares->clock_ns();
        charge(account, now_ns - start_ns);
    }
    return now_ns;
}

void time_shares_run(struct time_shares *shares, void (*finish)(void *ctx), void *ctx)
{
    uint64_t now_ns = shares->clock_ns();
    /* Work of no known tenant is never queued. It must not starve the queues, so each of them gets
     * as much time as that work has taken since the last round. */
    uint64_t others_ns = shares->round_end_ns != 0 ? now_ns - shares->round_end_ns : 0;
    int64_t share_ns =
        (int64_t)MIN(MAX(others_ns, (uint64_t)TIME_SHARE_NS), (uint64_t)TIME_SHARE_MAX_NS);
    for (struct time_account *account = shares->waiting, *next; account != NULL; account = next) {
        account->credit_ns = MIN(account->credit_ns, (int64_t)0) + share_ns;
        uint64_t events_end_ns = run_queue(shares, account, now_ns);
        finish(ctx);
        now_ns = shares->clock_ns();
        charge(account, now_ns - events_end_ns);
        next = account->next;
        if (account->queue == NULL) {
            DL_DELETE(shares->waiting, account);
            account->prev = NULL;
            account_put(shares, account);
        }
    }
    shares->round_end_ns = shares->waiting != NULL ? now_ns : 0;
    if (shares->waiting != NULL) {
        shares->behind_ns = now_ns;
    } else if (now_ns - shares->behind_ns > (uint64_t)TIME_SHARES_CALM_MS * NS_PER_MS) {
        time_shares_deinit(shares);
    }
}

void time_shares_engage(struct time_shares *shares)
{
    shares->is_on = true;
    shares->behind_ns = shares->clock_ns();
}

void time_shares_deinit(struct time_shares *shares)
{
    HASH_FREE_ALL(shares->entries, mem_free);
    HASH_FREE_ALL(shares->accounts, mem_free);
    shares->waiting = NULL;
    shares->is_on = false;
}
