/*
 * keygen and version: what needs no server, or little of it.
 */
#include "admin/cli/cli.h"

#include "admin/cli/terminal.h"
#include "node/base/mem.h"
#include "node/tls/key_file.h"
#include "proto/codec/json_path.h"

#include <string.h>

/* ---- keygen ---- */

int cmd_keygen(struct cli *cli)
{
    struct key_ring ring = {.count = 1};
    char text[KEY_FILE_TEXT_MAX];
    key_generate(ring.keys[0]);
    key_file_format(&ring, text, sizeof(text));
    int code = CLI_OK;
    if (cli->args.out != NULL && strcmp(cli->args.out, "-") != 0) {
        code = cli_write_new_file(cli, cli->args.out, text, 0600);
        if (code == CLI_OK) {
            fprintf(cli->err, "wrote %s; every node of the cluster needs the same file\n",
                    cli->args.out);
        }
    } else {
        fputs(text, cli->out);
    }
    key_ring_wipe(&ring);
    explicit_bzero(text, sizeof(text));
    return code;
}

/* ---- version ---- */

/* Returns the JSON of any response, or NULL with the reason in err. */
static json_t *ask_node(struct client *client, const char *path, struct err_info *err)
{
    struct request request = {.method = "GET", .path = path};
    struct answer answer = {0};
    if (client_request(client, &request, &answer, err) != RC_OK) {
        return NULL;
    }
    json_t *json =
        json_loadb(answer.body.data != NULL ? answer.body.data : "", answer.body.len, 0, NULL);
    answer_deinit(&answer);
    terminal_flatten(json);
    return json;
}

int cmd_version(struct cli *cli)
{
    struct client *client = cli_client(cli);
    struct err_info err = {0};
    if (client == NULL) {
        return CLI_USAGE;
    }
    /* The version of the command line is told whether or not a node can be reached. */
    json_t *server = ask_node(client, "/v1/cluster", &err);
    if (integer_at(server, "status") == 403) { /* a namespace token may not see the members */
        json_decref(server);
        server = ask_node(client, "/v1", &err);
    }
    const char *version = json_string_value(json_object_get(server, "version"));
    const char *node = json_string_value(json_object_get(server, "node"));
    if (cli->args.output == OUTPUT_JSON || cli->args.output == OUTPUT_YAML) {
        json_t *json = json_pack("{s:s, s:s*, s:s*}", "skeinctl", SKEIN_VERSION, "skeind", version,
                                 "node", node);
        cli_print(cli, json, cli->args.output);
        json_decref(json);
    } else {
        fprintf(cli->out, "skeinctl %s\n", SKEIN_VERSION);
        if (version != NULL) {
            fprintf(cli->out, "skeind   %s (%s%s%s)\n", version, node != NULL ? node : "",
                    node != NULL ? ", " : "", client_server(client));
        } else if (text_at_or(server, "detail", NULL) != NULL) {
            fprintf(cli->out, "skeind   refused the request: %s\n", text_at(server, "detail"));
        } else {
            fprintf(cli->out, "skeind   not reached: %s\n",
                    err.text[0] != '\0' ? err.text : "not a Skein admin API");
        }
    }
    json_decref(server);
    return CLI_OK;
}
