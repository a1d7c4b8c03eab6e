/*
 * Wishes of workers; see wish.h.
 */
#include "node/proxy/worker/wish.h"

#include "node/base/mem.h"
#include "node/proxy/worker/proxy_int.h"

#include <utlist.h>

/* All of one worker that wish for the same. */
struct wish_group {
    UT_hash_handle hh; /* by what, in worker->wishes */
    struct proxy_wish what;
    struct wish *waiting;
    bool answering; /* not in the table any more; who answers ends it */
};

struct wish_item {
    struct wish_item *prev;
    struct wish_item *next;
    struct proxy_wish what;
};

/* ---- waiting ---- */

static void group_end(struct worker *worker, struct wish_group *group)
{
    HASH_DEL(worker->wishes, group);
    mem_free(group);
}

/* Without a look at its group. */
static void unlink_wish(struct wish *wish)
{
    DL_DELETE(wish->group->waiting, wish);
    wish->group = NULL;
    wish->worker->wish_count--;
    wheel_clear(&wish->worker->io.wheel, &wish->timer);
}

void wish_cancel(struct wish *wish)
{
    struct wish_group *group = wish->group;
    if (group == NULL) {
        return;
    }
    unlink_wish(wish);
    if (group->waiting == NULL && !group->answering) {
        group_end(wish->worker, group); /* an answer finds nobody */
    }
}

bool wish_await(struct worker *worker, struct wish *wish, const struct proxy_wish *what,
                uint32_t timeout_ms)
{
    if (worker->wish_count >= WISHES_MAX || worker->stopping) {
        return false;
    }
    struct proxy_wish key = {.port = what->port, .is_udp = what->is_udp}; /* no padding */
    memcpy(key.host, what->host, strnlen(what->host, sizeof(key.host) - 1));
    struct wish_group *group = NULL;
    HASH_FIND(hh, worker->wishes, &key, sizeof(key), group);
    if (group == NULL) {
        group = mem_new(sizeof(*group));
        group->what = key;
        HASH_ADD(hh, worker->wishes, what, sizeof(group->what), group);
    }
    wish->worker = worker;
    wish->group = group;
    wish->timer = (struct wheel_entry){.kind = WHEEL_WISH};
    DL_APPEND(group->waiting, wish);
    worker->wish_count++;
    worker_deadline(worker, &wish->timer, timeout_ms);
    return true;
}

bool wish_make(struct worker *worker, struct wish *wish, const struct proxy_wish *what)
{
    struct wish_box *box = worker->proxy->wishes;
    if (box == NULL || !wish_await(worker, wish, what, WISH_MS)) {
        return false;
    }
    if (wish->group->waiting == wish) {
        wish_box_put_mt(box, &wish->group->what);
    }
    return true;
}

void wish_timeout(struct wheel_entry *entry)
{
    struct wish *wish = CONTAINER_OF(entry, struct wish, timer);
    wish_cancel(wish);
    wish->on_answer(wish, false);
}

void wish_mail(struct worker *worker, const void *arg)
{
    const struct wish_mail *message = arg;
    struct wish_group *group = NULL;
    HASH_FIND(hh, worker->wishes, &message->what, sizeof(message->what), group);
    if (group == NULL) {
        return;
    }
    HASH_DEL(worker->wishes, group); /* who wishes for the same from here on asks anew */
    group->answering = true;
    while (group->waiting != NULL) {
        struct wish *wish = group->waiting;
        unlink_wish(wish);
        wish->on_answer(wish, message->served);
        worker_settle(worker);
    }
    mem_free(group);
}

void wish_stop(struct worker *worker)
{
    struct wish_group *group, *next;
    HASH_ITER (hh, worker->wishes, group, next) {
        while (group->waiting != NULL) {
            unlink_wish(group->waiting);
        }
        group_end(worker, group);
    }
}

/* ---- between the threads ---- */

void wish_box_init(struct wish_box *box, void (*told)(void *ctx), void *ctx)
{
    *box = (struct wish_box){.told = told, .ctx = ctx};
    int rc = pthread_mutex_init(&box->lock, NULL);
    ASSERT(rc == 0);
}

void wish_box_deinit(struct wish_box *box)
{
    struct wish_item *item, *next;
    DL_FOREACH_SAFE (box->items, item, next) {
        mem_free(item);
    }
    (void)pthread_mutex_destroy(&box->lock); /* nobody holds it */
}

void wish_box_put_mt(struct wish_box *box, const struct proxy_wish *what)
{
    struct wish_item *item = mem_new(sizeof(*item));
    item->what = *what;
    (void)pthread_mutex_lock(&box->lock); /* an ordinary mutex, held by nobody here */
    struct wish_item *same;
    DL_FOREACH (box->items, same) {
        if (memcmp(&same->what, what, sizeof(*what)) == 0) {
            break;
        }
    }
    bool is_new = same == NULL;
    if (is_new) {
        DL_APPEND(box->items, item);
    }
    (void)pthread_mutex_unlock(&box->lock); /* it is held */
    if (is_new) {
        box->told(box->ctx);
    } else {
        mem_free(item);
    }
}

bool wish_box_take_mt(struct wish_box *box, struct proxy_wish *ret_what)
{
    (void)pthread_mutex_lock(&box->lock); /* as above */
    struct wish_item *item = box->items;
    if (item != NULL) {
        DL_DELETE(box->items, item);
        *ret_what = item->what;
    }
    (void)pthread_mutex_unlock(&box->lock); /* it is held */
    mem_free(item);
    return item != NULL;
}
