/*
 * Reads, logs and prunes crash files at the start of a node, and keeps the history in a file.
 */
#include "node/control/crash/crash_report.h"

#include "node/base/ascii.h"
#include "node/base/file_read.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define SUFFIX_REPORTED ".txt"
#define HISTORY_FILE    "%s/crash-history"

struct crash_file {
    char *path;
    struct timespec modified;
};

bool crash_file_parse(const char *text, struct crash_report *ret_report)
{
    uint8_t bytes[CRASH_REPORT_BYTES];
    if (strncmp(text, CRASH_FILE_REPORT, strlen(CRASH_FILE_REPORT)) != 0) {
        return false;
    }
    const char *hex = text + strlen(CRASH_FILE_REPORT);
    return strspn(hex, "0123456789abcdef") == 2 * sizeof(bytes) &&
           hex_decode(hex, bytes, sizeof(bytes)) && crash_report_decode(bytes, ret_report);
}

/* Returns what follows the first occurrence of the label, or "". */
static const char *after(const char *text, const char *label)
{
    const char *found = strstr(text, label);
    return found != NULL ? found + strlen(label) : "";
}

static int line_length(const char *line)
{
    return (int)strcspn(line, "\n");
}

static void log_crash(const char *text, const struct crash_report *report, const char *route,
                      const char *path)
{
    char time[TIME_TEXT_MAX];
    const char *version = after(text, CRASH_FILE_VERSION);
    const char *thread = after(text, CRASH_FILE_THREAD);
    log_error(report->signal == CRASH_CAUSE_HANG ? "a thread of this node hung"
                                                 : "this node crashed",
              "at=%s signal=%s route=\"%s\" thread=%.*s version=%.*s file=%s",
              time_format_wall(report->crashes[0].wall_ms, time), crash_signal_name(report->signal),
              route, line_length(thread), thread, line_length(version), version, path);
    const char *frame = after(text, CRASH_FILE_BACKTRACE "\n");
    for (unsigned depth = 0; *frame != '\0'; depth++) {
        log_error("backtrace", "depth=%u frame=\"%.*s\"", depth, line_length(frame), frame);
        frame = after(frame, "\n");
    }
}

static void report_new(struct crash_file *file, const char *text, const struct crash_report *report,
                       const struct crash_visitor *visitor)
{
    char *route = visitor->describe(visitor->ctx, report->crashes[0].subject);
    int stem = (int)(strlen(file->path) - strlen(CRASH_SUFFIX_NEW));
    char *reported = mem_printf("%.*s" SUFFIX_REPORTED, stem, file->path);
    FILE *stream = rename(file->path, reported) == 0 ? fopen(reported, "ae") : NULL;
    log_crash(text, report, route, stream != NULL ? reported : file->path);
    if (stream != NULL) {
        char time[TIME_TEXT_MAX];
        (void)fprintf(stream, "time: %s\nroute: %s\n",
                      time_format_wall(report->crashes[0].wall_ms, time), route);
        (void)fclose(stream); /* the log has the same */
    }
    mem_free(reported);
    mem_free(route);
}

static void load_file(struct crash_file *file, const struct crash_visitor *visitor)
{
    struct crash_report report;
    char *text = mem_new(CRASH_FILE_BYTES_MAX + 1);
    (void)file_read_start(file->path, 0, text, CRASH_FILE_BYTES_MAX);
    bool is_new = strcmp(strrchr(file->path, '.'), CRASH_SUFFIX_NEW) == 0;
    if (crash_file_parse(text, &report)) {
        if (visitor->on_report != NULL) {
            visitor->on_report(visitor->ctx, &report, is_new);
        }
        if (is_new && visitor->describe != NULL) {
            report_new(file, text, &report, visitor);
        }
    } else if (is_new) {
        log_error("this node crashed, but its crash file is damaged", "file=%s", file->path);
        (void)unlink(file->path);
    }
    mem_free(text);
}

static int compare_age(const void *left, const void *right)
{
    const struct timespec *a = &((const struct crash_file *)left)->modified;
    const struct timespec *b = &((const struct crash_file *)right)->modified;
    if (a->tv_sec != b->tv_sec) {
        return a->tv_sec < b->tv_sec ? -1 : 1;
    }
    return (a->tv_nsec > b->tv_nsec) - (a->tv_nsec < b->tv_nsec);
}

static int has_our_name(const struct dirent *entry)
{
    const char *suffix = entry->d_name + strspn(entry->d_name, "0123456789abcdef");
    return strcmp(suffix, CRASH_SUFFIX_NEW) == 0 || strcmp(suffix, SUFFIX_REPORTED) == 0;
}

void crash_files_load(const char *data_dir, const struct crash_visitor *visitor)
{
    char *folder = mem_printf("%s/" CRASH_FOLDER, data_dir);
    struct dirent **entries = NULL;
    int found = scandir(folder, &entries, has_our_name, NULL); /* fails before the first crash */
    struct crash_file *files = mem_array((size_t)MAX(found, 1), sizeof(*files));
    size_t count = 0;
    for (int i = 0; i < found; i++) {
        struct stat info;
        char *path = mem_printf("%s/%s", folder, entries[i]->d_name);
        if (lstat(path, &info) == 0 && S_ISREG(info.st_mode)) {
            files[count++] = (struct crash_file){path, info.st_mtim};
        } else {
            mem_free(path);
        }
        free(entries[i]);
    }
    qsort(files, count, sizeof(*files), compare_age);
    for (size_t i = 0; i < count; i++) {
        if (i + CRASH_FILES_KEPT < count) {
            (void)unlink(files[i].path); /* the next start tries again */
        } else {
            load_file(&files[i], visitor);
        }
        mem_free(files[i].path);
    }
    free(entries);
    mem_free(files);
    mem_free(folder);
}

/* The file is a sequence of encoded crashes. It is overwritten in place and without fsync, which
 * would stall gossip. Any mixture of old and new entries is a valid history. */
void crash_history_save(const char *data_dir, const struct crash_history *history)
{
    uint8_t bytes[CRASH_HISTORY_MAX * CRASH_BYTES];
    for (size_t i = 0; i < history->count; i++) {
        crash_encode(&history->items[i], bytes + i * CRASH_BYTES);
    }
    char *path = mem_printf(HISTORY_FILE, data_dir);
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600);
    if (fd < 0 || write(fd, bytes, history->count * CRASH_BYTES) < 0) {
        log_warn("cannot save the history of crashes", "file=%s reason=\"%s\"", path,
                 strerror(errno));
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    mem_free(path);
}

void crash_history_load(const char *data_dir, struct crash_history *history, uint64_t now_ms)
{
    uint8_t bytes[CRASH_HISTORY_MAX * CRASH_BYTES];
    char *path = mem_printf(HISTORY_FILE, data_dir);
    ssize_t len = file_read_start(path, O_NOFOLLOW | O_NONBLOCK, bytes, sizeof(bytes));
    mem_free(path);
    for (ssize_t at = 0; at + CRASH_BYTES <= len; at += CRASH_BYTES) {
        const struct crash crash = crash_decode(bytes + at);
        (void)crash_history_add(history, &crash, now_ms);
    }
}
