/*
 * Chooses the records that outlive a rotation, so that one namespace cannot push the records of
 * other users out of the audit log. Each namespace, and all cluster-wide users together, keep their
 * newest records up to an equal number of bytes. Thread: the audit thread; it blocks.
 */
#include "admin/server/audit/audit.h"
#include "node/base/mem.h"
#include "node/base/tenant.h"

#include <fcntl.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct kept_record {
    uint64_t tenant;
    size_t len;
    size_t newer_bytes; /* of the tenant, including this record */
    char *line;
};

struct kept_records {
    struct kept_record *items;
    size_t count, size;
};

static void read_records(struct kept_records *records, const char *path)
{
    FILE *file = fopen(path, "re");
    char *line = NULL;
    size_t size = 0;
    for (ssize_t len; file != NULL && (len = getline(&line, &size, file)) > 0;) {
        json_t *record = line[len - 1] == '\n' ? json_loadb(line, (size_t)len, 0, NULL) : NULL;
        if (json_is_object(record)) {
            const char *limited_to = json_string_value(json_object_get(record, "namespace"));
            if (records->count == records->size) {
                records->size = MAX(2 * records->size, (size_t)256);
                records->items = mem_grow(records->items, records->size, sizeof(*records->items));
            }
            records->items[records->count++] = (struct kept_record){
                .tenant = tenant_of(limited_to != NULL ? limited_to : ""),
                .len = (size_t)len,
                .line = mem_dup(line, (size_t)len),
            };
        }
        json_decref(record);
    }
    free(line);
    if (file != NULL) {
        (void)fclose(file); /* read only: nothing can be lost */
    }
}

static size_t bytes_within(const struct kept_records *records, size_t share)
{
    size_t bytes = 0;
    for (size_t i = 0; i < records->count; i++) {
        bytes += records->items[i].newer_bytes <= share ? records->items[i].len : 0;
    }
    return bytes;
}

/* Returns the largest share for each tenant with which all fit into bytes_max. */
static size_t equal_share(struct kept_records *records, size_t bytes_max)
{
    struct tenant_tally *tally = NULL;
    for (size_t i = records->count; i-- > 0;) {
        struct kept_record *record = &records->items[i];
        tenant_tally_add_many(&tally, record->tenant, record->len);
        record->newer_bytes = tenant_tally_count(tally, record->tenant);
    }
    tenant_tally_clear(&tally);
    size_t low = 0, high = bytes_max;
    while (low < high) {
        size_t middle = high - (high - low) / 2;
        if (bytes_within(records, middle) <= bytes_max) {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    return low;
}

static bool write_records(const struct kept_records *records, size_t share, int fd)
{
    FILE *file = fdopen(fd, "w");
    if (file == NULL) {
        (void)close(fd); /* nothing was written */
        return false;
    }
    bool good = true;
    for (size_t i = 0; good && i < records->count; i++) {
        const struct kept_record *record = &records->items[i];
        good = record->newer_bytes > share || fwrite(record->line, record->len, 1, file) == 1;
    }
    good = good && fflush(file) == 0 && fdatasync(fd) == 0;
    return fclose(file) == 0 && good;
}

int audit_keep(const char *kept_path, const char *dropped_path, size_t bytes_max)
{
    if (access(dropped_path, F_OK) != 0) {
        return RC_OK;
    }
    struct kept_records records = {0};
    read_records(&records, kept_path);
    read_records(&records, dropped_path);
    char *draft = mem_printf("%s.new", kept_path);
    int fd = open(draft, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, AUDIT_FILE_MODE);
    bool good = fd >= 0 && write_records(&records, equal_share(&records, bytes_max), fd) &&
                rename(draft, kept_path) == 0;
    (void)unlink(good ? dropped_path : draft); /* no record is in two files */
    mem_free(draft);
    for (size_t i = 0; i < records.count; i++) {
        mem_free(records.items[i].line);
    }
    mem_free(records.items);
    return good ? RC_OK : RC_IO;
}
