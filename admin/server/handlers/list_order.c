/*
 * Pages of sorted lists. A position is the text "KEY ID", and positions compare as strings. The
 * position of a page's last object is the continue value, so concurrent writes shift no page.
 */
#include "admin/server/handlers/handlers.h"

#include "admin/server/problem.h"
#include "node/base/mem.h"
#include "proto/codec/json.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { PAGE_DEFAULT = 100, PAGE_MAX = 1000 };

enum sort_key {
    BY_NAME = 0,
    BY_HOST,
    BY_BACKEND,
    BY_PORT,
    BY_READY,
    BY_ROUTES,
    BY_EXPIRES,
    BY_MODIFIED,
    BY_TROUBLED,
    SORT_KEYS
};

struct list_order {
    enum sort_key key;
    bool descending;
    const char *after; /* borrowed from the query; NULL: the first page */
    uint64_t limit;
    uint64_t total;
    uint64_t offset; /* objects on earlier pages */
    size_t count;
    size_t next;
    char *page[PAGE_MAX];
};

/* Arbitrary fields are not sortable, because their order would reveal secrets. */
static const char *const key_names[] = {
    [BY_NAME] = "name",       [BY_HOST] = "host",         [BY_BACKEND] = "backend",
    [BY_PORT] = "port",       [BY_READY] = "ready",       [BY_ROUTES] = "routes",
    [BY_EXPIRES] = "expires", [BY_MODIFIED] = "modified", [BY_TROUBLED] = "troubled",
};

/* Writes 20 digits and returns their end. */
static char *put_number(char *out, uint64_t number)
{
    enum { DIGITS = 20 };
    memset(out, '0', DIGITS);
    for (char *digit = out + DIGITS; number > 0; number /= 10) {
        *--digit = (char)('0' + number % 10);
    }
    return out + DIGITS;
}

static char *put_key(char *out, enum sort_key key, const struct summary *summary)
{
    switch (key) {
    case BY_HOST:
        return stpcpy(out, summary_text(summary, SUMMARY_HOST));
    case BY_BACKEND:
        return stpcpy(out, summary_text(summary, SUMMARY_TARGET));
    case BY_PORT:
        return put_number(out, summary->port);
    case BY_READY:
        return put_number(out, summary->ready);
    case BY_ROUTES:
        return put_number(out, summary->routes);
    case BY_EXPIRES:
        return put_number(out, summary->expires_ms);
    case BY_MODIFIED:
        return put_number(out, summary->modified_hlc);
    case BY_TROUBLED:
        return put_number(out, summary_is_troubled(summary));
    case BY_NAME:
    case SORT_KEYS:
        break;
    }
    return out;
}

int list_order_read(const struct query *query, struct list_order **ret_order, struct err_info *err)
{
    const char *sort = query_find(query, "sort");
    *ret_order = NULL;
    if (sort == NULL) {
        return RC_OK;
    }
    struct list_order order = {.descending = sort[0] == '-',
                               .after = query_find(query, "continue"),
                               .limit = PAGE_DEFAULT};
    while (order.key < SORT_KEYS && strcmp(sort + order.descending, key_names[order.key]) != 0) {
        order.key++;
    }
    if (order.key == SORT_KEYS) {
        return err_set(err, RC_INVALID,
                       "sort: expected name, host, backend, port, ready, routes, expires, modified "
                       "or troubled, with a leading '-' for descending order");
    }
    if (order.after != NULL && strchr(order.after, ' ') == NULL) {
        return err_set(err, RC_INVALID,
                       "continue: expected the value from a previous response with the same sort");
    }
    int rc = query_number(query, "limit", 1, PAGE_MAX, &order.limit, err);
    if (rc == RC_OK) {
        *ret_order = mem_dup(&order, sizeof(order));
    }
    return rc;
}

void list_order_free(struct list_order *order)
{
    for (size_t i = 0; order != NULL && i < order->count; i++) {
        mem_free(order->page[i]);
    }
    mem_free(order);
}

static bool precedes(const struct list_order *order, const char *left, const char *right)
{
    int difference = strcmp(left, right);
    return order->descending ? difference > 0 : difference < 0;
}

void list_order_add(struct list_order *order, const struct summary *summary)
{
    order->total++;
    if (order->key == BY_NAME && !order->descending && order->count == order->limit) {
        return; /* summaries arrive in this order */
    }
    char position[SUMMARY_KEY_MAX + 1 + OBJECT_ID_MAX + 1];
    char *end = put_key(position, order->key, summary);
    *end = ' ';
    (void)stpcpy(end + 1, summary_text(summary, SUMMARY_ID));
    if (order->after != NULL && !precedes(order, order->after, position)) {
        order->offset++;
        return;
    }
    if (order->count == order->limit && !precedes(order, position, order->page[order->count - 1])) {
        return;
    }
    size_t low = 0;
    for (size_t high = order->count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (precedes(order, position, order->page[middle])) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    if (order->count == order->limit) {
        mem_free(order->page[--order->count]);
    }
    memmove(&order->page[low + 1], &order->page[low], (order->count++ - low) * sizeof(char *));
    order->page[low] = mem_strdup(position);
}

const char *list_order_next(struct list_order *order)
{
    return order->next < order->count ? strchr(order->page[order->next++], ' ') + 1 : NULL;
}

void list_order_put_members(const struct list_order *order, struct buf *out)
{
    (void)buf_printf(out, ",\"total\":%" PRIu64 ",\"offset\":%" PRIu64, order->total,
                     order->offset);
    if (order->offset + order->count < order->total) {
        json_t *token = problem_string(order->page[order->count - 1]);
        char *text = json_text(token, 0);
        (void)buf_printf(out, ",\"continue\":%s", text);
        mem_free(text);
        json_decref(token);
    }
}
