/*
 * context: lists, saves, selects and deletes contexts. It needs no server.
 */
#include "admin/cli/context.h"

#include "node/base/mem.h"
#include "proto/codec/json_path.h"
#include "proto/validate/validate.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

static int list_contexts(struct cli *cli, const json_t *file)
{
    static const char *const titles[] = {"CURRENT", "NAME", "SERVER", "NAMESPACE", "CREDENTIAL"};
    static const char *const paths[] = {"current", "name", "server", "namespace", "credential"};
    json_t *items = json_array();
    const char *name;
    json_t *context;
    json_object_foreach(json_object_get(file, "contexts"), name, context)
    {
        bool is_current = strcmp(name, context_selected_name(&cli->args, file)) == 0;
        const char *credential = text_at(context, "cert")[0] != '\0' ? "certificate" : NULL;
        credential = text_at(context, "token")[0] != '\0' ? "token" : credential;
        json_t *item = json_pack("{s:s, s:o, s:s*}", "name", name, "current",
                                 cli_is_text(cli) ? json_string(is_current ? "*" : " ")
                                                  : json_boolean(is_current),
                                 "credential", credential);
        (void)json_object_update(item, context);
        (void)json_object_del(item, "token");
        (void)json_array_append_new(items, item);
    }
    json_t *list = json_pack("{s:o}", "items", items);
    if (!cli_is_text(cli)) {
        cli_print(cli, list, cli->args.output);
    } else if (json_array_size(items) == 0) {
        fputs("no contexts; save one with skeinctl context set NAME --server URL\n", cli->err);
    } else {
        cli_print_list(cli, items, titles, paths, ARRAY_LEN(titles));
    }
    json_decref(list);
    struct err_info err = {0};
    name = context_selected_name(&cli->args, file);
    if (name[0] != '\0' && context_find(file, name, &err) == NULL) {
        fprintf(cli->err, "warning: %s\n", err.text);
    }
    return CLI_OK;
}

static int print_current(struct cli *cli, const json_t *file)
{
    struct err_info err = {0};
    const char *name = context_selected_name(&cli->args, file);
    if (name[0] == '\0') {
        return cli_fail(cli, CLI_REFUSED, "there is no current context");
    }
    if (context_find(file, name, &err) == NULL) {
        return cli_fail(cli, CLI_REFUSED, "%s", err.text);
    }
    fprintf(cli->out, "%s\n", name);
    return CLI_OK;
}

/* NULL keeps the field, and "" removes it. */
static int set_field(json_t *context, const char *field, const char *value, struct err_info *err)
{
    if (value != NULL && value[0] == '\0') {
        (void)json_object_del(context, field);
    } else if (value != NULL && json_object_set_new(context, field, json_string(value)) != 0) {
        return err_set(err, RC_INVALID, "--%s: the value is not UTF-8", field);
    }
    return RC_OK;
}

/* The path becomes absolute. Symbolic links stay, because renewals often replace their targets. */
static int set_path(json_t *context, const char *field, const char *path, struct err_info *err)
{
    bool is_file = path != NULL && path[0] != '\0';
    if (is_file && access(path, R_OK) != 0) {
        return err_set(err, RC_INVALID, "--%s: %s: %s", field, path, strerror(errno));
    }
    if (!is_file || path[0] == '/') {
        return set_field(context, field, path, err);
    }
    char *folder = getcwd(NULL, 0);
    if (folder == NULL) {
        return err_set(err, RC_INVALID, "--%s: the current folder: %s", field, strerror(errno));
    }
    char *absolute = mem_printf("%s/%s", folder, path);
    int rc = set_field(context, field, absolute, err);
    mem_free(absolute);
    free(folder); /* getcwd's own memory */
    return rc;
}

/* Makes the checks of a later command now. It does not connect. */
static int check_connection(const json_t *context, struct err_info *err)
{
    const char *server = text_at_or(context, "server", NULL);
    const struct client_credentials credentials = {
        .token = text_at_or(context, "token", NULL),
        .ca = text_at_or(context, "ca", NULL),
        .cert = text_at_or(context, "cert", NULL),
        .key = text_at_or(context, "key", NULL),
    };
    if (server == NULL) {
        bool has_any =
            credentials.token != NULL || credentials.ca != NULL || credentials.cert != NULL;
        return has_any ? err_set(err, RC_INVALID, "a context with credentials needs --server")
                       : RC_OK;
    }
    struct client *client = NULL;
    int rc = client_new(server, &client, err);
    rc = rc == RC_OK ? client_use(client, &credentials, err) : rc;
    client_free(client);
    return rc;
}

static int set_fields(const struct args *args, json_t *context, struct err_info *err)
{
    const char *namespace_ = args->namespace_;
    if (namespace_ != NULL && namespace_[0] != '\0' &&
        !name_is_label(namespace_, strlen(namespace_))) {
        return err_set(err, RC_INVALID, "\"%.80s\" is not a valid namespace", namespace_);
    }
    if ((args->given & OPTION_INSECURE) != 0) {
        (void)json_object_set_new(context, "insecure", json_true());
    } else if (args->ca != NULL) {
        (void)json_object_del(context, "insecure");
    }
    int rc = set_field(context, "server", args->server, err);
    rc = rc == RC_OK ? set_field(context, "namespace", namespace_, err) : rc;
    rc = rc == RC_OK ? set_field(context, "token", args->token, err) : rc;
    rc = rc == RC_OK ? set_path(context, "ca", args->ca, err) : rc;
    rc = rc == RC_OK ? set_path(context, "cert", args->cert, err) : rc;
    rc = rc == RC_OK ? set_path(context, "key", args->key, err) : rc;
    return rc == RC_OK ? check_connection(context, err) : rc;
}

static int set_context(const struct args *args, json_t *file, const char *name,
                       struct err_info *err)
{
    json_t *contexts = json_object_get(file, "contexts");
    if (name[0] == '\0') {
        return err_set(err, RC_INVALID, "there is no current context; use context set NAME");
    }
    if (json_object_get(contexts, name) == NULL) {
        size_t len =
            strspn(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._@");
        if (name[len] != '\0' || len > CONTEXT_NAME_BYTES_MAX) {
            return err_set(err, RC_INVALID,
                           "the name of a context has up to %d letters, digits and - . _ @",
                           CONTEXT_NAME_BYTES_MAX);
        }
        if (args->server == NULL && args->namespace_ == NULL) {
            return err_set(err, RC_INVALID, "a new context needs --server or --namespace");
        }
        (void)json_object_set_new(contexts, name, json_object());
    }
    return set_fields(args, json_object_get(contexts, name), err);
}

static int change(const struct args *args, json_t *file, const char *name, struct err_info *err)
{
    const char *verb = args->words[1];
    if (strcmp(verb, "set") == 0) {
        return set_context(args, file, name, err);
    }
    if (strcmp(verb, "unset") != 0 && context_find(file, name, err) == NULL) {
        return RC_NOT_FOUND;
    }
    if (strcmp(verb, "use") == 0) {
        return set_field(file, "current", name, err);
    }
    if (strcmp(verb, "delete") == 0) {
        (void)json_object_del(json_object_get(file, "contexts"), name);
    }
    if (strcmp(verb, "unset") == 0 || text_at_is(file, "current", name)) {
        (void)json_object_del(file, "current");
    }
    return RC_OK;
}

static void print_change(struct cli *cli, const json_t *file, const char *name)
{
    static const char *const variables[] = {"SKEIN_CONTEXT", "SKEIN_SERVER", "SKEIN_TOKEN",
                                            "SKEIN_CA"};
    const char *verb = cli->args.words[1];
    if (strcmp(verb, "unset") == 0) {
        fputs("no context is current\n", cli->out);
    } else if (strcmp(verb, "delete") == 0) {
        fprintf(cli->out, "context %s deleted\n", name);
    } else if (strcmp(verb, "use") == 0) {
        fprintf(cli->out, "context %s is current\n", name);
        for (size_t i = 0; i < ARRAY_LEN(variables); i++) {
            const char *value = getenv(variables[i]);
            if (value != NULL && value[0] != '\0') {
                fprintf(cli->err, "warning: %s is set and overrides the context\n", variables[i]);
            }
        }
    } else if (text_at_is(file, "current", name)) {
        fprintf(cli->out, "context %s saved\n", name);
    } else {
        fprintf(cli->out, "context %s saved; select it with: skeinctl context use %s\n", name,
                name);
    }
}

/* Creates the file's folder and locks it, so that concurrent commands lose no change. Returns the
 * descriptor that holds the lock, or -1. The write reports a folder that cannot be used. */
static int lock_folder(const char *path)
{
    char *folder = mem_strdup(path);
    for (char *slash = strchr(folder + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        (void)mkdir(folder, 0700);
        *slash = '/';
    }
    char *last = strrchr(folder, '/');
    if (last != NULL) {
        last[1] = '\0';
    }
    int fd = open(last != NULL ? folder : ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd >= 0) {
        (void)flock(fd, LOCK_EX); /* some network file systems cannot lock a folder */
    }
    mem_free(folder);
    return fd;
}

static int change_file(struct cli *cli, const char *path)
{
    const struct args *args = &cli->args;
    struct err_info err = {0};
    json_t *file = NULL;
    int lock = lock_folder(path);
    int rc = context_file_read(path, &file, &err);
    char *name =
        mem_strdup(args->word_count > 2 ? args->words[2] : context_selected_name(args, file));
    rc = rc == RC_OK ? change(args, file, name, &err) : rc;
    rc = rc == RC_OK ? context_file_write(path, file, &err) : rc;
    if (rc == RC_OK) {
        print_change(cli, file, name);
    }
    if (lock >= 0) {
        (void)close(lock);
    }
    mem_free(name);
    json_decref(file);
    return rc == RC_OK ? CLI_OK
                       : cli_fail(cli, rc == RC_INVALID ? CLI_USAGE : CLI_REFUSED, "%s", err.text);
}

static int run_verb(struct cli *cli, const char *verb, const char *path)
{
    if (strcmp(verb, "list") != 0 && strcmp(verb, "current") != 0) {
        return path != NULL
                   ? change_file(cli, path)
                   : cli_fail(cli, CLI_USAGE, "set HOME or SKEIN_CONTEXT_FILE to save contexts");
    }
    struct err_info err = {0};
    json_t *file = NULL;
    if (context_file_read(path, &file, &err) != RC_OK) {
        return cli_fail(cli, CLI_USAGE, "%s", err.text);
    }
    int code = strcmp(verb, "list") == 0 ? list_contexts(cli, file) : print_current(cli, file);
    json_decref(file);
    return code;
}

int cmd_context(struct cli *cli)
{
    struct args *args = &cli->args;
    const char *verb = args->word_count > 1 ? args->words[1] : "list";
    bool sets = strcmp(verb, "set") == 0;
    bool needs_name = strcmp(verb, "use") == 0 || strcmp(verb, "delete") == 0;
    if (!sets && needs_name != (args->word_count == 3)) {
        return cli_fail_usage(cli);
    }
    if (!sets && (args->given & ~(OPTION_OUTPUT | OPTION_CONTEXT)) != 0) {
        return cli_fail(cli, CLI_USAGE,
                        "only context set takes a server, credentials or a namespace");
    }
    /* Standard input may be slow, so the token is read before the file is locked. */
    char token[CLIENT_TOKEN_MAX];
    struct err_info err = {0};
    if (args->token == NULL && args->token_file != NULL) {
        if (client_read_token(strcmp(args->token_file, "-") == 0 ? "/dev/stdin" : args->token_file,
                              token, &err) != RC_OK) {
            return cli_fail(cli, CLI_USAGE, "%s", err.text);
        }
        args->token = token;
    }
    char *path = context_file_path();
    int code = run_verb(cli, verb, path);
    args->token = NULL;
    explicit_bzero(token, sizeof(token));
    mem_free(path);
    return code;
}
