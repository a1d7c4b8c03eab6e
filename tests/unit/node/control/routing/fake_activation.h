/*
 * The data plane's activation checks, for tests that replace the data plane.
 */
#ifndef SKEIN_TESTS_UNIT_NODE_CONTROL_ROUTING_FAKE_ACTIVATION_H
#define SKEIN_TESTS_UNIT_NODE_CONTROL_ROUTING_FAKE_ACTIVATION_H

#include "node/proxy/api/proxy.h"
#include "node/proxy/api/proxy_transaction.h"

#include <string.h>

/* Rejects a rule for the path /rejected, unless it has no targets. */
int proxy_rule_check(struct proxy *proxy, const struct proxy_rule *rule, struct err_info *err)
{
    (void)proxy;
    return strcmp(rule->path, "/rejected") == 0 && rule->target_count > 0
               ? err_set(err, RC_INVALID, "bad rule")
               : RC_OK;
}

int proxy_defaults_check(struct proxy *proxy, const struct proxy_defaults *defaults,
                         struct err_info *err)
{
    (void)proxy;
    (void)defaults;
    (void)err;
    return RC_OK;
}

void proxy_begin(struct proxy *proxy)
{
    (void)proxy;
}

void proxy_commit(struct proxy *proxy)
{
    (void)proxy;
}

/* Of all backends. */
static struct {
    uint32_t usable, available;
    bool panics;
} fake_availability;

bool backend_availability(const struct backend *one, uint32_t *ret_usable, uint32_t *ret_available)
{
    (void)one;
    *ret_usable = fake_availability.usable;
    *ret_available = fake_availability.available;
    return fake_availability.panics;
}

#endif
