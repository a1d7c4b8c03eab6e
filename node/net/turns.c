/*
 * The loop tells how long it has waited; the rest of the time somebody held it.
 */
#include "node/net/turns.h"

#include "node/base/check.h"

static const uint32_t bounds_ms[DURATION_BOUNDS_MAX] = {1, 5, 20, 50, 100, 250, 1000};

void turns_init(struct turns *turns, uv_loop_t *loop)
{
    *turns = (struct turns){.end_ns = uv_hrtime()};
    int status = uv_loop_configure(loop, UV_METRICS_IDLE_TIME);
    ASSERT(status == 0); /* fails only where it is not known */
}

void turns_count(struct turns *turns, uint64_t held_ns)
{
    duration_counts_add(&turns->held, bounds_ms, held_ns);
}

void turns_end(struct turns *turns, const uv_loop_t *loop)
{
    uint64_t now_ns = uv_hrtime();
    uint64_t idle_ns = uv_metrics_idle_time(unconst(loop)); /* only reads it */
    uint64_t passed_ns = now_ns - turns->end_ns;
    uint64_t held_ns = passed_ns - MIN(passed_ns, idle_ns - turns->idle_ns);
    turns->end_ns = now_ns;
    turns->idle_ns = idle_ns;
    turns_count(turns, held_ns);
}

void turns_format(const struct turns *turns, const char *name, const char *help, struct buf *out)
{
    text_durations(out, name, help, bounds_ms, &turns->held);
}
