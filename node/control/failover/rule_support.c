/*
 * Has the keeper try the nf_tables rules, for each IP family in use, until they work once.
 */
#include "node/control/failover/rule_support.h"

#include "node/base/fd_message.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/keeper/link/keeper_link.h"

#include <stdio.h>

enum { RETRY_MIN_MS = 2000, RETRY_MAX_MS = 300000, TRIAL_MS = 60000 };

struct family_support {
    uint64_t due_ms;   /* of the next trial; UINT64_MAX after a success */
    uint64_t retry_ms; /* 0 unless the last trial has failed */
    struct err_info error;
};

struct rule_support {
    struct control *control;
    struct family_support families[2]; /* IPv4 and IPv6 */
    bool is_running;

    /* The thread pool owns these while is_running. */
    uv_work_t work;
    sa_family_t family;
    int rc;
    struct err_info error;
};

static struct family_support *of_family(struct rule_support *support, sa_family_t family)
{
    return &support->families[family == AF_INET6];
}

static bool needs_rules(const struct vip_entry *entry)
{
    return entry->able && !entry->anycast;
}

static void run_trial(uv_work_t *work)
{
    struct rule_support *support = work->data;
    const struct keeper_request request = {.type = KEEPER_RULE_TRIAL,
                                           .address.sa.sa_family = support->family};
    struct keeper_response response;
    int fd = keeper_send_mt(&request, NULL, 0, &response.err);
    support->rc = fd >= 0 ? keeper_receive_mt(fd, TRIAL_MS, &response) : RC_CLOSED;
    support->error = response.err;
    fds_close(&fd, 1);
}

static void on_trial_done(uv_work_t *work, int status UNUSED)
{
    struct rule_support *support = work->data;
    struct family_support *family = of_family(support, support->family);
    const char *name = support->family == AF_INET ? "IPv4" : "IPv6";
    support->is_running = false;
    if (support->rc == RC_CLOSED) {
        return; /* that says nothing about the kernel; the next build of the set tries again */
    }
    support->control->vips->facts_changed = support->control->vips->world_changed = true;
    if (support->rc == RC_OK) {
        log_info("the kernel can pass connections between nodes", "family=%s", name);
        *family = (struct family_support){.due_ms = UINT64_MAX};
    } else {
        if (family->retry_ms == 0) {
            log_warn("the kernel cannot pass connections between nodes", "family=%s reason=\"%s\"",
                     name, support->error.text);
        }
        family->error = support->error;
        family->retry_ms = MIN(2 * family->retry_ms + RETRY_MIN_MS, (uint64_t)RETRY_MAX_MS);
        family->due_ms = time_mono_ms() + family->retry_ms;
    }
    rule_support_check(support); /* the other family may be waiting */
}

void rule_support_check(struct rule_support *support)
{
    struct control *control = support->control;
    const struct vips *vips = control->vips;
    for (size_t i = 0; i < vips->set.count && vips->thread != NULL && !support->is_running; i++) {
        const struct vip_entry *entry = &vips->set.entries[i];
        sa_family_t family = entry->addr.sa.sa_family;
        if (needs_rules(entry) && of_family(support, family)->due_ms <= vips->set_ms) {
            support->family = family;
            support->is_running =
                uv_queue_work(&control->loop, &support->work, run_trial, on_trial_done) == 0;
        }
    }
}

bool rule_support_is_pending(const struct vips *vips, const struct vip_entry *entry)
{
    /* After an upgrade in place or a change from Anycast, the node has clients that cannot wait. */
    return of_family(vips->rule_support, entry->addr.sa.sa_family)->due_ms == 0 &&
           vips->legacy == NULL && entry->state.bridge_until_ms == 0;
}

bool rule_support_problem(const struct vips *vips, const struct vip_entry *entry,
                          char out[VIPS_PROBLEM_MAX])
{
    const struct family_support *family = of_family(vips->rule_support, entry->addr.sa.sa_family);
    if (!needs_rules(entry) || family->retry_ms == 0) {
        return false;
    }
    (void)snprintf(out, VIPS_PROBLEM_MAX,
                   "%.40s %s: its kernel rejects the nf_tables rules (%.64s); it needs "
                   "CAP_NET_ADMIN, Linux 5.12 and the nftables modules",
                   vips->control->settings->node_name,
                   entry->is_shared ? "cannot share the address"
                                    : "may reset connections in a planned move",
                   family->error.text);
    return true;
}

struct rule_support *rule_support_new(struct control *control)
{
    struct rule_support *support = mem_new(sizeof(*support));
    support->control = control;
    support->work.data = support;
    return support;
}

void rule_support_free(struct rule_support *support)
{
    mem_free(support);
}
