/*
 * skeinctl import: reads files, passes them to admin/import, and prints objects and notes.
 */
#include "admin/cli/cli.h"

#include "admin/cli/import_files.h"
#include "admin/import/import.h"
#include "admin/import/kubernetes.h"
#include "node/base/mem.h"
#include "node/base/user_text.h"
#include "proto/validate.h"

#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

struct import_run {
    struct cli *cli;
    struct import import;
    struct kube *kube;
    size_t bytes;
    bool unreadable; /* nothing is printed then: the unread part may hold an access rule */
};

static void translate(struct import_run *run, const char *file, const char *text, size_t len)
{
    struct err_info err = {0};
    bool is_utf8 = user_text_begin(&text, &len, &err) == RC_OK;
    enum import_format format = is_utf8 ? import_detect(text, len) : IMPORT_UNKNOWN;
    if (format == IMPORT_KUBERNETES) {
        run->unreadable |= !kube_read(run->kube, file, text, len);
    } else if (format == IMPORT_HAPROXY) {
        import_haproxy_file(&run->import, file, strcmp(file, "standard input") == 0, text, len);
    } else if (format != IMPORT_EMPTY) {
        import_note(&run->import, IMPORT_ERROR, (struct import_place){file, 0}, "%s",
                    is_utf8 ? "expected Kubernetes objects or an HAProxy configuration" : err.text);
        run->unreadable = true;
    }
}

static int read_file(struct import_run *run, const char *path)
{
    struct buf text;
    int code = cli_read_file(run->cli, path, IMPORT_BYTES_MAX, &text);
    run->bytes += text.len;
    if (code == CLI_OK && run->bytes > IMPORT_BYTES_MAX) {
        code = cli_fail(run->cli, CLI_REFUSED, "%s: the files together are larger than %d bytes",
                        path, IMPORT_BYTES_MAX);
    }
    if (code == CLI_OK) {
        translate(run, strcmp(path, "-") == 0 ? "standard input" : path, text.data, text.len);
    }
    buf_deinit(&text);
    return code;
}

static bool is_folder(const char *path)
{
    struct stat info;
    return stat(path, &info) == 0 && S_ISDIR(info.st_mode);
}

static bool has_known_extension(const char *name)
{
    static const char *const extensions[] = {".yaml", ".yml", ".json", ".cfg"};
    const char *dot = strrchr(name, '.');
    for (size_t i = 0; dot != NULL && i < ARRAY_LEN(extensions); i++) {
        if (strcasecmp(dot, extensions[i]) == 0) {
            return true;
        }
    }
    return false;
}

static int is_visible(const struct dirent *entry)
{
    return entry->d_name[0] != '.';
}

static int read_folder(struct import_run *run, const char *path)
{
    struct dirent **entries = NULL;
    int count = scandir(path, &entries, is_visible, alphasort);
    int code = count < 0 ? cli_fail(run->cli, CLI_USAGE, "%s: %s", path, strerror(errno)) : CLI_OK;
    for (int i = 0; i < count; i++) {
        char *file = mem_printf("%s/%s", path, entries[i]->d_name);
        if (is_folder(file) || !has_known_extension(file)) {
            import_note(&run->import, IMPORT_NOTE, (struct import_place){file, 0},
                        "skipped: not a .yaml, .yml, .json or .cfg file; name it with -f");
        } else if (code == CLI_OK) {
            code = read_file(run, file);
        }
        mem_free(file);
        free(entries[i]);
    }
    free(entries);
    return code;
}

static int print_result(struct cli *cli, const struct import *import)
{
    size_t count = json_array_size(import->objects);
    for (size_t i = 0; i < count && cli->args.output != OUTPUT_JSON; i++) {
        fputs(i > 0 ? "---\n" : "", cli->out);
        cli_print(cli, json_array_get(import->objects, i), OUTPUT_YAML);
    }
    if (cli->args.output == OUTPUT_JSON) {
        cli_print(cli, import->objects, OUTPUT_JSON);
    }
    for (void *note = json_object_iter(import->notes); note != NULL;
         note = json_object_iter_next(import->notes, note)) {
        fprintf(cli->err, "%s\n", json_object_iter_key(note));
    }
    if (import->errors > 0) {
        return cli_fail(cli, CLI_REFUSED, "the import is incomplete; see the errors above");
    }
    return count > 0 ? CLI_OK : cli_fail(cli, CLI_REFUSED, "the input has no routes");
}

int cmd_import(struct cli *cli)
{
    const char *domain = cli->args.domain;
    if (cli->args.file_count == 0) {
        return cli_fail_usage(cli);
    }
    char canonical[NAME_LONG_MAX_BYTES + 1];
    if (domain != NULL && (host_canonical(domain, canonical, NULL) != RC_OK ||
                           !name_is_dns(domain, strlen(canonical)))) {
        return cli_fail(cli, CLI_USAGE, "--domain: \"%s\" is not a lowercase DNS name", domain);
    }
    struct import_run run = {.cli = cli};
    import_init(&run.import, domain != NULL ? canonical : NULL, cli_namespace(cli));
    run.kube = kube_new(&run.import);
    int code = CLI_OK;
    for (size_t i = 0; i < cli->args.file_count && code == CLI_OK; i++) {
        const char *path = cli->args.files[i];
        code = is_folder(path) ? read_folder(&run, path) : read_file(&run, path);
    }
    if (run.unreadable) {
        (void)json_array_clear(run.import.objects);
    } else if (code == CLI_OK) {
        kube_translate(run.kube);
    }
    kube_free(run.kube);
    if (code == CLI_OK) {
        code = print_result(cli, &run.import);
    }
    import_deinit(&run.import);
    return code;
}
