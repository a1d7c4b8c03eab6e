/*
 * Reads, checks and writes the file of saved contexts. Errors never quote it: it holds tokens.
 */
#include "admin/cli/context.h"

#include "node/base/atomic_file.h"
#include "node/base/file_read.h"
#include "node/base/mem.h"
#include "proto/codec/json_path.h"
#include "proto/codec/manifest.h"
#include "proto/codec/near.h"
#include "proto/codec/scalar.h"
#include "proto/fault.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

char *context_file_path(void)
{
    const char *file = getenv("SKEIN_CONTEXT_FILE");
    const char *folder = getenv("XDG_CONFIG_HOME");
    const char *home = getenv("HOME");
    if (file != NULL && file[0] != '\0') {
        return mem_strdup(file);
    }
    if (folder != NULL && folder[0] == '/') {
        return mem_printf("%s/skein/contexts.yaml", folder);
    }
    return home != NULL && home[0] == '/' ? mem_printf("%s/.config/skein/contexts.yaml", home)
                                          : NULL;
}

static void check_field(const char *key, const json_t *value, struct faults *faults)
{
    static const char *const texts[] = {"server", "token", "ca", "cert", "key", "namespace"};
    bool is_text = false;
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        is_text |= strcmp(key, texts[i]) == 0;
    }
    if (strcmp(key, "insecure") == 0) {
        bool truth = false;
        if (!json_is_boolean(value) && !bool_parse(text_of(value), &truth)) {
            fault_add(faults, "insecure must be true or false");
        }
    } else if (!is_text) {
        fault_add(
            faults,
            "unknown field; a context has server, token, ca, cert, key, insecure and namespace");
    } else if (!json_is_string(value) && !json_is_null(value)) {
        fault_add(faults, "%s must be a string; put it in quotes", key);
    }
}

static void check_context(json_t *context, struct faults *faults)
{
    const char *key;
    json_t *value;
    json_object_foreach(context, key, value)
    {
        size_t mark = faults_enter_key(faults, key);
        check_field(key, value, faults);
        faults_leave(faults, mark);
    }
    bool insecure = false;
    if (bool_parse(text_at(context, "insecure"), &insecure)) {
        (void)json_object_set_new(context, "insecure", json_boolean(insecure));
    }
    if (!json_is_object(context)) {
        fault_add(faults, "a context must be a mapping with fields such as server");
    } else if (text_at(context, "server")[0] == '\0' && text_at(context, "token")[0] != '\0') {
        fault_add(faults, "a context with a token needs a server");
    }
}

static void check_file(json_t *file, struct faults *faults)
{
    static const char expected[] = "expected current: NAME, and contexts: with a mapping of names";
    const char *key;
    json_t *value;
    if (!json_is_object(file)) {
        fault_add(faults, "%s", expected);
    }
    json_object_foreach(file, key, value)
    {
        size_t mark = faults_enter_key(faults, key);
        bool is_good =
            strcmp(key, "current") == 0
                ? json_is_string(value) || json_is_null(value)
                : strcmp(key, "contexts") == 0 && (json_is_object(value) || json_is_null(value));
        if (!is_good) {
            fault_add(faults, "%s", expected);
        }
        faults_leave(faults, mark);
    }
    (void)faults_enter(faults, "contexts");
    json_object_foreach(json_object_get(file, "contexts"), key, value)
    {
        size_t mark = faults_enter_key(faults, key);
        check_context(value, faults);
        faults_leave(faults, mark);
    }
}

static int parse(const struct buf *text, json_t **ret_file, struct err_info *err)
{
    json_t *file = NULL;
    json_t *lines = NULL;
    if (yaml_parse_one(text->len > 0 ? text->data : "", text->len, &file, &lines, err) != RC_OK) {
        return RC_INVALID;
    }
    file = json_is_null(file) ? json_object() : file;
    struct faults faults;
    faults_init(&faults);
    check_file(file, &faults);
    int rc = RC_OK;
    if (faults_any(&faults)) {
        json_int_t line = json_integer_value(json_object_get(lines, faults.items[0].path));
        rc = err_set(err, RC_INVALID, "line %d: %s", (int)MAX(line, 1), faults.items[0].text);
        json_decref(file);
    } else {
        if (!json_is_object(json_object_get(file, "contexts"))) {
            (void)json_object_set_new(file, "contexts", json_object());
        }
        *ret_file = file;
    }
    faults_deinit(&faults);
    json_decref(lines);
    return rc;
}

static int read_text(const char *path, struct buf *text, struct err_info *err)
{
    /* Under sudo -u, HOME may be a folder that this user cannot enter. */
    struct stat info;
    if (path == NULL || stat(path, &info) != 0) {
        return RC_OK;
    }
    FILE *stream = fopen(path, "re");
    int error = stream != NULL ? file_read_all(stream, text) : errno;
    if (stream != NULL) {
        (void)fclose(stream); /* it was only read */
    }
    return error == 0 ? RC_OK
                      : err_set(err, RC_INVALID, "%s",
                                error == EFBIG ? "larger than 1 MiB" : strerror(error));
}

int context_file_read(const char *path, json_t **ret_file, struct err_info *err)
{
    struct buf text;
    buf_init(&text, CONTEXT_FILE_BYTES_MAX);
    int rc = read_text(path, &text, err);
    rc = rc == RC_OK ? parse(&text, ret_file, err) : rc;
    buf_deinit(&text);
    return rc == RC_OK ? rc : err_prefix(err, rc, "cannot use the context file %s", path);
}

int context_file_write(const char *path, const json_t *file, struct err_info *err)
{
    struct buf text;
    struct stat info;
    buf_init(&text, CONTEXT_FILE_BYTES_MAX);
    yaml_emit(file, &text);
    int rc = RC_OK;
    if (text.full) {
        rc = err_set(err, RC_TOO_BIG, "%s would be larger than 1 MiB", path);
    } else if (stat(path, &info) == 0 && S_ISREG(info.st_mode) && chmod(path, 0600) != 0) {
        rc = err_set(err, RC_IO, "%s: %s", path, strerror(errno));
    } else {
        rc = atomic_file_write(path, text.data, text.len, 0600, ATOMIC_FILE_UPDATE, err);
    }
    buf_deinit(&text);
    return rc;
}

json_t *context_find(const json_t *file, const char *name, struct err_info *err)
{
    json_t *contexts = json_object_get(file, "contexts");
    json_t *context = json_object_get(contexts, name);
    if (context == NULL) {
        struct near near = {.word = name};
        for (void *at = json_object_iter(contexts); at != NULL;
             at = json_object_iter_next(contexts, at)) {
            near_try(&near, json_object_iter_key(at));
        }
        (void)near_refuse(&near, "context", "skeinctl context list shows them", err);
    }
    return context;
}

const char *context_selected_name(const struct args *args, const json_t *file)
{
    const char *variable = getenv("SKEIN_CONTEXT");
    if (args->context != NULL) {
        return args->context;
    }
    return variable != NULL && variable[0] != '\0' ? variable : text_at(file, "current");
}
