/*
 * Takes the names for which the workers have paused handshakes, and resumes those when the name has
 * a certificate or will get none soon.
 */
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/ondemand/on_demand_int.h"
#include "node/proxy/worker/proxy_name_certs.h"

#include <string.h>

enum { SLICE_NAMES = 256, WRITE_MS = 5000 };

struct paused_name {
    UT_hash_handle hh;
    uint64_t write_end_ms; /* `ask` has approved it, and the row is expected until then; or 0 */
    bool is_written;       /* the core has taken that row */
    bool needs_check;
    char name[];
};

static struct paused_name *find(const struct on_demand *self, const char *name)
{
    struct paused_name *paused = NULL;
    HASH_FIND_STR(self->paused, name, paused);
    return paused;
}

static void resume(struct on_demand *self, struct paused_name *paused, bool is_refused)
{
    proxy_resume_name(self->control->proxy, paused->name, is_refused);
    HASH_DEL(self->paused, paused);
    mem_free(paused);
}

/* Takes the next step for a name. Returns whether its handshakes have a reason to wait. */
static bool advance(struct on_demand *self, struct paused_name *paused, struct demand_route *route)
{
    const char *name = paused->name;
    if (demand_certificate(self, route->id, name) != 0) {
        return false;
    }
    const struct approval *approval = approval_for(self, route, name);
    if (approval != NULL) {
        if (approval->reported_route == 0) {
            return true; /* the scheduler does not know it yet */
        }
        /* No order begins while `ask` fails to confirm the name. */
        return (!approval->needs_confirmation || route->error == NULL) &&
               (self->scheduler == NULL || !self->scheduler->name_has_failed(self->control, name));
    }
    if (paused->write_end_ms == 0) {
        bool is_asked =
            approvals_limit(self, route) == NULL && ask_begin(route, name, ASK_FOR_HANDSHAKE);
        self->overflows += !is_asked;
        return is_asked;
    }
    paused->is_written = paused->is_written || approval_grant(self, route, name);
    return time_mono_ms() < paused->write_end_ms;
}

static void check(struct on_demand *self, struct paused_name *paused)
{
    struct demand_route *route = demand_route_for(self, paused->name);
    if (route == NULL || !advance(self, paused, route)) {
        resume(self, paused, false);
    }
}

void paused_name_check(struct on_demand *self, const char *name)
{
    struct paused_name *paused = find(self, name);
    if (paused != NULL) {
        paused->needs_check = true;
        self->has_paused_changes = true;
    }
}

void paused_name_take_result(struct on_demand *self, const char *name, enum ask_result result)
{
    struct paused_name *paused = find(self, name);
    if (paused != NULL && result == ASK_APPROVED) {
        paused->write_end_ms = time_mono_ms() + WRITE_MS;
        paused_name_check(self, name);
    } else if (paused != NULL) {
        resume(self, paused, result == ASK_REFUSED);
    }
}

void paused_names_turn(struct on_demand *self)
{
    struct paused_name *paused, *next;
    if (self->has_ticked || self->has_paused_changes) {
        HASH_ITER (hh, self->paused, paused, next) {
            if (self->has_ticked || paused->needs_check) {
                paused->needs_check = false;
                check(self, paused);
            }
        }
    }
    self->has_ticked = self->has_paused_changes = false;
    char name[PROXY_HOST_MAX + 1];
    for (size_t i = 0; i < SLICE_NAMES; i++) {
        if (!proxy_take_name(self->control->proxy, name)) {
            return;
        }
        paused = mem_new(sizeof(*paused) + strlen(name) + 1);
        memcpy(paused->name, name, strlen(name) + 1);
        HASH_ADD_STR(self->paused, name, paused);
        check(self, paused);
    }
    control_wake(self->control, 0);
}

void paused_names_resume_all(struct on_demand *self)
{
    while (self->paused != NULL) {
        resume(self, self->paused, false);
    }
}
