/* unit: node_control */
/*
 * Crash reports from the network, from gossip facts and from files. Only a signed datagram opens,
 * and whatever crashes arrive, the history stays ordered and no block outlasts its limit.
 */
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/control/crash/crash_report.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const uint64_t now_ms = UINT64_C(1) << 24;

static void add(struct crash_history *history, const struct crash *crash)
{
    (void)crash_history_add(history, crash, now_ms);
    for (size_t i = 1; i < history->count; i++) {
        ASSERT(history->items[i - 1].wall_ms >= history->items[i].wall_ms);
    }
    ASSERT(crash_blocked_until(history, crash->subject, 0, now_ms) <=
           now_ms + CRASH_CLOCK_SLACK_MS + CRASH_BLOCK_MS);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct crash_key key = {{1, 2}};
    struct crash_history history = {0};
    struct crash_report report = {0};
    ASSERT(!crash_datagram_open(&key, 1, data, size, &report));
    if (size >= CRASH_REPORT_BYTES) {
        uint8_t datagram[CRASH_DATAGRAM_BYTES];
        memcpy(datagram, data, CRASH_REPORT_BYTES);
        crash_datagram_sign(&key, datagram);
        ASSERT(crash_datagram_open(&key, 1, datagram, sizeof(datagram), &report) ==
               (memcmp(data, "SKC1", 4) == 0));
    }
    char *text = mem_strndup((const char *)data, size);
    (void)crash_file_parse(text, &report);
    mem_free(text);
    ASSERT(crash_signal_name(report.signal) != NULL);
    for (size_t i = 0; i < CRASH_LIMIT; i++) {
        add(&history, &report.crashes[i]);
    }
    for (size_t at = 0; at + CRASH_BYTES <= size; at += CRASH_BYTES) {
        const struct crash fact = crash_decode(data + at);
        add(&history, &fact);
    }
    return 0;
}
