/*
 * renew: has the cluster replace a certificate that it manages, and waits for the new one.
 */
#include "admin/cli/commands/commands.h"

#include "node/base/mem.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"
#include "proto/validate/acme.h"
#include "proto/validate/certificate_request.h"

#include <string.h>

/* The argument is the name of a Certificate, or a host with a certificate of its own. */
static int find_certificate(struct cli *cli, json_t **ret_certificate)
{
    const char *word = cli->args.words[1];
    bool is_wildcard = strncmp(word, "*.", 2) == 0;
    int code = is_wildcard ? CLI_OK : create_fetch(cli, "Certificate", word, ret_certificate);
    if (code == CLI_OK && *ret_certificate == NULL) {
        char *name =
            mem_printf("acme%s.%s", is_wildcard ? "-wildcard" : "", is_wildcard ? word + 2 : word);
        code = create_fetch(cli, "Certificate", name, ret_certificate);
        mem_free(name);
    }
    if (code == CLI_OK && *ret_certificate == NULL) {
        return cli_fail(cli, CLI_REFUSED,
                        "namespace %s has no Certificate %s; the status of its route names the one "
                        "that serves it, or says why it has none",
                        cli_namespace(cli), word);
    }
    return code;
}

static int check_renewable(struct cli *cli, const json_t *certificate)
{
    const char *name = text_at(certificate, "metadata.name");
    const json_t *annotations = value_at(certificate, "metadata.annotations");
    bool is_managed = value_at(certificate, "status.acme") != NULL;
    if (!is_managed && json_object_get(annotations, ACME_ANNOTATION) != NULL) {
        return cli_fail(cli, CLI_REFUSED,
                        "the cluster does not renew Certificate %s: no route asks for it, Settings "
                        "deny its name, or the `ask` Backend has refused it\n  To undo a refusal, "
                        "set tls.acme or tls.clusterCa on the name's own route. If it has none, "
                        "have `ask` approve the name and delete the Certificate.",
                        name);
    }
    if (!is_managed) {
        return cli_fail(cli, CLI_REFUSED,
                        "the cluster does not renew Certificate %s: it was uploaded, or this node "
                        "is too old",
                        name);
    }
    if (text_at_is(certificate, "status.acme.state", "Blocked")) {
        return cli_fail(cli, CLI_REFUSED, "Certificate %s cannot be renewed: %s", name,
                        text_at(certificate, "status.acme.message"));
    }
    return CLI_OK;
}

static int annotate(struct cli *cli, const char *name, const char *fingerprint)
{
    json_t *patch =
        json_pack("{s:{s:{s:s}}}", "metadata", "annotations", RENEW_ANNOTATION, fingerprint);
    struct buf path = cli_object_path(cli, kind_by_name("Certificate"), name);
    cli_put_write_query(cli, &path);
    char *body = json_text(patch, 0);
    const struct request request = {.method = "PATCH",
                                    .path = path.data,
                                    .content_type = "application/merge-patch+json",
                                    .body = body,
                                    .len = strlen(body)};
    json_t *response = NULL;
    int code = cli_write(cli, &request, false, &response);
    json_decref(response);
    mem_free(body);
    buf_deinit(&path);
    json_decref(patch);
    return code;
}

/* The delay protects the limits of the account, which all namespaces share. */
static int report_delay(struct cli *cli, const json_t *certificate)
{
    const json_t *acme = value_at(certificate, "status.acme");
    if (!text_at_is(acme, "state", "Failed") || text_at_is(acme, "nextAttempt", "")) {
        return CLI_OK;
    }
    return cli_fail(cli, CLI_REFUSED,
                    "the next order for Certificate %s waits until %s, because the last one "
                    "failed: %s\n  Unless the CA has imposed a rate limit, an admin can retry now "
                    "by changing any field of Settings.acme.",
                    text_at(certificate, "metadata.name"), text_at(acme, "nextAttempt"),
                    text_at(acme, "message"));
}

int cmd_renew(struct cli *cli)
{
    json_t *certificate = NULL;
    uint64_t timeout_ms = 0;
    int code = order_read_timeout(cli, &timeout_ms);
    code = code != CLI_OK ? code : find_certificate(cli, &certificate);
    code = code != CLI_OK ? code : check_renewable(cli, certificate);
    const char *name = text_at(certificate, "metadata.name");
    const char *fingerprint = text_at(certificate, "status.fingerprint");
    if (code == CLI_OK && fingerprint[0] != '\0') { /* otherwise the first order is under way */
        code = annotate(cli, name, fingerprint);
    }
    code = code != CLI_OK ? code : report_delay(cli, certificate);
    if (code == CLI_OK) {
        const struct order_watch watch = {
            .kind = "Certificate", .name = name, .host = name, .replaced = fingerprint};
        code = order_wait(cli, &watch);
    }
    json_decref(certificate);
    return code;
}
