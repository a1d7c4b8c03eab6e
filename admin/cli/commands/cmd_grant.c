/*
 * grant: adds entries to the grants of a Namespace, which it creates if necessary.
 */
#include "admin/cli/commands/commands.h"

#include "proto/codec/json_path.h"

#include <string.h>

static bool has_text(const json_t *list, const char *text)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        if (strcmp(text_of(json_array_get(list, i)), text) == 0) {
            return true;
        }
    }
    return false;
}

static int add_grants(struct cli *cli, json_t *document)
{
    json_t *spec = value_child(document, "spec");
    if (json_object_get(spec, "grants") == nullptr) {
        json_object_set_new(spec, "grants", json_array());
    }
    json_t *grants = json_object_get(spec, "grants");
    for (size_t i = 2; i < cli->args.word_count; i++) {
        const char *text = cli->args.words[i];
        if (!has_text(grants, text) && json_array_append_new(grants, json_string(text)) != 0) {
            return cli_fail(cli, CLI_USAGE,
                            "a grant is a host, a network, or an address with a port");
        }
    }
    return CLI_OK;
}

int cmd_grant(struct cli *cli)
{
    const char *name = cli->args.words[1];
    struct buf path = cli_object_path(cli, kind_by_name("Namespace"), name);
    json_t *document = nullptr;
    bool is_missing = false;
    int code = cli_call(cli, &(struct request){.method = "GET", .path = path.data}, &document,
                        &is_missing);
    buf_deinit(&path);
    if (code == CLI_OK && is_missing) {
        document = json_pack("{s:s, s:{s:s}}", "kind", "Namespace", "metadata", "name", name);
    }
    if (code == CLI_OK && document == nullptr) {
        return cli_fail(cli, CLI_USAGE, "\"%s\" is not a valid name", name);
    }
    if (code == CLI_OK) {
        code = add_grants(cli, document);
    }
    if (code == CLI_OK) {
        json_t *documents = json_pack("[O]", document);
        code = change_write(cli, documents, is_missing ? CHANGE_CREATE : CHANGE_UPDATE);
        json_decref(documents);
    }
    json_decref(document);
    return code;
}
