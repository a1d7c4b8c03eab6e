/*
 * What claims of virtual addresses do to the machine, for fuzz targets: nothing, and it succeeds.
 */
#ifndef SKEIN_TESTS_FUZZ_CLAIM_OPS_H
#define SKEIN_TESTS_FUZZ_CLAIM_OPS_H

#include "node/base/check.h"
#include "node/vip/claims/claim_wire.h"

static void on_send(void *ctx, uint64_t to, const struct claim_msg *msg)
{
    uint8_t bytes[CLAIM_WIRE_MAX];
    (void)ctx;
    (void)to;
    ASSERT(claim_wire_encode(msg, bytes) <= sizeof(bytes));
}

static int on_hold(void *ctx, uint64_t key, uint64_t from)
{
    (void)from;
    (void)ctx;
    (void)key;
    return RC_OK;
}

static void on_drop(void *ctx, uint64_t key, bool quiet)
{
    (void)ctx;
    (void)key;
    (void)quiet;
}

static void on_key(void *ctx, uint64_t key)
{
    (void)ctx;
    (void)key;
}

static void on_check(void *ctx, uint64_t key, uint64_t check)
{
    (void)ctx;
    (void)key;
    (void)check;
}

static void on_wills(void *ctx)
{
    (void)ctx;
}

static void on_event(void *ctx, enum claim_event event, uint64_t key, uint64_t other,
                     enum claim_problem problem)
{
    (void)ctx;
    (void)event;
    (void)key;
    (void)other;
    (void)problem;
}

static enum claim_cost on_cost(void *ctx UNUSED, uint64_t key UNUSED, uint64_t to UNUSED)
{
    return CLAIM_COST_FORWARDING;
}

static bool on_forward(void *ctx UNUSED, uint64_t key UNUSED, uint64_t from UNUSED)
{
    return true;
}

static const struct claim_ops claim_ops = {
    .cost = on_cost,
    .forward = on_forward,
    .send = on_send,
    .hold = on_hold,
    .drop = on_drop,
    .announce = on_key,
    .probe = on_check,
    .reach = on_check,
    .changed = on_key,
    .wills = on_wills,
    .event = on_event,
};

#endif
