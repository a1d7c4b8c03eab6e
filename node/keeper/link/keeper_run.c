/*
 * The response to a command's request is its result; see keeper_run.h.
 */
#include "node/keeper/link/keeper_run.h"

#include "node/base/fd_message.h"
#include "node/base/timesrc.h"
#include "node/keeper/link/keeper_link.h"

#include <stdio.h>

enum {
    GRACE_MS = 15000, /* after the timeout, for a keeper that hangs and cannot be replaced */
    CLOSE_MS = 250,
};

static void fail(struct keeper_run *run, const struct err_info *err)
{
    run->result.outcome = PROGRAM_FAILED;
    (void)snprintf(run->result.text, sizeof(run->result.text), "%s", err->text);
}

void keeper_run_start(struct keeper_run *run, const struct keeper_request *request,
                      uint32_t timeout_ms)
{
    struct err_info err = {0};
    *run = (struct keeper_run){.fd = keeper_send_mt(request, NULL, 0, &err),
                               .deadline_ms = time_mono_ms() + timeout_ms + GRACE_MS};
    if (run->fd < 0) {
        fail(run, &err);
    }
}

static bool await_result(struct keeper_run *run, int timeout_ms)
{
    struct keeper_response response;
    if (run->fd < 0) {
        return true;
    }
    int rc = keeper_receive_mt(run->fd, timeout_ms, &response);
    if (rc == RC_TIMEOUT && time_mono_ms() < run->deadline_ms) {
        return false;
    }
    if (rc == RC_OK) {
        run->result = response.command;
    } else {
        fail(run, &response.err);
    }
    fds_close(&run->fd, 1);
    return true;
}

bool keeper_run_poll(struct keeper_run *run)
{
    return await_result(run, 0);
}

void keeper_run_cancel(const struct keeper_run *run)
{
    (void)shutdown(run->fd, SHUT_WR); /* fails if it has ended */
}

void keeper_run_close(struct keeper_run *run)
{
    keeper_run_cancel(run);
    run->deadline_ms = 0;
    (void)await_result(run, CLOSE_MS);
}
