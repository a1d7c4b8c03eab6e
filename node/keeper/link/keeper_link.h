/*
 * The node's end of its keeper: starts it, sends it requests, and replaces it if it ends or hangs.
 * A process has one keeper. Thread: the control thread, except for functions that end in _mt.
 */
#ifndef SKEIN_NODE_KEEPER_LINK_KEEPER_LINK_H
#define SKEIN_NODE_KEEPER_LINK_KEEPER_LINK_H

#include "node/keeper/keeper.h"
#include "node/keeper/request.h"

/* ---- the processes ---- */

/*
 * Forks the spawner, and returns the socket that leads to it, or -1. Call it before the first
 * thread starts, and before the process gives up its capabilities.
 */
int keeper_fork_spawner(const struct keeper_config *config);

/* Takes that socket over, and has the first keeper started. Call it before the first request. */
void keeper_open(int spawner_fd);

/* Ends both processes, and waits briefly for their exit. */
void keeper_close(void);

enum keeper_state {
    KEEPER_LOST = 0, /* it has ended, and has no replacement yet */
    KEEPER_RUNNING,
    KEEPER_SILENT, /* it has not responded for two ticks */
};

struct keeper_status {
    enum keeper_state state;
    bool has_spawner; /* without it, only an upgrade in place or a restart brings a new keeper */
    uint64_t replacements;
    uint64_t replaced_ms;
};

struct keeper_status keeper_status(void);

/* Call once a second. A silent keeper is spared while its heartbeat thread still runs. */
void keeper_tick(bool has_heartbeats);

/* Kills the keeper and starts another one, unless the last replacement is too recent. */
void keeper_replace(const char *reason);

/* ---- requests ---- */

/*
 * Sends a request with further descriptors, and returns the socket for its response, or -1 with the
 * reason. It never blocks.
 */
int keeper_send_mt(const struct keeper_request *request, const int *fds, size_t count,
                   struct err_info *err);

/*
 * Waits for the response, and returns its code. RC_TIMEOUT: none has come. RC_CLOSED: the keeper
 * has ended. ret_response->err has the reason of any failure.
 */
MUST_CHECK int keeper_receive_mt(int fd, int timeout_ms, struct keeper_response *ret_response);

/*
 * Both steps, for requests that take microseconds. After a timeout, further calls fail immediately
 * until the keeper responds, so a frozen keeper delays the control thread only once.
 */
MUST_CHECK int keeper_call(const struct keeper_request *request, int fd,
                           struct keeper_response *ret_response);

/* Lifts the system's limit from the buffers of a UDP socket. For a flow, no thread waits. */
void keeper_enlarge_listener(int fd, int bytes);
void keeper_enlarge_flow_mt(int fd, int bytes);

#endif
