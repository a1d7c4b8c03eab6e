/*
 * Crashes as nodes store and exchange them, and the rule for blocking a route.
 *
 * No function here allocates, locks or reads a clock, so the signal handler can call all of them.
 */
#ifndef SKEIN_NODE_CONTROL_CRASH_CRASH_REPORT_H
#define SKEIN_NODE_CONTROL_CRASH_CRASH_REPORT_H

#include "node/base/crash_config.h"

enum {
    CRASH_LIMIT = 3,                 /* so many crashes of a route ... */
    CRASH_WINDOW_MS = 5 * 60 * 1000, /* ... within this time block it ... */
    CRASH_BLOCK_MS = 5 * 60 * 1000,  /* ... for this long after the last one */
    CRASH_CLOCK_SLACK_MS = 60 * 1000,
    CRASH_HISTORY_MAX = CRASH_BLOCKED_MAX,

    CRASH_OBJECT_LIMIT = 2, /* so many crashes block a version of an object for good */
    CRASH_OBJECTS_KEPT = CRASH_HISTORY_MAX * 3 / 4, /* such crashes that no other crash displaces */
    CRASH_DOCUMENT_MS = 60 * 60 * 1000,             /* one crash blocks a document for this long */
    CRASH_TENANT_MS = 10 * 60 * 1000, /* two subjects within this time block their tenant */
    CRASH_CAUSE_HANG = 255,           /* in place of a signal */

    CRASH_BYTES = 24,
    CRASH_REPORT_BYTES = 14 + CRASH_LIMIT * CRASH_BYTES,
    CRASH_DATAGRAM_BYTES = CRASH_REPORT_BYTES + 16,
};

struct crash {
    uint64_t id; /* random, one per process or hang; 0: this entry is unused */
    uint64_t wall_ms;
    uint64_t subject;
};

/* What a crashing node writes to its disk and sends to its peers. */
struct crash_report {
    uint64_t member;
    uint8_t signal;
    bool was_serving;
    /* This crash, followed by the latest earlier ones of its route. One report is therefore enough
     * for a node that missed the others. */
    struct crash crashes[CRASH_LIMIT];
};

/* The recent crashes that have a subject, newest first. */
struct crash_history {
    size_t count;
    struct crash items[CRASH_HISTORY_MAX];
};

/* Authenticates datagrams. It is derived from a cluster key. */
struct crash_key {
    uint64_t words[2];
};

void crash_encode(const struct crash *crash, uint8_t out[CRASH_BYTES]);
struct crash crash_decode(const uint8_t bytes[CRASH_BYTES]);

void crash_report_encode(const struct crash_report *report, uint8_t out[CRASH_REPORT_BYTES]);
bool crash_report_decode(const uint8_t bytes[CRASH_REPORT_BYTES], struct crash_report *ret_report);

/* A datagram is an encoded report followed by its MAC. Signing fills in the MAC. */
void crash_datagram_sign(const struct crash_key *key, uint8_t datagram[CRASH_DATAGRAM_BYTES]);
/* Returns false unless the bytes are a report that one of the keys has signed. */
bool crash_datagram_open(const struct crash_key *keys, size_t key_count, const uint8_t *bytes,
                         size_t len, struct crash_report *ret_report);

/* Returns a static text such as "SIGABRT". */
const char *crash_signal_name(unsigned number);

static inline bool crash_same_route(uint64_t subject, uint64_t other)
{
    return crash_subject(subject, CRASH_SERVING) == crash_subject(other, CRASH_SERVING);
}

/* Whether the crash can still cause or prolong a block. */
bool crash_is_recent(const struct crash *crash, uint64_t now_ms);

/* Returns false if the crash is known, not recent or without a route. A full history drops its
 * oldest crash, except for CRASH_OBJECTS_KEPT. */
bool crash_history_add(struct crash_history *history, const struct crash *crash, uint64_t now_ms);
/* Drops the crashes that are no longer recent. Returns whether there were any. */
bool crash_history_expire(struct crash_history *history, uint64_t now_ms);

/* Copies the route's latest crashes, newest first, and returns their number. */
size_t crash_history_latest(const struct crash_history *history, uint64_t subject,
                            struct crash *ret_crashes, size_t cap);

/* Returns the end of the route's block, or 0 if it has none. An edit after the last crash lifts a
 * block, but earlier crashes still count, so one further crash restores it. */
uint64_t crash_blocked_until(const struct crash_history *history, uint64_t subject,
                             uint64_t edited_ms, uint64_t now_ms);

/* Lists the objects, documents and tenants that are blocked, and returns their number. */
size_t crash_blocked_config(const struct crash_history *history, uint64_t now_ms,
                            uint64_t ret_subjects[2 * CRASH_HISTORY_MAX]);

/*
 * The crash files in the data folder. The signal handler writes ID.new; the next start logs it,
 * adds the route's name and renames it to ID.txt. Thread: the control thread.
 */

#define CRASH_FOLDER     "crashes"
#define CRASH_SUFFIX_NEW ".new"

/* The beginnings of lines. The report comes first, in hexadecimal, and the frames come last. */
#define CRASH_FILE_REPORT    "report: "
#define CRASH_FILE_VERSION   "version: "
#define CRASH_FILE_THREAD    "thread: "
#define CRASH_FILE_BACKTRACE "backtrace:"

enum { CRASH_FILES_KEPT = 20, CRASH_FILE_BYTES_MAX = 32 * 1024 };

struct crash_visitor {
    /* Runs for every file, unless it is NULL. is_new: no earlier start has reported it. */
    void (*on_report)(void *ctx, const struct crash_report *report, bool is_new);
    /* Names a subject's route for the log. The caller frees the result. With NULL, new files are
     * not logged and stay new. */
    char *(*describe)(void *ctx, uint64_t subject);
    void *ctx;
};

/* Reads the report from the text of a crash file. */
bool crash_file_parse(const char *text, struct crash_report *ret_report);

/* Logs the new crash files, and deletes all but the latest CRASH_FILES_KEPT. A file that cannot be
 * read never stops a start. */
void crash_files_load(const char *data_dir, const struct crash_visitor *visitor);

/* The history, with the crashes of other nodes, is kept in a file so that a block outlives a
 * restart of all nodes. An error is harmless, because peers usually have the same history. */
void crash_history_save(const char *data_dir, const struct crash_history *history);
void crash_history_load(const char *data_dir, struct crash_history *history, uint64_t now_ms);

#endif
