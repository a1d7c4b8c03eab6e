/*
 * backup and restore: everything that a node has, to a file here; and back, without a node.
 */
#include "admin/cli/cli.h"

#include "admin/cli/commands/commands.h"
#include "node/base/atomic_file.h"
#include "node/base/mem.h"
#include "node/control/config/data_folder.h"
#include "store/store.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

enum { PATH_BYTES_MAX = 4096 };

static const char DATA_DIR[] = "/var/lib/skein"; /* as node.dataDir */

/* ---- backup ---- */

struct sink {
    struct atomic_file file;
    FILE *stream; /* standard output instead of the file, or NULL */
    bool reader_left;
    struct err_info err; /* of a failed write */
    uint64_t bytes;
};

static bool write_bytes(void *arg, const char *bytes, size_t len)
{
    struct sink *sink = arg;
    sink->bytes += len;
    if (sink->stream == NULL) {
        return atomic_file_append(&sink->file, bytes, len, &sink->err) == RC_OK;
    }
    if (fwrite(bytes, 1, len, sink->stream) == len && fflush(sink->stream) == 0) {
        return true;
    }
    sink->reader_left = errno == EPIPE;
    (void)err_set(&sink->err, RC_IO, "%s", strerror(errno));
    return false;
}

static int fetch(struct cli *cli, struct sink *sink)
{
    struct client *client = cli_client(cli);
    struct request request = {
        .method = "POST", .path = "/v1/backup", .accept = "application/vnd.sqlite3"};
    struct answer answer;
    struct err_info err = {0};
    if (client == NULL) {
        return CLI_USAGE;
    }
    int rc = client_stream(client, &request, write_bytes, sink, &answer, &err);
    if (sink->err.text[0] != '\0') {
        if (rc == RC_OK) {
            answer_deinit(&answer);
        }
        if (sink->reader_left) {
            return 128 + SIGPIPE; /* silent, as shells expect, but half a backup is no success */
        }
        return cli_fail(cli, CLI_REFUSED, "cannot write the backup: %s", sink->err.text);
    }
    if (rc != RC_OK) {
        return cli_print_failure(cli, rc, &err);
    }
    int code = answer.status == 200 ? CLI_OK : cli_print_problem(cli, &answer);
    answer_deinit(&answer);
    return code;
}

static int backup_to_output(struct cli *cli)
{
    if (isatty(fileno(cli->raw_out)) == 1) {
        return cli_fail(cli, CLI_USAGE,
                        "a backup is binary and is not written to a terminal; redirect the output, "
                        "or give a file name");
    }
    struct sink sink = {.stream = cli->raw_out};
    return fetch(cli, &sink);
}

static void warn_if_incomplete(void *ctx, UNUSED bool is_unverified, bool is_incomplete)
{
    const struct cli *cli = ctx;
    if (is_incomplete) {
        fputs("warning: the node's database has missing or outdated rows; back up another node, "
              "and restart this one so that its peers repair it\n",
              cli->err);
    }
}

/* Half a backup never has the name of a whole one. */
int cmd_backup(struct cli *cli)
{
    const char *path = cli->args.words[1];
    if (strcmp(path, "-") == 0 || strcmp(path, "/dev/stdout") == 0) {
        return backup_to_output(cli);
    }
    if (strlen(path) >= PATH_BYTES_MAX) {
        return cli_fail(cli, CLI_USAGE, "%.80s...: the name is too long", path);
    }
    struct sink sink = {0};
    if (atomic_file_open(path, 0600, ATOMIC_FILE_REPLACE, &sink.file, &sink.err) != RC_OK) {
        return cli_fail(cli, CLI_REFUSED, "%s", sink.err.text);
    }
    int code = fetch(cli, &sink);
    if (code == CLI_OK) { /* restore would replay the WAL of the file that is overwritten */
        char *wal = mem_printf("%s-wal", path);
        if (unlink(wal) != 0 && errno != ENOENT) {
            code = cli_fail(cli, CLI_REFUSED, "%s: %s", wal, strerror(errno));
        }
        mem_free(wal);
    }
    if (code != CLI_OK) {
        atomic_file_discard(&sink.file);
        return code;
    }
    if (atomic_file_commit(&sink.file, &sink.err) != RC_OK) {
        return cli_fail(cli, CLI_REFUSED, "%s", sink.err.text);
    }
    static const struct store_visitor visitor = {.state = warn_if_incomplete};
    if (store_read_backup(path, &visitor, cli, &sink.err) != RC_OK) {
        fprintf(cli->err, "warning: the backup could not be verified: %s\n", sink.err.text);
    }
    fprintf(cli->out,
            "Wrote the backup %s (%llu bytes). Keep the cluster's key file too, in a separate "
            "place: it decrypts the secrets.\n",
            path, (unsigned long long)sink.bytes);
    return CLI_OK;
}

/* ---- restore ---- */

static void print_members(struct cli *cli, const struct store_restored *restored)
{
    for (size_t i = 0; i < restored->member_count; i++) {
        char address[ADDR_TEXT_MAX];
        fprintf(cli->out, "  %s at %s\n", restored->members[i].name,
                addr_format(&restored->members[i].addr, address));
    }
}

static void print_next_step(struct cli *cli, const struct store_restored *restored)
{
    if (restored->isolated) {
        fprintf(cli->out,
                "%s: it will contact no member and accept none, whatever its settings say.\n"
                "Start skeind on this folder. To end the isolation, empty the folder.\n",
                (cli->args.given & OPTION_ISOLATED) != 0
                    ? "The node is isolated"
                    : "The folder was isolated before, so the node stays isolated");
        return;
    }
    fputs("Start skeind on this folder. The node will contact only the peers in its cluster.join. "
          "Without any, it starts a cluster of its own.\n",
          cli->out);
    if (restored->member_count > 0) {
        fputs("To return it to the cluster of the backup, list one of these members there:\n",
              cli->out);
        print_members(cli, restored);
    }
}

int cmd_restore(struct cli *cli)
{
    bool from_input = strcmp(cli->args.words[1], "-") == 0;
    if (from_input && isatty(STDIN_FILENO) == 1) {
        return cli_fail(cli, CLI_USAGE,
                        "standard input is a terminal; pipe the backup in, or give a file name");
    }
    if (from_input && cli->args.key_file != NULL && strcmp(cli->args.key_file, "-") == 0) {
        return cli_fail(cli, CLI_USAGE, "the backup and the key cannot both be standard input");
    }
    const char *file = from_input ? "/dev/stdin" : cli->args.words[1];
    const char *dir = cli->args.data_dir != NULL ? cli->args.data_dir : DATA_DIR;
    struct store_restored restored;
    struct err_info err = {0};
    struct store_restore_check check;
    int code = restore_key_begin(cli, dir, &check);
    if (code != CLI_OK) {
        restore_key_end(&check);
        return code;
    }
    bool is_new = !data_folder_has_database(dir);
    int rc =
        store_restore(dir, file, (cli->args.given & OPTION_ISOLATED) != 0, &check, &restored, &err);
    restore_key_end(&check);
    if (rc != RC_OK) {
        return cli_fail(cli, CLI_REFUSED, "%s%s; nothing was replaced", err.text,
                        rc == RC_BUSY ? ": stop that node first" : "");
    }
    if (is_new && data_folder_mark_new(dir) != 0) {
        fputs("warning: cannot mark the new data folder; set confinement.landlock\n", cli->err);
    }
    fprintf(cli->out, "Restored %s with %llu entries from %s.\n", dir,
            (unsigned long long)restored.entries, file);
    if (restored.kept[0] != '\0') {
        fprintf(cli->out, "The previous database is kept as %s.\n", restored.kept);
    }
    if (restored.incomplete) {
        fputs("warning: the backup has missing or outdated rows; the node will wait for a peer to "
              "repair it, or for skeinctl quarantine agree\n",
              cli->err);
    }
    print_next_step(cli, &restored);
    mem_free(restored.members);
    return CLI_OK;
}
