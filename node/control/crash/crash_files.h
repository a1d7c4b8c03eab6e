/*
 * The crash files in the data folder. The signal handler writes ID.new; the next start logs it,
 * adds the route's name and renames it to ID.txt. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_CRASH_CRASH_FILES_H
#define SKEIN_NODE_CONTROL_CRASH_CRASH_FILES_H

#include "node/control/crash/crash_report.h"

#define CRASH_FOLDER     "crashes"
#define CRASH_SUFFIX_NEW ".new"

/* The beginnings of lines. The report comes first, in hexadecimal, and the frames come last. */
#define CRASH_FILE_REPORT    "report: "
#define CRASH_FILE_VERSION   "version: "
#define CRASH_FILE_THREAD    "thread: "
#define CRASH_FILE_BACKTRACE "backtrace:"

enum { CRASH_FILES_KEPT = 20, CRASH_FILE_BYTES_MAX = 32 * 1024 };

struct crash_visitor {
    /* Runs for every file. is_new: no earlier start has reported it. */
    void (*on_report)(void *ctx, const struct crash_report *report, bool is_new);
    /* Names a subject's route for the log. The caller frees the result. */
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
