/*
 * Adds and removes one TXT value with the program of the node setting acme.dnsCommand. The keeper
 * runs it.
 */
#include "node/base/log.h"
#include "node/control/acme/dns01.h"
#include "node/control/config/settings.h"
#include "node/keeper/link/keeper_run.h"

#include <poll.h>
#include <stdio.h>

enum { POLL_MS = 20 };

/* Many DNS services replace all values of a name in one request, so concurrent runs would lose
 * each other's values. */
static atomic_flag is_running = ATOMIC_FLAG_INIT;

static void run_program(const struct acme_session *session, const struct txt_update *update,
                        const char *provider, struct keeper_run *run)
{
    struct keeper_request request = {.type = KEEPER_DNS_COMMAND, .dns_update.adds = update->adds};
    (void)snprintf(request.dns_update.name, KEEPER_TEXT_MAX, "%s", update->name);
    (void)snprintf(request.dns_update.zone, KEEPER_TEXT_MAX, "%s", update->zone);
    (void)snprintf(request.dns_update.value, KEEPER_TEXT_MAX, "%s", update->value);
    (void)snprintf(request.dns_update.provider, KEEPER_TEXT_MAX, "%s", provider);
    keeper_run_start(run, &request, session->node_settings->acme_dns_command_timeout_ms);
    while (!keeper_run_poll(run)) {
        if (session->cancelled) {
            keeper_run_close(run);
        }
        (void)poll(NULL, 0, POLL_MS);
    }
}

int dns01_run_command(const struct acme_session *session, const struct txt_update *update,
                      const char *provider, json_t *record, struct err_info *err)
{
    if (session->node_settings == NULL || session->node_settings->acme_dns_command.count == 0) {
        return err_set(err, RC_CLOSED, "the node setting acme.dnsCommand is not set");
    }
    /* A tenant may control the zone's SOA record, and the program may be a careless script. */
    if (!acme_dns_is_name(update->name) || !acme_dns_is_name(update->zone) ||
        update->name[0] == '-' || update->zone[0] == '-') {
        return err_set(err, RC_CLOSED, "the name or its zone is not a plain DNS name");
    }
    while (atomic_flag_test_and_set(&is_running)) {
        if (session->cancelled) {
            return err_set(err, RC_CLOSED, "cancelled");
        }
        (void)poll(NULL, 0, POLL_MS);
    }
    struct keeper_run run;
    run_program(session, update, provider, &run);
    atomic_flag_clear(&is_running);
    if (run.result.outcome != PROGRAM_FAILED) {
        return run.result.outcome == PROGRAM_SUCCEEDED ? RC_OK : err_set(err, RC_IO, "cancelled");
    }
    /* Tenants see the error, so only the log and the status of Settings get the output. */
    const char *text = run.result.text;
    log_warn("acme.dnsCommand failed", "name=%s reason=\"%s\"", update->name, text);
    field_set_text(record, "commandOutput", text);
    return err_set(err, RC_IO, "%.*s; the status of Settings has its output",
                   (int)strcspn(text, ":"), text);
}
