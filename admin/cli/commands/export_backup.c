/*
 * Loads the rows of a backup into the node's own table of objects, and renders that table by the
 * API's rules. Objects with secrets are sealed as a whole, so reading them takes the cluster key.
 */
#include "admin/cli/commands/commands.h"

#include "admin/server/export.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/paths.h"
#include "node/control/cluster/objects.h"
#include "node/control/conflicts/endpoint_lists.h"
#include "node/control/keys/keyring_rows.h"
#include "proto/address_list.h"
#include "proto/codec/export_header.h"
#include "store/store.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { NAMESPACE_BYTES_MAX = 63, UNREADABLE_LISTED_MAX = 20 };

struct backup_export {
    struct cli *cli;
    const char *key_path; /* NULL: there is no key file, and the seal has a random key */
    struct row_seal *seal;
    struct objects *objects;
    struct row **rows; /* ordered by kind and id, once all are loaded */
    size_t row_count;
    size_t unreadable;
    char prefix[NAMESPACE_BYTES_MAX + 2]; /* "namespace/", or "" for all */
    struct view view;
    struct export_filter filter;
    bool as_json;
    size_t count;
    struct buf *out;
};

/* ---- loading ---- */

static int make_seal(struct backup_export *job)
{
    static const char standard[] = PATHS_CONFIG_DIR "/" PATHS_KEY_NAME;
    struct key_ring ring = {.count = 1};
    struct err_info err = {0};
    int code = CLI_OK;
    job->key_path = job->cli->args.key_file;
    if (job->key_path == NULL && access(standard, R_OK) == 0) {
        job->key_path = standard;
    }
    if (job->key_path == NULL) {
        key_generate(ring.keys[0]);
    } else {
        code = backup_keys_read(job->cli, job->key_path, &ring);
    }
    if (code == CLI_OK && row_seal_new(&ring, &job->seal, &err) != RC_OK) {
        code = cli_fail(job->cli, CLI_REFUSED, "%s", err.text);
    }
    key_ring_wipe(&ring);
    return code;
}

static bool is_selected(const struct backup_export *job, const struct row *row)
{
    const struct kind *kind =
        row->kind == LIST_ROW_KIND ? kind_by_name("Backend") : kind_by_number(row->kind);
    kind = row->kind == LIST_PART_ROW_KIND ? kind_by_name("AddressList") : kind;
    size_t len = strlen(job->prefix);
    return kind != NULL && export_includes_kind(kind, len != 0) && row->id_len >= len &&
           memcmp(row->id, job->prefix, len) == 0;
}

static void report_unreadable(struct backup_export *job, const struct row *row, const char *reason)
{
    if (job->unreadable++ < UNREADABLE_LISTED_MAX) {
        fprintf(job->cli->err, "%s %.*s: %s\n", kind_by_number(row->kind)->name, (int)row->id_len,
                row->id, reason);
    }
}

static int load_row(void *ctx, const struct row *row, struct err_info *err)
{
    struct backup_export *job = ctx;
    (void)err;
    if (row->kind == KEYS_ROW_KIND || is_selected(job, row)) {
        if ((job->row_count & (job->row_count - 1)) == 0) { /* 0, or a power of two */
            job->rows = mem_grow(job->rows, 2 * job->row_count + 1, sizeof(struct row *));
        }
        job->rows[job->row_count++] = row_copy(row, NULL, 0);
    }
    return RC_OK;
}

static int compare_rows(const void *left, const void *right)
{
    const struct row *a = *(const struct row *const *)left;
    const struct row *b = *(const struct row *const *)right;
    int order =
        a->kind != b->kind ? a->kind - b->kind : memcmp(a->id, b->id, MIN(a->id_len, b->id_len));
    return order != 0 ? order : a->id_len - b->id_len;
}

static const struct row *find_row(void *ctx, uint16_t kind, const char *id)
{
    const struct backup_export *job = ctx;
    const struct row wanted = {.kind = kind, .id = id, .id_len = (uint16_t)strlen(id)};
    const struct row *key = &wanted;
    struct row **found =
        bsearch(&key, job->rows, job->row_count, sizeof(struct row *), compare_rows);
    return found != NULL ? *found : NULL;
}

/* A Route or Settings has a public copy without its secrets, which needs no key. */
static void add_object(void *ctx, const struct row *row)
{
    struct backup_export *job = ctx;
    struct objects_change change;
    objects_apply(job->objects, row, &change);
    objects_change_done(&change);
    if (change.now == NULL && row_is_live(row) && kind_by_number(row->kind) != NULL) {
        bool is_sealed = (row->flags & ROW_SECRET) != 0 && !backup_keys_can_unseal(job->seal, row);
        report_unreadable(job, row,
                          is_sealed ? "it is sealed with a key that was not given"
                                    : "this version of skeinctl cannot decode it");
    }
    const Skein__AddressListSpec *list =
        change.now != NULL ? address_list_spec(change.now->message) : NULL;
    if (list != NULL && !address_list_is_whole(list)) {
        report_unreadable(job, row, "the backup lacks some of its networks");
    }
}

/* A backup may have concurrent lists of endpoints that no node has resolved yet. */
static void warn_if_incomplete(void *ctx, UNUSED bool is_unverified, bool is_incomplete)
{
    const struct backup_export *job = ctx;
    if (is_incomplete) {
        fputs("warning: the backup has missing or outdated rows, so the export may lack objects or "
              "have deleted ones\n",
              job->cli->err);
    }
}

static void add_objects(struct backup_export *job)
{
    if (job->row_count == 0) {
        return;
    }
    qsort(job->rows, job->row_count, sizeof(struct row *), compare_rows);
    objects_use_rows(job->objects, find_row, job);
    backup_keys_learn(job->seal, job->rows, job->row_count);
    const struct list_source source = {.objects = job->objects, .find = find_row, .ctx = job};
    struct endpoint_lists *lists = endpoint_lists_new(&source);
    for (size_t i = 0; i < job->row_count; i++) {
        endpoint_lists_apply(lists, job->rows[i], add_object, job);
    }
    endpoint_lists_free(lists);
}

static int load(struct backup_export *job)
{
    static const struct store_visitor visitor = {.row = load_row, .state = warn_if_incomplete};
    struct err_info err = {0};
    objects_use_seal(job->objects, job->seal);
    if (store_read_backup(job->cli->args.backup, &visitor, job, &err) != RC_OK) {
        return cli_fail(job->cli, CLI_REFUSED, "%s", err.text);
    }
    add_objects(job);
    if (job->unreadable == 0) {
        return CLI_OK;
    }
    if ((job->cli->args.given & OPTION_FORCE) != 0) {
        fprintf(job->cli->err, "warning: the export lacks %zu unreadable objects\n",
                job->unreadable);
        return CLI_OK;
    }
    return cli_fail(
        job->cli, CLI_REFUSED,
        "%zu objects cannot be read (key file: %s), so nothing was exported; pass "
        "--key-file with the cluster's key file from the time of the backup, or --force "
        "to leave them out",
        job->unreadable, job->key_path != NULL ? job->key_path : "none");
}

/* ---- rendering ---- */

static const struct object *find_object(void *ctx, const struct kind *kind, const char *id)
{
    return objects_find(ctx, kind, id);
}

static void each_object_from(void *ctx, const struct kind *kind, const char *from,
                             bool (*visit)(void *arg, const struct object *object), void *arg)
{
    objects_each(ctx, kind, from, visit, arg);
}

static bool put_object(void *arg, const struct object *object)
{
    struct backup_export *job = arg;
    if (!export_includes(&job->view, &job->filter, object)) {
        return true;
    }
    export_put(export_document(&job->view, object), !job->as_json, 0, job->count == 0, job->out);
    job->count++;
    return !job->out->full;
}

static void render(struct backup_export *job)
{
    static const struct admin_ops ops = {.find = find_object, .each_from = each_object_from};
    job->view = (struct view){.ops = &ops, .ctx = job->objects};
    (void)buf_puts(job->out, job->as_json ? EXPORT_HEADER_JSON : EXPORT_HEADER_YAML "\n");
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        objects_each(job->objects, kind, NULL, put_object, job);
    }
    if (job->as_json) {
        (void)buf_puts(job->out, job->count > 0 ? "\n]}\n" : "]}\n");
    }
}

int export_backup(struct cli *cli, bool as_json, struct buf *out)
{
    struct backup_export job = {.cli = cli, .as_json = as_json, .out = out};
    const char *namespace_ = cli->args.namespace_;
    if (cli->args.out != NULL && cli_is_same_file(cli->args.backup, cli->args.out)) {
        return cli_fail(cli, CLI_USAGE, "--out would overwrite the backup");
    }
    if (namespace_ != NULL && strlen(namespace_) > NAMESPACE_BYTES_MAX) {
        return cli_fail(cli, CLI_USAGE, "--namespace: names have at most 63 characters");
    }
    if (namespace_ != NULL && *namespace_ != '\0') {
        (void)snprintf(job.prefix, sizeof(job.prefix), "%s/", namespace_);
    }
    job.objects = objects_new();
    log_mute(true); /* the table would log each unreadable object as a node does */
    int code = make_seal(&job);
    code = code != CLI_OK ? code : load(&job);
    log_mute(false);
    if (code == CLI_OK) {
        render(&job);
    }
    for (size_t i = 0; i < job.row_count; i++) {
        mem_free(job.rows[i]);
    }
    mem_free(job.rows);
    objects_free(job.objects);
    row_seal_free(job.seal);
    return code;
}
