/*
 * Confines the references of a haproxy.cfg or nginx.conf to its own folder and those of
 * --allow-dir, so that a configuration from elsewhere cannot copy other files of this machine into
 * the manifest.
 */
#include "admin/cli/commands/import_files.h"

#include "admin/import/shorthand.h"
#include "node/base/file_read.h"
#include "node/base/mem.h"

#include <dirent.h>
#include <glob.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum { FILE_BYTES_MAX = 4 << 20, OWN_FOLDERS_MAX = 2 };

static const char wildcards[] = "*?[";

struct reader {
    struct import_access *access;
    bool is_nginx;
    char *path;                                     /* of the source */
    char *folders[OWN_FOLDERS_MAX + ARGS_DIRS_MAX]; /* real paths, the source's own first */
    size_t own_count;
    size_t count;
    char *missing;
};

static bool is_allowed(const struct reader *reader, const char *real)
{
    for (size_t i = 0; real != NULL && i < reader->count; i++) {
        const char *rest = after(real, reader->folders[i]);
        if (rest != NULL && (*rest == '/' || *rest == '\0' || same(reader->folders[i], "/"))) {
            return true;
        }
    }
    return false;
}

static char *allowed_path(const struct reader *reader, const char *folder, const char *name)
{
    char *joined = mem_printf("%s/%s", folder, name);
    char *real = realpath(joined, NULL);
    mem_free(joined);
    if (!is_allowed(reader, real)) {
        free(real);
        return NULL;
    }
    return real;
}

static char *folder_of(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash != NULL ? mem_strndup(path, (size_t)(slash - path) + 1) : mem_strdup("./");
}

/* Returns the real path of a file, or of the folder of a glob; release it with free. A folder keeps
 * its last name, since a pattern alone would match unrelated files. */
static char *locate(const struct reader *reader, const char *path)
{
    static const char *const homes[] = {"/etc/nginx/", "/usr/local/etc/nginx/",
                                        "/usr/local/nginx/conf/",
                                        "/usr/local/openresty/nginx/conf/"};
    char *real = NULL;
    for (size_t i = 0; reader->is_nginx && reader->own_count > 0 && i < ARRAY_LEN(homes); i++) {
        const char *rest = after(path, homes[i]);
        real = rest != NULL ? allowed_path(reader, reader->folders[0], rest) : real;
    }
    if (real == NULL && *path == '/') {
        real = allowed_path(reader, "", path);
    }
    /* The folders may be copies, so ever shorter endings of the path are tried. */
    for (const char *rest = path; real == NULL && rest != NULL; rest = strchr(rest + 1, '/')) {
        if (*rest == '\0' || same(rest, "/")) {
            break;
        }
        for (size_t i = 0; real == NULL && i < reader->count; i++) {
            real = allowed_path(reader, reader->folders[i], rest);
        }
    }
    return real;
}

/* Returns the bytes, or a list with the reason why they cannot be read. */
static json_t *read_bytes(struct reader *reader, const char *real)
{
    struct stat info;
    if (stat(real, &info) != 0 || !S_ISREG(info.st_mode)) {
        return json_pack("[s]", "it is not a regular file");
    }
    size_t size = (size_t)info.st_size;
    if (size > FILE_BYTES_MAX || size > reader->access->bytes_left) {
        return json_pack("[s]", "the limit is 4 MiB for one file and 32 MiB for all");
    }
    reader->access->bytes_left -= size;
    char *bytes = mem_new(size + 1);
    json_t *value = file_read_start(real, 0, bytes, size) == (ssize_t)size
                        ? json_stringn_nocheck(bytes, size)
                        : json_pack("[s]", "reading it failed; check its permissions");
    mem_free(bytes);
    return value;
}

/* In a copy of /etc/nginx, the links of sites-enabled still point to the original. */
static void add_match(struct reader *reader, const char *match, json_t *files)
{
    char target[PATH_MAX] = "";
    char *real = readlink(match, target, sizeof(target) - 1) > 0 && *target == '/'
                     ? locate(reader, target)
                     : allowed_path(reader, "", match);
    (void)json_object_set_new_nocheck(
        files, real != NULL ? real : match,
        real != NULL ? read_bytes(reader, real)
                     : json_pack("[s]", "it links to a missing file, or to a folder that needs "
                                        "--allow-dir"));
    free(real);
}

static json_t *read_glob(struct reader *reader, const char *path)
{
    char *fixed = mem_strndup(path, strcspn(path, wildcards));
    char *folder = folder_of(fixed);
    const char *pattern = path + (strchr(fixed, '/') != NULL ? strlen(folder) : 0);
    char *real = strstr(pattern, "..") == NULL ? locate(reader, folder) : NULL;
    json_t *files = real != NULL ? json_object() : NULL;
    if (real != NULL) {
        struct buf escaped;
        buf_init(&escaped, 2 * strlen(real) + strlen(pattern) + 1);
        for (const char *at = real; *at != '\0'; at++) {
            (void)buf_printf(&escaped, "%s%c", strchr("*?[\\", *at) != NULL ? "\\" : "", *at);
        }
        (void)buf_printf(&escaped, "/%s", pattern);
        glob_t matches = {0};
        int rc = glob(escaped.data, GLOB_ERR, NULL, &matches);
        for (size_t i = 0; rc == 0 && i < matches.gl_pathc; i++) {
            add_match(reader, matches.gl_pathv[i], files);
        }
        if (rc != 0 && rc != GLOB_NOMATCH) {
            (void)json_object_set_new_nocheck(files, real,
                                              json_pack("[s]", "a folder cannot be listed"));
        }
        globfree(&matches);
        buf_deinit(&escaped);
    }
    free(real);
    mem_free(folder);
    mem_free(fixed);
    return files;
}

static json_t *read_for_nginx(void *ctx, const char *path)
{
    struct reader *reader = ctx;
    if (strpbrk(path, wildcards) != NULL) {
        return read_glob(reader, path);
    }
    char *real = locate(reader, path);
    json_t *files = real != NULL ? json_object() : NULL;
    if (real != NULL) {
        (void)json_object_set_new_nocheck(files, real, read_bytes(reader, real));
    }
    free(real);
    return files;
}

static void add_text(struct reader *reader, const char *real, json_t *files)
{
    json_t *bytes = real != NULL ? read_bytes(reader, real) : NULL;
    if (json_is_string(bytes)) {
        put(files, real, import_file_text(json_string_value(bytes), json_string_length(bytes)));
    }
    json_decref(bytes);
}

static json_t *read_for_haproxy(void *ctx, const char *path)
{
    struct reader *reader = ctx;
    json_t *files = json_object();
    char *real = locate(reader, path);
    add_text(reader, real, files);
    struct dirent **entries = NULL;
    int count = real != NULL ? scandir(real, &entries, NULL, alphasort) : 0;
    for (int i = 0; i < count; i++) {
        char *file = allowed_path(reader, real, entries[i]->d_name);
        add_text(reader, file, files);
        free(file);
        free(entries[i]);
    }
    free(entries);
    if (real == NULL && reader->missing == NULL) {
        reader->missing = mem_strdup(path);
    }
    free(real);
    return files;
}

static void add_own_folders(struct reader *reader, const char *file)
{
    char *folder = folder_of(file);
    char *real = realpath(folder, NULL);
    mem_free(folder);
    if (real == NULL || same(real, "/")) {
        free(real);
        return;
    }
    const char *slash = strrchr(real, '/');
    if (reader->is_nginx && slash != real &&
        among(slash + 1, "conf.d http.d sites-enabled sites-available templates")) {
        reader->folders[reader->count++] = mem_strndup(real, (size_t)(slash - real));
    }
    reader->folders[reader->count++] = mem_strdup(real);
    reader->own_count = reader->count;
    free(real);
}

struct import_inputs import_files_open(struct import_access *access, const char *file,
                                       enum import_format format)
{
    struct reader *reader = mem_new(sizeof(*reader));
    *reader = (struct reader){.access = access, .is_nginx = format == IMPORT_NGINX};
    if (file != NULL) {
        reader->path = realpath(file, NULL);
        add_own_folders(reader, file);
    }
    for (size_t i = 0; i < access->allowed_count; i++) {
        reader->folders[reader->count++] = mem_strdup(access->allowed[i]);
    }
    return (struct import_inputs){environ, reader->is_nginx ? read_for_nginx : read_for_haproxy,
                                  reader, reader->path};
}

void import_files_close(struct import_inputs inputs)
{
    struct reader *reader = inputs.ctx;
    for (size_t i = 0; i < reader->count; i++) {
        mem_free(reader->folders[i]);
    }
    free(reader->path);
    mem_free(reader->missing);
    mem_free(reader);
}

const char *import_files_missing(struct import_inputs inputs)
{
    return ((const struct reader *)inputs.ctx)->missing;
}
