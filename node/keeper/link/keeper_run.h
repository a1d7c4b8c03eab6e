/*
 * A command that the keeper runs for the node. Thread: any one for each run.
 */
#ifndef SKEIN_NODE_KEEPER_LINK_KEEPER_RUN_H
#define SKEIN_NODE_KEEPER_LINK_KEEPER_RUN_H

#include "node/keeper/request.h"

struct keeper_run {
    int fd; /* -1: it has ended */
    uint64_t deadline_ms;
    struct program_result result;
};

/* A failure to start is reported by keeper_run_poll, like any other. */
void keeper_run_start(struct keeper_run *run, const struct keeper_request *request,
                      uint32_t timeout_ms);

/* Returns true once the command has ended; run->result is valid then. It never blocks. */
bool keeper_run_poll(struct keeper_run *run);

/* Has the command killed. Keep polling. */
void keeper_run_cancel(const struct keeper_run *run);

/* Has the command killed, and waits briefly for its end. */
void keeper_run_close(struct keeper_run *run);

#endif
