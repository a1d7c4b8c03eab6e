/*
 * Chooses the server and the credentials from flags, the environment and the saved context.
 */
#include "admin/cli/context.h"

#include "node/base/mem.h"
#include "node/base/paths.h"
#include "proto/codec/json_path.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static const char *unless_empty(const char *text)
{
    return text != NULL && text[0] != '\0' ? text : NULL;
}

/* The environment overrides the current context, but not one that the --context flag names. */
static const char *setting(const struct args *args, const char *variable, const json_t *context,
                           const char *field)
{
    const char *saved = unless_empty(text_at(context, field));
    const char *given = unless_empty(getenv(variable));
    return given == NULL || (saved != NULL && args->context != NULL) ? saved : given;
}

/* Returns NULL for the local node. */
static const char *named_server(const struct args *args, const json_t *context)
{
    return unless_empty(args->server) != NULL ? args->server
                                              : setting(args, "SKEIN_SERVER", context, "server");
}

static bool is_server_of(const json_t *context, const char *server)
{
    const char *saved = text_at(context, "server");
    size_t len = MIN(strlen(saved), strlen(server));
    const char *rest = saved[len] != '\0' ? saved + len : server + len;
    return len > 0 && strncmp(saved, server, len) == 0 &&
           (rest[0] == '\0' || strcmp(rest, "/") == 0);
}

static void warn_if_exposed(struct cli *cli, const char *path)
{
    struct stat info;
    if (text_at(cli->context, "token")[0] != '\0' && stat(path, &info) == 0 &&
        (info.st_mode & 077) != 0) {
        fprintf(cli->err,
                "skeinctl: warning: other users can access the tokens in %s; run chmod 600 on it\n",
                path);
    }
}

void context_select(struct cli *cli)
{
    const struct args *args = &cli->args;
    if (args->context != NULL && args->context[0] == '\0') {
        return;
    }
    struct err_info err = {0};
    json_t *file = NULL;
    char *path = context_file_path();
    int rc = context_file_read(path, &file, &err);
    const char *name = context_selected_name(args, file);
    json_t *context = rc == RC_OK && name[0] != '\0' ? context_find(file, name, &err) : NULL;
    if (context == NULL && (rc != RC_OK || name[0] != '\0')) {
        cli->context_error = mem_strdup(err.text);
    }
    /* A command for another cluster does not inherit the namespace of the current context. */
    if (context != NULL && (args->context != NULL || text_at(context, "server")[0] == '\0' ||
                            is_server_of(context, named_server(args, context)))) {
        cli->context = json_incref(context);
        (void)json_object_set_new(context, "name", json_string(name));
        warn_if_exposed(cli, path);
    }
    json_decref(file);
    mem_free(path);
}

const char *context_namespace(const struct cli *cli)
{
    return unless_empty(text_at(cli->context, "namespace"));
}

void context_print_server_hint(struct cli *cli)
{
    const char *server = named_server(&cli->args, cli->context);
    if (server == NULL && access(PATHS_ADMIN_SOCKET, W_OK) != 0 && errno == EACCES) {
        fputs("  Repeat the command with sudo: this machine's node accepts root and members of the "
              "group skein.\n"
              "  To use another node, select it with --server URL or SKEIN_SERVER.\n",
              cli->err);
    } else if (server == NULL) {
        fputs("  Select a node with --server URL or SKEIN_SERVER, or start one with skeind --dev.\n"
              "  The system node accepts root and members of the group skein.\n",
              cli->err);
    } else if (is_server_of(cli->context, server)) {
        fprintf(cli->err, "  This is the server of context %s; see skeinctl context list.\n",
                text_at(cli->context, "name"));
    }
    if (server != NULL && strncmp(server, "https://", strlen("https://")) == 0) {
        const char *bracket = strchr(server, ']');
        if (strchr(bracket != NULL ? bracket : server + strlen("https:"), ':') == NULL) {
            fputs("  The URL has no port, so 443 was used; the admin port is usually 7980.\n",
                  cli->err);
        }
    }
}

/* False: err says what is wrong with an option. */
static bool use_credentials(struct cli *cli, struct err_info *err)
{
    const struct args *args = &cli->args;
    /* What a context has saved is only for its own server. */
    const json_t *context =
        is_server_of(cli->context, client_server(cli->client)) ? cli->context : NULL;
    const char *token = args->token;
    char from_file[CLIENT_TOKEN_MAX];
    if (token == NULL && args->token_file != NULL) {
        const char *path = strcmp(args->token_file, "-") == 0 ? "/dev/stdin" : args->token_file;
        if (client_read_token(path, from_file, err) != RC_OK) {
            return false;
        }
        token = from_file;
    } else if (token == NULL) {
        token = setting(args, "SKEIN_TOKEN", context, "token");
    }
    bool has_pair = args->cert != NULL || args->key != NULL;
    struct client_credentials credentials = {
        .token = unless_empty(token),
        .namespace_ = args->namespace_,
        .ca = args->ca != NULL ? unless_empty(args->ca) : setting(args, "SKEIN_CA", context, "ca"),
        .cert = has_pair ? args->cert : unless_empty(text_at(context, "cert")),
        .key = has_pair ? args->key : unless_empty(text_at(context, "key")),
    };
    if (credentials.namespace_ == NULL && (args->given & OPTION_ALL_NAMESPACES) == 0) {
        credentials.namespace_ = context_namespace(cli);
    }
    credentials.insecure =
        (args->given & OPTION_INSECURE) != 0 ||
        (credentials.ca == NULL && json_is_true(json_object_get(context, "insecure")));
    int rc = client_use(cli->client, &credentials, err);
    explicit_bzero(from_file, sizeof(from_file));
    if (rc == RC_OK && credentials.insecure) {
        fprintf(cli->err,
                "skeinctl: warning: --insecure: an unverified server can read the token\n");
    }
    return rc == RC_OK;
}

/* The system node has priority, so that a development node cannot capture production commands. */
static char *local_server(void)
{
    char *folder = paths_dev_folder();
    char *dev = mem_printf("%s/" PATHS_SOCKET_NAME, folder);
    bool use_dev =
        access(PATHS_ADMIN_SOCKET, F_OK) != 0 && paths_is_private(folder) && access(dev, F_OK) == 0;
    char *server = mem_printf("unix://%s", use_dev ? dev : PATHS_ADMIN_SOCKET);
    mem_free(dev);
    mem_free(folder);
    return server;
}

struct client *cli_client(struct cli *cli)
{
    struct err_info err = {0};
    if (cli->client != NULL) {
        return cli->client;
    }
    if (cli->context_error != NULL) {
        (void)cli_fail(cli, CLI_USAGE, "%s", cli->context_error);
        return NULL;
    }
    const char *named = named_server(&cli->args, cli->context);
    char *server = named != NULL ? mem_strdup(named) : local_server();
    if (client_new(server, &cli->client, &err) != RC_OK || !use_credentials(cli, &err)) {
        (void)cli_fail(cli, CLI_USAGE, "%s", err.text);
        client_free(cli->client);
        cli->client = NULL;
    }
    mem_free(server);
    return cli->client;
}
