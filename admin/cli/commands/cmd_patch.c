/*
 * patch: changes some fields of one object with a JSON merge patch (RFC 7386).
 */
#include "admin/cli/commands/commands.h"

#include "node/base/mem.h"
#include "proto/codec/diff.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"
#include "proto/codec/manifest.h"

#include <string.h>

static int parse_patch(struct cli *cli, const char *name, const char *text, size_t len,
                       json_t **ret_patch)
{
    struct err_info err = {0};
    json_t *documents = NULL;
    if (manifest_parse(text, len, &documents, NULL, &err) != RC_OK) {
        bool lacks_space = strstr(err.text, "unexpected ':'") != NULL;
        return cli_fail(cli, CLI_REFUSED, "%s: %s%s", name, err.text,
                        lacks_space ? "; YAML needs a space after each colon" : "");
    }
    json_t *patch = json_array_get(documents, 0);
    int code = CLI_OK;
    if (json_object_get(patch, "op") != NULL) {
        code = cli_fail(cli, CLI_REFUSED,
                        "%s: JSON Patch operations are not supported; write a merge patch such as "
                        "{\"spec\": {\"accessLog\": true}}",
                        name);
    } else if (json_array_size(documents) != 1 || !json_is_object(patch)) {
        code =
            cli_fail(cli, CLI_REFUSED,
                     "%s: a patch is one object, such as {\"spec\": {\"accessLog\": true}}", name);
    } else {
        *ret_patch = json_deep_copy(patch); /* aliases share their values */
    }
    json_decref(documents);
    return code;
}

static int read_patch(struct cli *cli, json_t **ret_patch)
{
    const struct args *args = &cli->args;
    if ((args->patch == NULL) == (args->patch_file == NULL)) {
        return cli_fail(cli, CLI_USAGE, "patch needs either -p TEXT or --patch-file FILE");
    }
    if (args->type != NULL && strcmp(args->type, "merge") != 0) {
        return cli_fail(cli, CLI_USAGE, "--type: only merge is supported");
    }
    if (args->patch != NULL) {
        return parse_patch(cli, "--patch", args->patch, strlen(args->patch), ret_patch);
    }
    struct buf text;
    int code = cli_read_file(cli, args->patch_file, CHANGE_TEXT_BYTES_MAX, &text);
    if (code == CLI_OK) {
        (void)cli_add_source(cli, args->patch_file, text.data, text.len);
        code =
            parse_patch(cli, args->patch_file, text.len > 0 ? text.data : "", text.len, ret_patch);
    }
    buf_deinit(&text);
    return code;
}

/* A null for a field that is not there does nothing, even if its name is misspelled. */
static void print_idle_removals(struct cli *cli, json_t *patch, const json_t *object,
                                const char *prefix)
{
    const char *key;
    json_t *value;
    json_object_foreach(patch, key, value)
    {
        char *path = mem_printf("%s%s.", prefix, key);
        if (json_is_null(value) && json_object_get(object, key) == NULL) {
            fprintf(cli->err, "  note: %s%s is not set, so nothing was removed\n", prefix, key);
        }
        print_idle_removals(cli, value, json_object_get(object, key), path);
        mem_free(path);
    }
}

static void print_patched(struct cli *cli, json_t *patch, const json_t *before, const json_t *after)
{
    const char *namespace_ = text_at(before, "metadata.namespace");
    bool is_same =
        text_at_is(after, "metadata.resourceVersion", text_at(before, "metadata.resourceVersion"));
    fprintf(cli->out, "%s %s%s%s %s\n", text_at(before, "kind"), namespace_,
            namespace_[0] != '\0' ? "/" : "", text_at(before, "metadata.name"),
            is_same ? "unchanged" : "configured");
    (void)fflush(cli->out);
    if (is_same) {
        print_idle_removals(cli, patch, before, "");
    }
    if (json_is_false(value_at(after, "status.admitted")) &&
        !text_at_is(after, "status.reason", "PortNotAvailable")) {
        fprintf(cli->err, "  warning: %s\n", text_at(after, "status.message"));
    }
    const json_t *missing = value_at(after, "status.missingBackends");
    for (size_t i = 0; i < json_array_size(missing); i++) {
        fprintf(cli->err, "  warning: there is no Backend \"%s\"\n",
                text_of(json_array_get(missing, i)));
    }
    cli_print_texts(cli->err, "  warning: ", value_at(after, "status.warnings"));
}

/* The node merges the patch, so that concurrent changes of other fields stay. */
static int send_patch(struct cli *cli, const struct kind *kind, const json_t *before, json_t *patch)
{
    struct buf path = cli_object_path(cli, kind, cli->args.words[2]);
    cli_put_write_query(cli, &path);
    char *body = json_text(patch, 0);
    const struct request request = {.method = "PATCH",
                                    .path = path.data,
                                    .content_type = "application/merge-patch+json",
                                    .body = body,
                                    .len = strlen(body)};
    bool dry_run = (cli->args.given & OPTION_DRY_RUN) != 0;
    json_t *response = NULL;
    int code = cli_write(cli, &request, dry_run, &response);
    if (response != NULL && (dry_run || !cli_is_text(cli))) {
        (void)cli_print_items(cli, response, dry_run, false);
    } else if (response != NULL) {
        print_patched(cli, patch, before, response);
    }
    code = code == CLI_OK ? cli_check_wait(cli, response) : code;
    json_decref(response);
    mem_free(body);
    buf_deinit(&path);
    return code;
}

/* PATCH cannot create an object, and it ignores a resourceVersion. Apply does both atomically. */
static int apply_merged(struct cli *cli, const json_t *before, const json_t *patch)
{
    static const char *const identity[] = {"kind", "metadata.name", "metadata.namespace"};
    json_t *merged = json_merge_patch(before, patch);
    json_t *documents = json_pack("[o]", merged);
    int code = CLI_OK;
    for (size_t i = 0; i < ARRAY_LEN(identity) && code == CLI_OK; i++) {
        if (!text_at_is(merged, identity[i], text_at(before, identity[i]))) {
            code = cli_fail(cli, CLI_REFUSED, "a patch cannot change %s", identity[i]);
        }
    }
    if (value_at(before, "spec.endpoints") != NULL && value_at(merged, "spec.endpoints") == NULL) {
        (void)json_object_set_new(json_object_get(merged, "spec"), "endpoints", json_array());
    }
    bool exists = value_at(before, "metadata.resourceVersion") != NULL;
    code = code == CLI_OK ? change_write(cli, documents, exists ? CHANGE_UPDATE : CHANGE_CREATE)
                          : code;
    json_decref(documents);
    return code;
}

/* `stored` is the issuer that the patch replaces or changes, or NULL. */
static void limit_issuer(struct cli *cli, const char *name, json_t *issuer, const json_t *stored)
{
    if (!json_is_object(issuer) || json_object_get(issuer, "namespaces") != NULL ||
        stored != NULL) {
        return;
    }
    json_object_set_new(issuer, "namespaces", json_pack("[s]", cli_namespace(cli)));
    fprintf(cli->err,
            "note: only the namespace %s may use %s; list others in its `namespaces`, or write [] "
            "for all\n",
            cli_namespace(cli), name);
}

static const json_t *find_provider(const json_t *providers, const char *name)
{
    for (size_t i = 0; i < json_array_size(providers); i++) {
        if (text_at_is(json_array_get(providers, i), "name", name)) {
            return json_array_get(providers, i);
        }
    }
    return NULL;
}

/* These issuers vouch for a name without asking who serves it, so a new one is not for all tenants.
 * A patch replaces the list of providers, and a provider that it repeats keeps its limit. */
static void limit_new_issuers(struct cli *cli, const json_t *before, json_t *patch)
{
    limit_issuer(cli, "the cluster CA", value_at(patch, "spec.clusterCa"),
                 value_at(before, "spec.clusterCa"));
    const json_t *providers = value_at(patch, "spec.acme.dns");
    for (size_t i = 0; i < json_array_size(providers); i++) {
        json_t *provider = json_array_get(providers, i);
        const json_t *stored =
            find_provider(value_at(before, "spec.acme.dns"), text_at(provider, "name"));
        limit_issuer(cli, "the new DNS provider", provider, stored);
        json_t *limit = value_at(stored, "namespaces");
        if (limit != NULL && json_object_get(provider, "namespaces") == NULL) {
            json_object_set(provider, "namespaces", limit);
        }
    }
}

int cmd_patch(struct cli *cli)
{
    const struct kind *kind = change_kind(cli);
    json_t *patch = NULL;
    json_t *before = NULL;
    int code = kind != NULL ? read_patch(cli, &patch) : CLI_USAGE;
    const char *file = cli->args.patch_file;
    if (code == CLI_OK &&
        !cli_resolve_references(cli, kind, patch, file, file != NULL ? file : "--patch")) {
        code = CLI_REFUSED;
    }
    code = code == CLI_OK ? change_fetch(cli, kind, cli->args.words[2], &before) : code;
    if (code == CLI_OK && kind == kind_by_name("Settings")) {
        limit_new_issuers(cli, before, patch);
    }
    if (code == CLI_OK) {
        bool is_plain = value_at(before, "metadata.resourceVersion") != NULL &&
                        !json_is_string(value_at(patch, "metadata.resourceVersion"));
        code = is_plain ? send_patch(cli, kind, before, patch) : apply_merged(cli, before, patch);
    }
    json_decref(before);
    json_decref(patch);
    return code;
}
