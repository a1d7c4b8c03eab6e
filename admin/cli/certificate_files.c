/*
 * Gives the reader of certificate files its password: from --password-file, the environment or the
 * terminal, but never from the command line, which other users can read.
 */
#include "admin/cli/certificate_files.h"

#include "node/base/mem.h"
#include "node/base/user_text.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { FILE_BYTES_MAX = 1 << 20 };

#define PASSWORD_VARIABLE "SKEIN_CERT_PASSWORD"

int cli_read_certificates(struct cert_files *files, const char *name, const struct buf *content,
                          struct err_info *err)
{
    const char *given = files->password;
    if (given == NULL) {
        files->password = getenv(PASSWORD_VARIABLE);
    }
    uint64_t iterations = files->iterations;
    int rc = cert_files_read(files, content->data, content->len, err);
    if (rc == RC_AUTH && files->password == NULL && isatty(STDIN_FILENO) == 1) {
        char *prompt = mem_printf("Password of %s: ", name);
        for (char *at = prompt; *at != '\0'; at++) { /* getpass bypasses the terminal's filter */
            if (*at < ' ' || *at > '~') {
                *at = '?';
            }
        }
        char *typed = getpass(prompt);
        if (typed != NULL) {
            files->password = typed;
            files->iterations = iterations;
            rc = cert_files_read(files, content->data, content->len, err);
            mem_wipe(typed, strlen(typed));
        }
        mem_free(prompt);
    }
    if (rc == RC_AUTH && files->password == NULL) {
        rc = err_set(err, rc, "needs a password; set " PASSWORD_VARIABLE ", or use a terminal");
    }
    files->password = given;
    return rc;
}

json_t *cli_pem_value(const struct cert_files *files, unsigned wanted)
{
    char *text = cert_files_pem(files, wanted);
    json_t *value = json_string(text);
    cert_files_free_text(text);
    return value;
}

static int add_file(struct cli *cli, struct cert_files *files, const char *path)
{
    struct buf content;
    struct err_info err = {0};
    int code = cli_read_file(cli, path, FILE_BYTES_MAX, &content);
    size_t count = files->count;
    if (code == CLI_OK && cli_read_certificates(files, path, &content, &err) != RC_OK) {
        code = cli_fail(cli, CLI_USAGE, "%s %s", path, err.text);
    } else if (code == CLI_OK && files->count == count) {
        code = cli_fail(cli, CLI_USAGE, "%s has no %s in PEM, DER, PKCS #7 or PKCS #12", path,
                        files->wanted == CERT_ITEM_PRIVATE_KEY ? "private key" : "certificate");
    }
    content.wipes = true;
    buf_deinit(&content);
    return code;
}

int cli_set_ca(struct cli *cli, json_t *spec, const char *path)
{
    struct cert_files files = {.wanted = CERT_ITEM_CERTIFICATE};
    int code = add_file(cli, &files, path);
    if (code == CLI_OK) {
        (void)json_object_set_new(spec, "ca", cli_pem_value(&files, CERT_ITEM_CERTIFICATE));
    }
    cert_files_deinit(&files);
    return code;
}

/* The password is the first line of its file. */
static int read_password(struct cli *cli, struct buf *ret_text, const char **ret_password)
{
    const char *path = cli->args.password_file;
    int code = cli_read_file(cli, path, CERT_FILES_PASSWORD_MAX, ret_text);
    ret_text->wipes = true;
    *ret_password = "";
    if (code != CLI_OK || ret_text->len == 0) {
        return code;
    }
    size_t len = ret_text->len;
    struct err_info err = {0};
    *ret_password = ret_text->data;
    if (user_text_begin(ret_password, &len, &err) != RC_OK) {
        return cli_fail(cli, CLI_USAGE, "%s: %s", path, err.text);
    }
    ret_text->data[strcspn(ret_text->data, "\r\n")] = '\0';
    return CLI_OK;
}

int cli_set_pair(struct cli *cli, json_t *spec)
{
    const struct args *args = &cli->args;
    bool has_key_file = args->key != NULL && strcmp(args->key, args->cert) != 0;
    struct cert_files files = {.wanted = CERT_ITEM_CERTIFICATE};
    struct buf password = {0};
    int code =
        args->password_file != NULL ? read_password(cli, &password, &files.password) : CLI_OK;
    if (!has_key_file) {
        files.wanted |= CERT_ITEM_PRIVATE_KEY;
    }
    if (code == CLI_OK) {
        code = add_file(cli, &files, args->cert);
    }
    if (code == CLI_OK && has_key_file) {
        files.wanted = CERT_ITEM_PRIVATE_KEY;
        code = add_file(cli, &files, args->key);
    }
    cert_files_sort_chain(&files);
    size_t keys = cert_files_count(&files, CERT_ITEM_PRIVATE_KEY);
    if (code == CLI_OK && keys == files.count) {
        code = cli_fail(cli, CLI_USAGE, "%s has no certificate", args->cert);
    } else if (code == CLI_OK && keys == 0) {
        code =
            cli_fail(cli, CLI_USAGE, "%s has no private key; name its file with --key", args->cert);
    } else if (code == CLI_OK && keys > 1) {
        code = cli_fail(cli, CLI_USAGE, "%s has several private keys",
                        has_key_file ? args->key : args->cert);
    } else if (code == CLI_OK) {
        (void)json_object_set_new(spec, "chain", cli_pem_value(&files, CERT_ITEM_CERTIFICATE));
        (void)json_object_set_new(spec, "key", cli_pem_value(&files, CERT_ITEM_PRIVATE_KEY));
    }
    cert_files_deinit(&files);
    buf_deinit(&password);
    return code;
}
