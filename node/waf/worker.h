/*
 * The loader process, which holds the rule set, and the worker processes that it forks.
 *
 * The loader sends the number of rules on WAF_LOADER_FD. It then forks a worker for each socket
 * that it receives there. A worker reads a uint32_t length and a WafRequest, and writes a waf_reply
 * that ends after its last match. Each process exits when its socket is closed, even during a
 * check.
 */
#ifndef SKEIN_NODE_WAF_WORKER_H
#define SKEIN_NODE_WAF_WORKER_H

#include "node/waf/engine.h"

#define WAF_LOADER_FLAG "--internal-loader"
enum { WAF_LOADER_FD = 3 };

struct waf_reply {
    uint32_t is_last; /* the worker has grown, and exits to return its memory */
    struct waf_result result;
};

static inline size_t waf_reply_size(uint32_t matches)
{
    return offsetof(struct waf_reply, result.matches) + matches * sizeof(struct waf_match);
}

/* Runs the loader and returns the exit code, in the loader and in each worker. */
int waf_loader_run(const char *folder);

/* Asks a loader to fork a worker. Returns the worker's socket, or -1. Does not block. */
int waf_loader_fork(int loader_fd);

#endif
