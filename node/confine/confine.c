/*
 * Holds the plan's list of paths, and reports what is in force.
 */
#include "node/confine/confine_int.h"

#include "node/base/log.h"
#include "node/base/mem.h"

#include <errno.h>
#include <linux/capability.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

struct confine_status confine_outcome;

void confine_plan_add(struct confine_plan *plan, const char *source, const char *path,
                      enum confine_use use)
{
    if (path != NULL && *path != '\0') {
        plan->paths = mem_grow(plan->paths, plan->count + 1, sizeof(*plan->paths));
        plan->paths[plan->count++] = (struct confine_path){mem_strdup(path), source, use};
    }
}

void confine_plan_deinit(struct confine_plan *plan)
{
    for (size_t i = 0; i < plan->count; i++) {
        mem_free(plan->paths[i].path);
    }
    mem_free(plan->paths);
    *plan = (struct confine_plan){0};
}

void confine_set_unavailable(struct confine_mechanism *mechanism, const char *call, int error)
{
    const char *cause = strerror(error);
    if (error == ENOSYS || error == EINVAL) {
        cause = "the kernel lacks it, or an outer filter hides it";
    } else if (error == EPERM) {
        cause = "an outer filter forbids it";
    } else if (error == EOPNOTSUPP) {
        cause = "the kernel was started without it";
    }
    mechanism->state = CONFINE_UNAVAILABLE;
    (void)snprintf(mechanism->reason, sizeof(mechanism->reason), "%s: %s", call, cause);
}

void confine_status(struct confine_status *ret_status)
{
    *ret_status = confine_outcome;
    ret_status->capabilities = confine_permitted();
    ret_status->has_surplus =
        (ret_status->capabilities & ~CAPABILITY_BIT(CAP_NET_BIND_SERVICE)) != 0;
    ret_status->is_root = geteuid() == 0;
    ret_status->no_new_privileges = prctl(PR_GET_NO_NEW_PRIVS, 0UL, 0UL, 0UL, 0UL) == 1;
    if (!ret_status->has_surplus) {
        ret_status->surplus_reason[0] = '\0';
    }
}

void confine_log_gaps(void)
{
    struct confine_status status;
    confine_status(&status);
    if (status.has_surplus) {
        log_warn("the process keeps surplus capabilities", "reason=\"%s\"", status.surplus_reason);
    }
    if (status.filter.state == CONFINE_UNAVAILABLE) {
        log_warn("the system call filter is not in force", "reason=\"%s\"", status.filter.reason);
    }
    if (status.landlock.state == CONFINE_UNAVAILABLE) {
        log_warn("Landlock is not in force", "reason=\"%s\"", status.landlock.reason);
    }
}
