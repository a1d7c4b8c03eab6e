/*
 * cluster, forget, export and watch: what a node says of all nodes, of all objects, and as it
 * happens.
 */
#include "admin/cli/cli.h"
#include "admin/cli/commands/commands.h"

#include "admin/cli/commands/cluster_confinement.h"
#include "admin/cli/table.h"
#include "admin/cli/terminal.h"
#include "node/base/atomic_file.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "proto/codec/json_path.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { CELL_BYTES_MAX = 256, LINE_BYTES_MAX = 4 << 20 };
enum { REFRESH_PAUSE_MS = 20, REFRESH_WAIT_MS = 1500 };

/* ---- cluster ---- */

/* "+3ms", "-1h00m (off)" */
static void clock_cell(const json_t *member, struct buf *out)
{
    int64_t ms = json_integer_value(json_object_get(member, "clockOffsetMs"));
    uint64_t size = ms < 0 ? (uint64_t)-ms : (uint64_t)ms;
    (void)buf_putc(out, ms < 0 ? '-' : '+');
    if (size < 10000) {
        (void)buf_printf(out, "%" PRIu64 "ms", size);
    } else if (size < 600000) {
        (void)buf_printf(out, "%" PRIu64 "s", size / 1000);
    } else {
        (void)buf_printf(out, "%" PRIu64 "h%02" PRIu64 "m", size / 3600000, size / 60000 % 60);
    }
    if (json_is_true(json_object_get(member, "clockFlagged"))) {
        (void)buf_puts(out, " (off)");
    }
}

static void heard_cell(const json_t *member, struct buf *out)
{
    const json_t *ago = json_object_get(member, "heardMsAgo");
    int64_t ms = json_integer_value(ago);
    if (json_is_true(json_object_get(member, "self"))) {
        (void)buf_puts(out, "self");
    } else if (!json_is_integer(ago)) {
        (void)buf_puts(out, "never");
    } else if (ms < 10000) {
        (void)buf_printf(out, "%" PRId64 "ms ago", ms);
    } else {
        (void)buf_printf(out, "%" PRId64 "s ago", ms / 1000);
    }
}

/* "12", "12 (4s)": writes that it misses, and since when. */
static void lag_cell(const json_t *member, struct buf *out)
{
    (void)buf_printf(out, "%" PRIu64, (uint64_t)integer_at(member, "lag"));
    if ((uint64_t)integer_at(member, "lagMs") >= 1000) {
        (void)buf_printf(out, " (%" PRIu64 "s)", (uint64_t)integer_at(member, "lagMs") / 1000);
    }
}

static void rtt_cell(const json_t *member, struct buf *out)
{
    uint64_t us = (uint64_t)integer_at(member, "rttUs");
    (void)buf_printf(out, us > 0 ? "%.2fms" : "-", (double)us / 1000);
}

static bool is_running(const json_t *member)
{
    const char *state = text_at(member, "state");
    return strcmp(state, "alive") == 0 || strcmp(state, "suspect") == 0;
}

/* What commands call it: by its id, where its name would mean several. */
static const char *handle(const json_t *member)
{
    bool shared = json_is_true(json_object_get(member, "nameShared"));
    return text_at(member, shared ? "id" : "name");
}

/* "r2", "r2 (9c01f2b3a4d5e6f7)" */
static void name_cell(const json_t *member, struct buf *out)
{
    const char *name = text_at(member, "name");
    (void)buf_puts(out, name);
    if (strcmp(handle(member), name) != 0) {
        (void)buf_printf(out, " (%s)", handle(member));
    }
}

static void bytes_cell(uint64_t bytes, struct buf *out)
{
    static const char *const units[] = {"B", "kB", "MB", "GB", "TB"};
    size_t unit = 0;
    double size = (double)bytes;
    while (size >= 1000 && unit + 1 < ARRAY_LEN(units)) {
        size /= 1000;
        unit++;
    }
    (void)buf_printf(out, unit == 0 ? "%.0f%s" : "%.1f%s", size, units[unit]);
}

static void in_cell(const json_t *member, struct buf *out)
{
    bytes_cell((uint64_t)integer_at(member, "bytesIn"), out);
}

static void out_cell(const json_t *member, struct buf *out)
{
    bytes_cell((uint64_t)integer_at(member, "bytesOut"), out);
}

/* Cells are a member of the answer as it is, or made by a function. */
static const struct column {
    const char *title;
    const char *path;
    void (*cell)(const json_t *member, struct buf *out);
    bool wide;
} columns[] = {
    {"NAME", NULL, name_cell, false},      {"STATE", "state", NULL, false},
    {"READY", "ready", NULL, false},       {"ADDRESS", "address", NULL, false},
    {"VERSION", "version", NULL, false},   {"REVISION", "revision", NULL, false},
    {"LAG", NULL, lag_cell, false},        {"CLOCK", NULL, clock_cell, false},
    {"HEARD", NULL, heard_cell, false},    {"DISK", "disk", NULL, true},
    {"HEALTH", "localHealth", NULL, true}, {"RTT", NULL, rtt_cell, true},
    {"IN", NULL, in_cell, true},           {"OUT", NULL, out_cell, true},
    {"SYNCS", "syncs", NULL, true},
};

/* member NULL: the titles. */
static void add_row(struct table *table, const json_t *member, bool wide)
{
    struct buf cell;
    buf_init(&cell, CELL_BYTES_MAX);
    for (size_t i = 0; i < ARRAY_LEN(columns); i++) {
        const struct column *column = &columns[i];
        buf_reset(&cell);
        if (column->wide && !wide) {
            continue;
        }
        if (member == NULL) {
            (void)buf_puts(&cell, column->title);
        } else if (column->cell != NULL) {
            column->cell(member, &cell);
        } else {
            cell_from_path(member, column->path, &cell);
        }
        table_add(table, cell.data);
    }
    buf_deinit(&cell);
}

/* Why a member is out of traffic, or takes no writes. */
static void print_troubles(struct cli *cli, const json_t *members)
{
    size_t i;
    json_t *member;
    json_array_foreach(members, i, member)
    {
        const char *reason = json_string_value(json_object_get(member, "diskReason"));
        if (json_is_true(json_object_get(member, "drained"))) {
            fprintf(cli->out, "%s is drained; skeinctl undrain %s brings it back into traffic.\n",
                    text_at(member, "name"), handle(member));
        } else if (json_object_get(member, "reason") != NULL) {
            fprintf(cli->out, "%s %s: %s.\n", text_at(member, "name"),
                    json_is_true(json_object_get(member, "ready")) ? "has a fault"
                                                                   : "is out of traffic",
                    text_at(member, "reason"));
        }
        if (reason != NULL) {
            fprintf(cli->out, "%s has been read-only since %s: %s.\n", text_at(member, "name"),
                    text_at(member, "diskSince"), reason);
        }
    }
}

/* Two clusters have met, or a setting was copied. */
static void print_namesakes(struct cli *cli, const json_t *members)
{
    size_t i;
    const char *told = "";
    json_t *member;
    json_array_foreach(members, i, member)
    {
        const char *name = text_at(member, "name");
        if (is_running(member) && strcmp(handle(member), name) != 0 && strcmp(told, name) != 0) {
            fprintf(cli->out,
                    "Several running nodes are named %s: give each a unique node.name. Until then, "
                    "use their ids in commands.\n",
                    name);
            told = name;
        }
    }
}

/* 0: commands that take one by its name may mean the other. They look for one that runs, or for one
 * that is gone: a node that lost its disk stands beside its former self. */
static int compare_names(const json_t *left, const json_t *right)
{
    int order = strcmp(text_at(left, "name"), text_at(right, "name"));
    return order != 0 ? order : is_running(right) - is_running(left);
}

static int compare_members(const void *a, const void *b)
{
    const json_t *const *left = a;
    const json_t *const *right = b;
    int order = compare_names(*left, *right);
    return order != 0 ? order : strcmp(text_at(*left, "id"), text_at(*right, "id"));
}

/* The answer begins with the node that was asked. A new reference. */
static json_t *members_by_name(const json_t *answer)
{
    json_t *members = json_incref(json_object_get(answer, "members"));
    json_t *sorted = cli_sorted(members, compare_members, SIZE_MAX);
    for (size_t i = 1; i < json_array_size(sorted); i++) {
        json_t *before = json_array_get(sorted, i - 1), *member = json_array_get(sorted, i);
        if (compare_names(before, member) == 0) {
            (void)json_object_set_new(before, "nameShared", json_true());
            (void)json_object_set_new(member, "nameShared", json_true());
        }
    }
    return sorted;
}

/* A live member whose state is older than confirm_ms, or NULL. */
static const json_t *find_unconfirmed(const json_t *members, uint64_t confirm_ms)
{
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *member = json_array_get(members, i);
        if (is_running(member) && (uint64_t)integer_at(member, "heardMsAgo") > confirm_ms) {
            return member;
        }
    }
    return NULL;
}

static void print_summary(struct cli *cli, const json_t *answer, const json_t *members,
                          uint64_t confirm_ms)
{
    const char *node = json_string_value(json_object_get(answer, "node"));
    const char *reason = json_string_value(json_object_get(answer, "reason"));
    const json_t *warnings = json_object_get(answer, "warnings");
    const json_t *unconfirmed = find_unconfirmed(members, confirm_ms);
    const json_t *self = json_array_get(json_object_get(answer, "members"), 0);
    fprintf(cli->out, "\nAs %s sees it: ", node != NULL ? node : "the node");
    if (json_is_false(json_object_get(self, "inStep"))) {
        fputs("it has not caught up with its cluster.\n", cli->out);
    } else if (!json_is_true(json_object_get(answer, "inStep"))) {
        fputs("not all live nodes have the same configuration.\n", cli->out);
    } else if (unconfirmed != NULL) {
        fprintf(cli->out, "%s does not answer, so its configuration is unknown.\n",
                handle(unconfirmed));
    } else if (json_array_size(warnings) > 0) {
        fputs("the nodes that it knows are in sync, but there are problems.\n", cli->out);
    } else {
        fputs("all live nodes have the same configuration.\n", cli->out);
    }
    if (reason != NULL) {
        fprintf(cli->out, "%s is not ready: %s.\n", node != NULL ? node : "The node", reason);
    }
    for (size_t i = 0; i < json_array_size(warnings); i++) {
        const char *text = json_string_value(json_array_get(warnings, i));
        if (text != NULL && (reason == NULL || strstr(reason, text) == NULL)) {
            fprintf(cli->out, "Warning: %s.\n", text);
        }
    }
}

static void print_cluster(struct cli *cli, const json_t *answer, uint64_t confirm_ms)
{
    json_t *members = members_by_name(answer);
    struct table table;
    size_t count = 0;
    for (size_t at = 0; at < ARRAY_LEN(columns); at++) {
        count += cli->args.wide || !columns[at].wide;
    }
    table_init(&table, count);
    add_row(&table, NULL, cli->args.wide);
    size_t i;
    json_t *member;
    json_array_foreach(members, i, member)
    {
        add_row(&table, member, cli->args.wide);
    }
    cli_print_table(cli, &table);
    print_summary(cli, answer, members, confirm_ms);
    print_namesakes(cli, members);
    print_troubles(cli, members);
    json_decref(members);
}

/*
 * A node hears from some members only every few seconds, so it is asked to poll them. Replaces
 * *answer, and sets the age up to which a member's state dates from after the command's start.
 */
static int refresh_members(struct cli *cli, json_t **answer, uint64_t *ret_confirm_ms)
{
    uint64_t start_ms = time_mono_ms();
    int code = CLI_OK;
    *ret_confirm_ms = 0;
    while (code == CLI_OK && *ret_confirm_ms < REFRESH_WAIT_MS &&
           find_unconfirmed(json_object_get(*answer, "members"), *ret_confirm_ms) != NULL) {
        (void)usleep(REFRESH_PAUSE_MS * 1000);
        *ret_confirm_ms = time_mono_ms() - start_ms;
        json_decref(*answer);
        code = cli_get(cli, "/v1/cluster?refresh=true", answer);
    }
    return code;
}

int cmd_cluster(struct cli *cli)
{
    bool shows_confinement = cli->args.word_count > 1;
    if (shows_confinement && strcmp(cli->args.words[1], "confinement") != 0) {
        return cli_fail(cli, CLI_USAGE, "usage: skeinctl cluster [confinement | forget MEMBER...]");
    }
    json_t *answer;
    int code = cli_get(cli, "/v1/cluster", &answer);
    uint64_t confirm_ms = UINT64_MAX;
    if (json_object_get(answer, "warnings") != NULL) { /* older nodes cannot refresh */
        code = refresh_members(cli, &answer, &confirm_ms);
    }
    if (answer != NULL && (cli->args.output == OUTPUT_JSON || cli->args.output == OUTPUT_YAML)) {
        cli_print(cli, answer, cli->args.output);
    } else if (answer != NULL && shows_confinement) {
        json_t *members = members_by_name(answer);
        cluster_print_confinement(cli, members);
        json_decref(members);
    } else if (answer != NULL) {
        print_cluster(cli, answer, confirm_ms);
    }
    json_decref(answer);
    return code;
}

static int forget_one(struct cli *cli, const char *member)
{
    struct buf path = cli_named_path("/v1/cluster/members/", member, "");
    json_t *answer;
    struct request request = {.method = "DELETE", .path = path.data};
    int code = cli_call(cli, &request, &answer, NULL);
    if (answer != NULL) {
        fprintf(cli->out, "%s is forgotten\n", member);
    }
    json_decref(answer);
    buf_deinit(&path);
    return code;
}

int cmd_forget(struct cli *cli)
{
    int worst = CLI_OK;
    for (size_t i = 1; i < cli->args.word_count && worst < CLI_USAGE; i++) {
        int code = forget_one(cli, cli->args.words[i]);
        worst = MAX(worst, code);
    }
    if (worst == CLI_OK) {
        cli_remind_of_delegation(cli);
    }
    return worst;
}

/* ---- streams ---- */

static int run_stream(struct cli *cli, const char *path, const char *accept,
                      bool (*on_bytes)(void *arg, const char *bytes, size_t len), void *arg)
{
    struct client *client = cli_client(cli);
    struct request request = {.method = "GET", .path = path, .accept = accept};
    struct answer answer;
    struct err_info err = {0};
    if (client == NULL) {
        return CLI_USAGE;
    }
    int rc = client_stream(client, &request, on_bytes, arg, &answer, &err);
    if (rc != RC_OK) {
        return cli_print_failure(cli, rc, &err);
    }
    int code = answer.status == 200 ? CLI_OK : cli_print_problem(cli, &answer);
    answer_deinit(&answer);
    return code;
}

/* ---- export ---- */

static bool write_bytes(void *arg, const char *bytes, size_t len)
{
    return buf_put(arg, bytes, len) == RC_OK;
}

/* RC_UNSUPPORTED: the file can only be written in place, as a pipe or a bind mount can. */
static int replace_export(const char *path, const struct buf *text, struct err_info *err)
{
    if (strncmp(path, "/dev/", 5) == 0 && strncmp(path, "/dev/shm/", 9) != 0) {
        return RC_UNSUPPORTED; /* /dev/stdout may lead to a file that the shell has open */
    }
    if (access(path, W_OK) != 0 && errno != ENOENT) {
        return RC_UNSUPPORTED; /* a read-only file stays protected */
    }
    mode_t mask = umask(0);
    (void)umask(mask);
    return atomic_file_write(path, text->data, text->len, 0666 & ~mask, ATOMIC_FILE_UPDATE, err);
}

static int save_export(struct cli *cli, const struct buf *text)
{
    struct err_info err = {0};
    int rc = cli->args.out != NULL ? replace_export(cli->args.out, text, &err) : RC_UNSUPPORTED;
    if (rc == RC_OK) {
        return CLI_OK;
    }
    if (rc != RC_UNSUPPORTED) {
        return cli_fail(cli, rc == RC_NO_SPACE ? CLI_REFUSED : CLI_USAGE, "cannot write %s",
                        err.text);
    }
    /* An older node writes bidi controls into YAML blocks, where an escape would change the data.
     */
    FILE *out = isatty(fileno(cli->raw_out)) == 1 ? cli->out : cli->raw_out;
    FILE *file = cli->args.out != NULL ? fopen(cli->args.out, "we") : out;
    if (file == NULL) {
        return cli_fail(cli, CLI_USAGE, "%s: %s", cli->args.out, strerror(errno));
    }
    bool failed = text->len > 0 && fwrite(text->data, 1, text->len, file) != text->len;
    if (cli->args.out != NULL) {
        failed = fclose(file) != 0 || failed;
    }
    return failed && errno != EPIPE ? cli_fail(cli, CLI_REFUSED, "cannot write %s",
                                               cli->args.out != NULL ? cli->args.out : "the output")
                                    : CLI_OK;
}

int cmd_export(struct cli *cli)
{
    bool json = cli->args.output == OUTPUT_JSON;
    if (cli->args.output == OUTPUT_TABLE) {
        return cli_fail(cli, CLI_USAGE, "--output: export supports yaml or json");
    }
    if (cli->args.backup == NULL && (cli->args.given & (OPTION_KEY_FILE | OPTION_FORCE)) != 0) {
        return cli_fail(cli, CLI_USAGE, "--key-file and --force need --backup");
    }
    /* Written only when complete: half an export is valid YAML, and would replace a good one. */
    struct buf text;
    buf_init(&text, CLI_MANIFEST_BYTES_MAX);
    struct buf path = cli_path("/v1/export");
    cli_put_parameter(&path, "format", json ? "json" : "yaml");
    cli_put_parameter(&path, "namespace", cli->args.namespace_);
    int code = cli->args.backup != NULL
                   ? export_backup(cli, json, &text)
                   : run_stream(cli, path.data, json ? "application/json" : "application/yaml",
                                write_bytes, &text);
    buf_deinit(&path);
    if (text.full) {
        code = cli_fail(cli, CLI_REFUSED,
                        "the export is larger than %d bytes; export one namespace at a time",
                        CLI_MANIFEST_BYTES_MAX);
    }
    code = code == CLI_OK ? save_export(cli, &text) : code;
    buf_deinit(&text);
    return code;
}

/* ---- watch ---- */

struct watcher {
    struct cli *cli;
    struct buf line;
};

/* "member   r2 is alive, drained, not ready  (r1:9)" */
static void print_member(struct cli *cli, const json_t *member, const char *since)
{
    const char *disk = text_at(member, "disk");
    bool is_alive = strcmp(text_at(member, "state"), "alive") == 0;
    bool is_off = json_is_true(json_object_get(member, "clockFlagged"));
    bool has_trouble = is_alive && disk[0] != '\0' && strcmp(disk, "Ok") != 0;
    fprintf(cli->out, "%-8s %s %s %s%s%s%s%s%s  (%s)\n", "member", text_at(member, "name"),
            strcmp(text_at(member, "state"), "left") == 0 ? "has" : "is", text_at(member, "state"),
            json_is_true(json_object_get(member, "drained")) ? ", drained" : "",
            is_alive && json_is_false(json_object_get(member, "ready")) ? ", not ready" : "",
            is_alive && is_off ? ", its clock is off" : "", has_trouble ? ", its disk is " : "",
            has_trouble ? disk : "", since);
}

/* "moved    VirtualAddress front to r2  (r1:9)" */
static void print_move(struct cli *cli, const json_t *object, const char *since)
{
    const json_t *status = json_object_get(object, "status");
    const json_t *holders = json_object_get(status, "holders");
    const char *owner = text_at(status, "owner");
    fprintf(cli->out, "%-8s VirtualAddress %s to %s", "moved",
            text_at(json_object_get(object, "metadata"), "name"),
            owner[0] != '\0' || json_array_size(holders) > 0 ? owner : "no node");
    for (size_t i = 0; i < json_array_size(holders); i++) {
        const char *holder = json_string_value(json_array_get(holders, i));
        fprintf(cli->out, "%s%s", i > 0 ? "," : "", holder != NULL ? holder : "?");
    }
    fprintf(cli->out, "  (%s)\n", since);
}

/* "changed  Route shop/checkout  (r1:8)"; heartbeats are for programs. */
static void print_event(struct cli *cli, const char *text)
{
    json_error_t error;
    json_t *event = json_loads(text, 0, &error);
    terminal_flatten(event);
    const json_t *object = json_object_get(event, "object");
    const json_t *metadata = json_object_get(object, "metadata");
    const char *type = text_at(event, "type");
    const char *namespace_ = text_at(metadata, "namespace");
    if (json_is_true(json_object_get(event, "moved"))) {
        print_move(cli, object, text_at(event, "since"));
    } else if (object != NULL) {
        fprintf(cli->out, "%-8s %s %s%s%s  (%s)\n", type, text_at(object, "kind"), namespace_,
                namespace_[0] != '\0' ? "/" : "", text_at(metadata, "name"),
                text_at(event, "since"));
    } else if (strcmp(type, "member") == 0) {
        print_member(cli, json_object_get(event, "member"), text_at(event, "since"));
    } else if (strcmp(type, "start") == 0) {
        fprintf(cli->err, "watching %s from %s; press Ctrl-C to stop\n", text_at(event, "node"),
                text_at(event, "since"));
    } else if (strcmp(type, "gone") == 0) {
        fprintf(cli->err, "skeinctl: too slow: changes were missed; list again\n");
    }
    json_decref(event);
}

static bool on_watch_bytes(void *arg, const char *bytes, size_t len)
{
    struct watcher *watcher = arg;
    for (size_t i = 0; i < len; i++) {
        if (bytes[i] != '\n') {
            (void)buf_putc(&watcher->line, bytes[i]); /* a longer line is cut and then no JSON */
            continue;
        }
        const char *text = watcher->line.data != NULL ? watcher->line.data : "";
        if (watcher->cli->args.output == OUTPUT_JSON) {
            fprintf(watcher->cli->out, "%s\n", text);
        } else {
            print_event(watcher->cli, text);
        }
        buf_reset(&watcher->line);
    }
    return fflush(watcher->cli->out) == 0;
}

int cmd_watch(struct cli *cli)
{
    struct watcher watcher = {.cli = cli};
    const struct kind *kind = NULL;
    if (cli->args.output == OUTPUT_YAML) {
        return cli_fail(cli, CLI_USAGE, "--output: watch supports table or json");
    }
    if (cli->args.word_count > 1 && (kind = cli_kind(cli, cli->args.words[1])) == NULL) {
        return CLI_USAGE;
    }
    struct buf path = cli_path("/v1/watch");
    cli_put_parameter(&path, "kind", kind != NULL ? kind->plural : NULL);
    cli_put_parameter(&path, "namespace", cli->args.namespace_);
    cli_put_parameter(&path, "since", cli->args.since);
    buf_init(&watcher.line, LINE_BYTES_MAX);
    int code = run_stream(cli, path.data, "application/x-ndjson", on_watch_bytes, &watcher);
    buf_deinit(&watcher.line);
    buf_deinit(&path);
    return code;
}
