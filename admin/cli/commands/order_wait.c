/*
 * Follows the order of a certificate, for expose and renew.
 */
#include "admin/cli/commands/commands.h"

#include "node/base/timesrc.h"
#include "proto/codec/json_path.h"
#include "proto/codec/scalar.h"

#include <string.h>
#include <time.h>

#define UNWANTED_TEXT "its route is gone, or the `ask` Backend has refused its name"

enum { WAIT_MS = 300000, POLL_NS = 200000000 };

int order_read_timeout(struct cli *cli, uint64_t *ret_ms)
{
    struct err_info err = {0};
    *ret_ms = WAIT_MS;
    return cli->args.timeout == NULL || duration_parse(cli->args.timeout, ret_ms, &err) == RC_OK
               ? CLI_OK
               : cli_fail(cli, CLI_USAGE, "--timeout: %s", err.text);
}

/* Returns an exit code, or -1 while the order is under way. */
static int judge_order(struct cli *cli, const struct order_watch *watch, const json_t *object)
{
    const json_t *acme = value_at(object, "status.acme");
    const char *state = text_at(acme, "state");
    const char *host = watch->host;
    bool renews = watch->replaced != NULL;
    const char *outcome = !renews                      ? "the route is stored"
                          : watch->replaced[0] != '\0' ? "the present certificate stays"
                                                       : "the request is stored";
    if (renews && acme == NULL) {
        return cli_fail(cli, CLI_REFUSED,
                        "the cluster no longer renews %s, and will delete it: " UNWANTED_TEXT,
                        host);
    }
    if (strcmp(state, "Issued") == 0 &&
        !(renews && text_at_is(object, "status.fingerprint", watch->replaced))) {
        (void)fprintf(cli_is_text(cli) ? cli->out : cli->err,
                      "Certificate %s/%s issued, valid until %s\n", cli_namespace(cli),
                      text_at(acme, "certificate"), text_at(acme, "notAfter"));
        return CLI_OK;
    }
    if (strcmp(state, "Blocked") == 0) {
        return cli_fail(cli, CLI_REFUSED, "%s, but %s gets no certificate: %s", outcome, host,
                        text_at(acme, "message"));
    }
    if (strcmp(state, "Failed") != 0 || text_at_is(acme, "nextAttempt", "")) {
        return -1; /* without a delay, the node is trying the other type of challenge */
    }
    const char *need = text_at_is(acme, "dnsProvider", "")
                           ? "reach the cluster under that name on port 80 or 443"
                           : "see the TXT record that the DNS provider writes";
    return cli_fail(cli, CLI_REFUSED,
                    "%s, but %s has no %scertificate yet: %s\n"
                    "  The cluster must reach the CA, and the CA must %s.\n"
                    "  Skein tries again at %s.",
                    outcome, host, renews ? "new " : "", text_at(acme, "message"), need,
                    text_at(acme, "nextAttempt"));
}

int order_wait(struct cli *cli, const struct order_watch *watch)
{
    const char *name = watch->name;
    uint64_t timeout_ms;
    int code = order_read_timeout(cli, &timeout_ms);
    if (code != CLI_OK || timeout_ms == 0) {
        return code;
    }
    (void)fflush(cli->out);
    (void)fprintf(cli->err, "waiting for the certificate of %s; Ctrl-C leaves the order running\n",
                  watch->host);
    (void)fflush(cli->err);
    for (uint64_t start_ms = time_mono_ms();;) {
        json_t *object = NULL;
        (void)nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL);
        code = create_fetch(cli, watch->kind, name, &object);
        const json_t *acme = value_at(object, "status.acme");
        if (code == CLI_OK) {
            code =
                object != NULL
                    ? judge_order(cli, watch, object)
                    : cli_fail(cli, CLI_REFUSED, "%s %s was deleted%s", watch->kind, name,
                               watch->replaced != NULL ? ", as happens when " UNWANTED_TEXT : "");
        }
        if (code < 0 && time_mono_ms() - start_ms >= timeout_ms) {
            code = cli_fail(cli, CLI_REFUSED,
                            "timed out, and the order continues (%s); see skeinctl describe %s "
                            "%s -n %s",
                            text_at_or(acme, "message", "pending"),
                            watch->replaced != NULL ? "certificate" : "route", name,
                            cli_namespace(cli));
        }
        json_decref(object);
        if (code >= 0) {
            return code;
        }
    }
}
