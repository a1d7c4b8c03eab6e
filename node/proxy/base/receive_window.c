/*
 * Measures the rate of a stream, and grants it a window within its share of the worker's budget.
 */
#include "node/proxy/base/receive_window.h"

enum {
    /* Round trips of data in a window. A sender in slow start doubles its rate before it sees the
     * new credit, and the measured rate is up to one round trip old. */
    GAIN = 4,
    ROUND_TRIP_MAX_US = 1000000, /* a peer can make the round trip as long as it likes */
    SAMPLE_MIN_US = 1000,
    NS_PER_US = 1000,
    MEASURE_EVERY_NS = 1000000000,
    SHARES = RECEIVE_BUDGET_BYTES / RECEIVE_CHARGE_MAX,
};

static uint64_t round_trip_us(struct receive_account *account, uint64_t now_ns)
{
    if (now_ns >= account->measure_at_ns) {
        uint32_t measured_us = account->measure_round_trip_us(account);
        account->round_trip_us = MIN(measured_us, (uint32_t)ROUND_TRIP_MAX_US);
        account->measure_at_ns = now_ns + MEASURE_EVERY_NS;
    }
    return account->round_trip_us;
}

/* The wanted size rises within a sample, and falls by at most half at the end of one. */
static void sample_rate(struct receive_window *window, struct receive_account *account,
                        size_t taken, uint64_t now_ns)
{
    uint64_t trip_us = round_trip_us(account, now_ns);
    uint64_t period_us = MAX(trip_us, (uint64_t)SAMPLE_MIN_US);
    uint64_t elapsed_us = (now_ns - window->sample_ns) / NS_PER_US;
    uint64_t bytes = MIN(window->sample_bytes + (uint64_t)taken, (uint64_t)UINT32_MAX / GAIN);
    uint32_t size = (uint32_t)(GAIN * bytes * trip_us / MAX(elapsed_us, period_us));
    window->sample_bytes = (uint32_t)bytes;
    if (elapsed_us >= period_us) {
        window->wanted /= 2;
        window->sample_bytes = 0;
        window->sample_ns = now_ns;
    }
    window->wanted = MAX(window->wanted, size);
}

/* A stream may have an eighth of what the others leave, where those of its own connection count
 * twice. So a connection stays below half of the budget, and a new stream always finds room. */
static size_t charge_limit(const struct receive_window *window,
                           const struct receive_account *account)
{
    size_t others =
        (size_t)account->budget->charged + account->charged - 2 * (size_t)window->charged;
    return others < RECEIVE_BUDGET_BYTES ? (RECEIVE_BUDGET_BYTES - others) / SHARES : 0;
}

static void set_charge(struct receive_window *window, struct receive_account *account, size_t bytes)
{
    uint32_t change = (uint32_t)bytes - window->charged; /* wraps around for a smaller charge */
    account->budget->charged += change;
    account->charged += change;
    window->charged = (uint32_t)bytes;
}

size_t receive_window_refill(struct receive_window *window, struct receive_account *account,
                             size_t taken, size_t credit, uint64_t now_ns)
{
    if (window->sample_ns == 0) {
        if (credit > account->initial - account->initial / GAIN) {
            return 0;
        }
        window->sample_ns = now_ns;
        taken = account->initial - credit;
    }
    sample_rate(window, account, taken, now_ns);
    if (!window->is_wide && account->wide_left != 0 && credit <= account->initial / 2) {
        window->is_wide = true;
        account->wide_left--;
    }
    size_t free_size = window->is_wide ? RECEIVE_WIDE_BYTES : account->initial;
    size_t size = MAX(free_size, (size_t)window->wanted);
    size = MIN(size, free_size + charge_limit(window, account));
    size = account->size_max != 0 ? MIN(size, (size_t)account->size_max) : size;
    /* Each update costs a frame. A window that limits the rate is worth more of them. */
    size_t step = window->wanted > free_size / 2 ? size / 8 : size / 2;
    size_t added = credit + step <= size ? size - credit : 0;
    set_charge(window, account, MAX(credit + added, free_size) - free_size);
    return added;
}

void receive_window_release(struct receive_window *window, struct receive_account *account)
{
    if (window->sample_ns != 0) {
        set_charge(window, account, 0);
        account->wide_left += window->is_wide;
        *window = (struct receive_window){0};
    }
}

struct receive_window receive_window_detach(struct receive_window *window,
                                            struct receive_account *account,
                                            struct receive_account *ret_account)
{
    struct receive_window detached = {.sample_ns = window->sample_ns};
    *ret_account = (struct receive_account){.budget = account->budget};
    set_charge(&detached, ret_account, window->charged);
    receive_window_release(window, account);
    return detached;
}
