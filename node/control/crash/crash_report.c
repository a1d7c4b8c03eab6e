/*
 * Encodes crash reports and evaluates the history of crashes.
 *
 * A report is "SKC1", the signal (1 byte), a flag (1), the member (8) and three crashes. A crash is
 * its id, time and subject (8 bytes each). Numbers are big-endian. The MAC is SipHash with 128
 * bits, because a signal handler cannot call OpenSSL.
 */
#include "node/control/crash/crash_report.h"

#include "node/base/byte_order.h"
#include "node/base/hash.h"
#include "node/tls/crypto.h"

#include <signal.h>
#include <string.h>

enum { AT_SIGNAL = 4, AT_SERVING = 5, AT_MEMBER = 6, AT_CRASHES = 14, MAC_BYTES = 16 };

static const uint8_t magic[] = {'S', 'K', 'C', '1'};

void crash_encode(const struct crash *crash, uint8_t out[CRASH_BYTES])
{
    put_be64(out, crash->id);
    put_be64(out + 8, crash->wall_ms);
    put_be64(out + 16, crash->subject);
}

struct crash crash_decode(const uint8_t bytes[CRASH_BYTES])
{
    return (struct crash){get_be64(bytes), get_be64(bytes + 8), get_be64(bytes + 16)};
}

void crash_report_encode(const struct crash_report *report, uint8_t out[CRASH_REPORT_BYTES])
{
    memcpy(out, magic, sizeof(magic));
    out[AT_SIGNAL] = report->signal;
    out[AT_SERVING] = report->was_serving;
    put_be64(out + AT_MEMBER, report->member);
    for (size_t i = 0; i < CRASH_LIMIT; i++) {
        crash_encode(&report->crashes[i], out + AT_CRASHES + i * CRASH_BYTES);
    }
}

bool crash_report_decode(const uint8_t bytes[CRASH_REPORT_BYTES], struct crash_report *ret_report)
{
    if (memcmp(bytes, magic, sizeof(magic)) != 0) {
        return false;
    }
    ret_report->signal = bytes[AT_SIGNAL];
    ret_report->was_serving = bytes[AT_SERVING] != 0;
    ret_report->member = get_be64(bytes + AT_MEMBER);
    for (size_t i = 0; i < CRASH_LIMIT; i++) {
        ret_report->crashes[i] = crash_decode(bytes + AT_CRASHES + i * CRASH_BYTES);
    }
    return true;
}

static void compute_mac(const struct crash_key *key, const uint8_t *report, uint8_t out[MAC_BYTES])
{
    uint64_t mac[2];
    hash_sip128(key->words[0], key->words[1], report, CRASH_REPORT_BYTES, mac);
    put_be64(out, mac[0]);
    put_be64(out + 8, mac[1]);
}

void crash_datagram_sign(const struct crash_key *key, uint8_t datagram[CRASH_DATAGRAM_BYTES])
{
    compute_mac(key, datagram, datagram + CRASH_REPORT_BYTES);
}

bool crash_datagram_open(const struct crash_key *keys, size_t key_count, const uint8_t *bytes,
                         size_t len, struct crash_report *ret_report)
{
    for (size_t i = 0; i < key_count && len == CRASH_DATAGRAM_BYTES; i++) {
        uint8_t mac[MAC_BYTES];
        compute_mac(&keys[i], bytes, mac);
        if (crypto_equal(mac, bytes + CRASH_REPORT_BYTES, sizeof(mac))) {
            return crash_report_decode(bytes, ret_report);
        }
    }
    return false;
}

const char *crash_signal_name(unsigned number)
{
    if (number == CRASH_CAUSE_HANG) {
        return "hang";
    }
    static const char *const names[] = {
        [SIGABRT] = "SIGABRT", [SIGSEGV] = "SIGSEGV", [SIGBUS] = "SIGBUS",
        [SIGFPE] = "SIGFPE",   [SIGILL] = "SIGILL",   [SIGTRAP] = "SIGTRAP"};
    return number < ARRAY_LEN(names) && names[number] != NULL ? names[number] : "unknown";
}

/* A stored object would crash the node again at any later start. */
static bool is_lasting(const struct crash *crash)
{
    return crash_is_object(crash->subject);
}

static size_t count_lasting(const struct crash_history *history, uint64_t subject)
{
    size_t count = 0;
    for (size_t i = 0; i < history->count; i++) {
        count += history->items[i].subject == subject && is_lasting(&history->items[i]);
    }
    return count;
}

static bool is_within(const struct crash *crash, uint64_t span_ms, uint64_t now_ms)
{
    return crash->wall_ms <= now_ms + CRASH_CLOCK_SLACK_MS && crash->wall_ms + span_ms > now_ms;
}

bool crash_is_recent(const struct crash *crash, uint64_t now_ms)
{
    if (!crash_is_config(crash->subject)) {
        return is_within(crash, CRASH_WINDOW_MS + CRASH_BLOCK_MS, now_ms);
    }
    return is_lasting(crash) || is_within(crash, CRASH_DOCUMENT_MS, now_ms);
}

/* The position of the crash that a full history drops. */
static size_t find_displaced(const struct crash_history *history)
{
    size_t lasting = 0;
    size_t oldest = 0;
    for (size_t i = 0; i < history->count; i++) {
        if (!is_lasting(&history->items[i]) || ++lasting > CRASH_OBJECTS_KEPT) {
            oldest = i;
        }
    }
    return oldest;
}

bool crash_history_add(struct crash_history *history, const struct crash *crash, uint64_t now_ms)
{
    size_t at = 0;
    for (size_t i = 0; i < history->count; i++) {
        if (history->items[i].id == crash->id) {
            return false;
        }
        at += history->items[i].wall_ms >= crash->wall_ms;
    }
    size_t end = history->count < CRASH_HISTORY_MAX ? history->count : find_displaced(history);
    if (crash->id == 0 || crash_same_route(crash->subject, 0) || !crash_is_recent(crash, now_ms) ||
        at > end || count_lasting(history, crash->subject) >= CRASH_OBJECT_LIMIT) {
        return false;
    }
    history->count = MIN(history->count + 1, (size_t)CRASH_HISTORY_MAX);
    memmove(history->items + at + 1, history->items + at, (end - at) * sizeof(*crash));
    history->items[at] = *crash;
    return true;
}

bool crash_history_expire(struct crash_history *history, uint64_t now_ms)
{
    size_t before = history->count;
    history->count = 0;
    for (size_t i = 0; i < before; i++) {
        if (crash_is_recent(&history->items[i], now_ms)) {
            history->items[history->count++] = history->items[i];
        }
    }
    return history->count != before;
}

size_t crash_history_latest(const struct crash_history *history, uint64_t subject,
                            struct crash *ret_crashes, size_t cap)
{
    size_t count = 0;
    for (size_t i = 0; i < history->count && count < cap; i++) {
        if (crash_same_route(history->items[i].subject, subject)) {
            ret_crashes[count++] = history->items[i];
        }
    }
    return count;
}

uint64_t crash_blocked_until(const struct crash_history *history, uint64_t subject,
                             uint64_t edited_ms, uint64_t now_ms)
{
    struct crash crashes[CRASH_HISTORY_MAX];
    size_t count = 0;
    for (size_t i = 0; i < history->count; i++) {
        const struct crash *crash = &history->items[i];
        /* The crash of an object is kept whatever its time is, and must not block a route. */
        if (!crash_is_config(crash->subject) && crash_same_route(crash->subject, subject)) {
            crashes[count++] = *crash;
        }
    }
    for (size_t i = 0; i + CRASH_LIMIT <= count; i++) {
        uint64_t last_ms = crashes[i].wall_ms;
        if (last_ms - crashes[i + CRASH_LIMIT - 1].wall_ms <= CRASH_WINDOW_MS) {
            return edited_ms <= last_ms && now_ms < last_ms + CRASH_BLOCK_MS
                       ? last_ms + CRASH_BLOCK_MS
                       : 0;
        }
    }
    return 0;
}

size_t crash_blocked_config(const struct crash_history *history, uint64_t now_ms,
                            uint64_t ret_subjects[2 * CRASH_HISTORY_MAX])
{
    size_t count = 0;
    for (size_t i = 0; i < history->count; i++) {
        uint64_t subject = history->items[i].subject;
        uint64_t tenant = crash_tenant_of(subject);
        if (!crash_is_config(subject)) {
            continue;
        }
        bool is_repeat = false;
        bool has_other = false;
        for (size_t newer = 0; newer < i; newer++) {
            uint64_t other = history->items[newer].subject;
            is_repeat |= other == subject;
            has_other |=
                other != subject && crash_is_config(other) && crash_tenant_of(other) == tenant;
        }
        if (!is_repeat &&
            (!crash_is_object(subject) || count_lasting(history, subject) >= CRASH_OBJECT_LIMIT)) {
            ret_subjects[count++] = subject;
        }
        if (has_other && tenant != 0 && is_within(&history->items[i], CRASH_TENANT_MS, now_ms)) {
            ret_subjects[count++] = tenant;
        }
    }
    return count;
}
