/*
 * Problem documents; see the header.
 */
#include "admin/server/problem.h"

#include "node/base/mem.h"
#include "node/http/status.h"
#include "proto/codec/json_path.h"
#include "proto/codec/manifest.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

void problem_deinit(struct problem *problem)
{
    json_decref(problem->errors);
    *problem = (struct problem){0};
}

json_t *problem_string(const char *text)
{
    json_t *string = json_string(text);
    if (string == NULL) {
        char *ascii = mem_strdup(text);
        for (char *at = ascii; *at != '\0'; at++) {
            if ((unsigned char)*at >= 0x80) {
                *at = '?';
            }
        }
        string = json_string(ascii);
        mem_free(ascii);
    }
    return string;
}

static void add_entry(struct problem *problem, const char *path, json_t *members, const char *text)
{
    problem->total++;
    if (problem->total > PROBLEM_ERRORS_MAX) {
        return;
    }
    if (problem->errors == NULL) {
        problem->errors = json_array();
    }
    json_t *entry =
        json_pack("{s:o, s:o}", "path", problem_string(path), "message", problem_string(text));
    if (members != NULL) {
        (void)json_object_update_missing(entry, members);
    }
    (void)json_array_append_new(problem->errors, entry);
}

void problem_add(struct problem *problem, const char *path, json_t *members, const char *fmt, ...)
{
    char text[FAULT_TEXT_MAX];
    va_list args;
    va_start(args, fmt);
    (void)vsnprintf(text, sizeof(text), fmt, args); /* cut text is still text */
    va_end(args);
    add_entry(problem, path, members, text);
    json_decref(members);
}

void problem_add_faults(struct problem *problem, const char *prefix, json_t *members,
                        const struct faults *faults)
{
    for (size_t i = 0; i < faults->count; i++) {
        const struct fault *fault = &faults->items[i];
        char path[FAULT_PATH_MAX + 512];
        (void)snprintf(path, sizeof(path), "%s%s%s", prefix != NULL ? prefix : "",
                       prefix != NULL && fault->path[0] != '\0' ? ": " : "", fault->path);
        add_entry(problem, path, members, fault->text);
    }
    problem->total += faults->total - faults->count;
}

const char *problem_field(const json_t *error)
{
    const char *path = text_at(error, "path");
    if (json_object_get(error, "index") == NULL) {
        return path;
    }
    const char *colon = strstr(path, ": "); /* after the label of the object */
    return colon != NULL ? colon + 2 : "";
}

void problem_locate(struct problem *problem, const struct buf *manifest)
{
    struct manifest_lines *lines = problem->errors != NULL && manifest->len > 0
                                       ? manifest_lines_new(manifest->data, manifest->len)
                                       : NULL;
    for (size_t i = 0; lines != NULL && i < json_array_size(problem->errors); i++) {
        json_t *error = json_array_get(problem->errors, i);
        size_t document = (size_t)json_integer_value(json_object_get(error, "index"));
        size_t line = manifest_lines_find(lines, document, problem_field(error));
        if (line > 0 && text_at(error, "path")[0] != '\0') { /* an impact has no path */
            (void)json_object_set_new(error, "line", json_integer((json_int_t)line));
        }
    }
    manifest_lines_free(lines);
}

json_t *problem_to_json(struct problem *problem, int status, const char *detail)
{
    char text[64];
    if (detail == NULL || detail[0] == '\0') {
        (void)snprintf(text, sizeof(text), "%zu error%s", problem->total,
                       problem->total == 1 ? "" : "s");
        detail = problem->total > 0 ? text : status_reason(status);
    }
    json_t *document =
        json_pack("{s:s, s:s, s:i, s:o}", "type", "about:blank", "title", status_reason(status),
                  "status", status, "detail", problem_string(detail));
    if (problem->errors != NULL) {
        (void)json_object_set_new(document, "errors", problem->errors);
        problem->errors = NULL;
        if (problem->total > PROBLEM_ERRORS_MAX) {
            (void)json_object_set_new(document, "errorsTotal",
                                      json_integer((json_int_t)problem->total));
        }
    }
    return document;
}

int problem_status(int rc)
{
    switch (rc) {
    case RC_INVALID:
        return 422;
    case RC_NOT_FOUND:
        return 404;
    case RC_EXISTS:
        return 409;
    case RC_CONFLICT:
        return 412;
    case RC_TOO_BIG:
    case RC_FULL:
        return 413;
    case RC_NO_SPACE:
        return 507;
    case RC_BUSY:
    case RC_AGAIN:
    case RC_CLOCK:
    case RC_CLOSED:
    case RC_NO_MEMORY:
    case RC_IO:
    case RC_CORRUPT:
        return 503;
    case RC_TIMEOUT:
        return 504;
    case RC_UNSUPPORTED:
        return 501;
    case RC_AUTH:
        return 403;
    default:
        return 500;
    }
}
