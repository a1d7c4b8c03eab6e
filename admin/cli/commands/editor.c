/*
 * Runs the user's editor on a private temporary file.
 */
#include "admin/cli/commands/editor.h"

#include "node/base/atomic_file.h"
#include "node/base/mem.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static const int ending_signals[] = {SIGINT, SIGTERM, SIGHUP};
static struct sigaction previous_actions[ARRAY_LEN(ending_signals)];
static char kept_message[PATH_MAX + 64];

/* Ctrl-C at the confirmation must not leave the user searching for the text. */
static void on_ending_signal(int number)
{
    ssize_t written = write(STDERR_FILENO, kept_message, strlen(kept_message));
    (void)written;
    (void)raise(number); /* SA_RESETHAND has restored the default action */
}

int editor_open(struct cli *cli, const char *name, struct editor_file *ret_file)
{
    const char *base = getenv("TMPDIR");
    base = base != NULL && base[0] == '/' ? base : "/tmp";
    char *folder = mem_printf("%s/skeinctl-edit-XXXXXX", base);
    if (mkdtemp(folder) == NULL) {
        int code = cli_fail(cli, CLI_REFUSED, "cannot create a temporary folder in %s: %s", base,
                            strerror(errno));
        mem_free(folder);
        return code;
    }
    *ret_file =
        (struct editor_file){.folder = folder, .path = mem_printf("%s/%s.yaml", folder, name)};
    (void)snprintf(kept_message, sizeof(kept_message), "skeinctl: your text is saved in %s\n",
                   ret_file->path);
    const struct sigaction action = {.sa_handler = on_ending_signal, .sa_flags = (int)SA_RESETHAND};
    for (size_t i = 0; i < ARRAY_LEN(ending_signals); i++) {
        (void)sigaction(ending_signals[i], NULL, &previous_actions[i]);
        if (previous_actions[i].sa_handler != SIG_IGN) {
            (void)sigaction(ending_signals[i], &action, NULL);
        }
    }
    return CLI_OK;
}

int editor_write(struct cli *cli, const struct editor_file *file, const struct buf *text)
{
    struct err_info err = {0};
    if (text->full) {
        return cli_fail(cli, CLI_REFUSED, "the text is larger than %zu bytes", text->cap_bytes);
    }
    int rc = atomic_file_write(file->path, text->data, text->len, 0600, ATOMIC_FILE_REPLACE, &err);
    return rc == RC_OK ? CLI_OK : cli_fail(cli, CLI_REFUSED, "%s", err.text);
}

static const char *editor_command(void)
{
    static const char *const variables[] = {"SKEIN_EDITOR", "VISUAL", "EDITOR"};
    for (size_t i = 0; i < ARRAY_LEN(variables); i++) {
        const char *value = getenv(variables[i]);
        if (value != NULL && value[strspn(value, " \t")] != '\0') {
            return value;
        }
    }
    return access("/usr/bin/editor", X_OK) == 0 ? "editor" : "vi";
}

/* The shell splits the command, as for git. Returns 0 or an errno value. */
static int spawn_and_wait(const char *command, const char *path, int *ret_status)
{
    char *script = mem_printf("%s \"$@\"", command);
    char *argv[] = {unconst("sh"), unconst("-c"), script, unconst("sh"), unconst(path), NULL};
    posix_spawnattr_t attributes;
    sigset_t defaults;
    (void)sigemptyset(&defaults);
    (void)sigaddset(&defaults, SIGINT);
    (void)sigaddset(&defaults, SIGQUIT);
    (void)sigaddset(&defaults, SIGPIPE);
    (void)posix_spawnattr_init(&attributes);
    (void)posix_spawnattr_setsigdefault(&attributes, &defaults);
    (void)posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGDEF);
    pid_t pid = 0;
    int error = posix_spawn(&pid, "/bin/sh", NULL, &attributes, argv, environ);
    while (error == 0 && waitpid(pid, ret_status, 0) < 0) {
        error = errno == EINTR ? 0 : errno;
    }
    (void)posix_spawnattr_destroy(&attributes);
    mem_free(script);
    return error;
}

int editor_run(struct cli *cli, const struct editor_file *file)
{
    const char *command = editor_command();
    const struct sigaction ignore = {.sa_handler = SIG_IGN};
    struct sigaction interrupt;
    struct sigaction quit;
    int status = 0;
    (void)fflush(cli->out);
    (void)sigaction(SIGINT, &ignore, &interrupt); /* these keys belong to the editor now */
    (void)sigaction(SIGQUIT, &ignore, &quit);
    int error = spawn_and_wait(command, file->path, &status);
    (void)sigaction(SIGINT, &interrupt, NULL);
    (void)sigaction(SIGQUIT, &quit, NULL);
    if (error != 0) {
        return cli_fail(cli, CLI_REFUSED, "cannot run the editor \"%s\": %s", command,
                        strerror(error));
    }
    return status == 0 ? CLI_OK
                       : cli_fail(cli, CLI_REFUSED,
                                  "the editor \"%s\" failed, so nothing was changed; SKEIN_EDITOR, "
                                  "VISUAL or EDITOR selects the editor",
                                  command);
}

void editor_close(struct cli *cli, struct editor_file *file, bool keep)
{
    for (size_t i = 0; i < ARRAY_LEN(ending_signals); i++) {
        (void)sigaction(ending_signals[i], &previous_actions[i], NULL);
    }
    DIR *folder = keep ? NULL : opendir(file->folder);
    if (folder != NULL) {
        for (const struct dirent *entry; (entry = readdir(folder)) != NULL;) {
            (void)unlinkat(dirfd(folder), entry->d_name, 0); /* fails for "." and ".." */
        }
        (void)closedir(folder);
        (void)rmdir(file->folder);
    }
    if (keep) {
        fputs(kept_message, cli->err);
    }
    MEM_FREE(file->folder);
    MEM_FREE(file->path);
}
