/*
 * Settings.mergeSlashes: merges repeated slashes before the route is matched. It edits the received
 * head in place, so that matching, every later filter and the endpoint see the same path.
 */
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"

#include <string.h>

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    if (from->settings->merge_slashes) {
        *ret_config = unconst(from->settings);
    }
    return RC_OK;
}

static enum reason on_arrival(struct filter *filter)
{
    struct h1_head *head = filter->request->message.head;
    char *bytes = unconst(filter->request->message.bytes);
    char *path = bytes + head->path.off;
    if (memmem(path, head->path.len, "//", 2) == NULL) {
        return REASON_NONE;
    }
    uint16_t len = (uint16_t)uri_merge_slashes(path, head->path.len);
    uint16_t removed = (uint16_t)(head->path.len - len);
    /* The query follows the path in one span, so it moves too. */
    size_t end = (size_t)head->target.off + head->target.len;
    memmove(path + len, path + head->path.len, end - head->path.off - head->path.len);
    head->path.len = len;
    head->query.off = (uint16_t)(head->query.off - removed);
    head->target.len = (uint16_t)(head->target.len - removed);
    FILTER_STEP(filter->exchange, "Settings.mergeSlashes changes the path to %.*s", (int)len, path);
    return REASON_NONE;
}

FILTER(merge_slashes) = {
    .name = "Settings.mergeSlashes",
    .compile = compile,
    .on = {[FILTER_ARRIVAL] = on_arrival},
};
