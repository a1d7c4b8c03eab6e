/*
 * Validates Settings.alerts, and keeps its URLs and authorizations secret.
 */
#include "proto/validate/alerts.h"

#include "node/base/mem.h"
#include "node/base/url.h"
#include "proto/validate/checks.h"

#include <string.h>

enum { SECRET_BYTES_MAX = 4096 };

/* Returns the first webhook with this name, or NULL. */
static const Skein__AlertWebhook *find_webhook(const Skein__Alerts *alerts, const char *name)
{
    for (size_t i = 0; name != NULL && i < alerts->n_webhooks; i++) {
        if (alerts->webhooks[i]->name != NULL && strcmp(alerts->webhooks[i]->name, name) == 0) {
            return alerts->webhooks[i];
        }
    }
    return NULL;
}

/* ---- validation ---- */

static bool is_ascii_line(const char *text, char lowest)
{
    size_t len = 0;
    while (text[len] >= lowest && text[len] <= '~') {
        len++;
    }
    return text[len] == '\0' && len <= SECRET_BYTES_MAX;
}

static bool has_valid_host(const struct url_parts *parts)
{
    const char *at = memchr(parts->authority, '@', parts->authority_len);
    const char *host = at != NULL ? at + 1 : parts->authority;
    char *text = mem_strndup(host, parts->authority_len - (size_t)(host - parts->authority));
    struct faults quoting;
    faults_init(&quoting);
    check_authority(&quoting, NULL, text);
    bool is_valid = !faults_any(&quoting) && strchr(text, '@') == NULL;
    faults_deinit(&quoting);
    mem_free(text);
    return is_valid;
}

static void check_destination(struct faults *faults, const char *url, const char *ca)
{
    check_pem(faults, "ca", ca, "CERTIFICATE");
    if (url == NULL) {
        return; /* see alerts_warning */
    }
    const struct url_parts parts = url_split(url, strlen(url));
    if (!parts.has_plain_scheme || !is_ascii_line(url, '!') || strchr(url, '#') != NULL) {
        fault_field(faults, "url",
                    "expected an http:// or https:// URL of at most %d ASCII characters, without "
                    "spaces, line breaks or '#'",
                    SECRET_BYTES_MAX);
    } else if (!has_valid_host(&parts)) {
        fault_field(faults, "url",
                    "has no valid host and port; in a password, write %%40 for '@' and %%2F for "
                    "'/'");
    }
    check_absent(faults, "ca", ca != NULL && parts.is_http, "with an http:// URL");
}

static void check_webhook(struct faults *faults, const Skein__Alerts *alerts,
                          const Skein__AlertWebhook *webhook)
{
    if (webhook->name == NULL) {
        fault_field(faults, "name", "is required");
    } else if (find_webhook(alerts, webhook->name) != webhook) {
        fault_field(faults, "name", "is also the name of an earlier webhook");
    } else {
        check_name(faults, "name", webhook->name, ALERT_NAME_MAX);
    }
    check_destination(faults, webhook->url, webhook->ca);
    const char *authorization = webhook->authorization != NULL ? webhook->authorization : "";
    if (!is_ascii_line(authorization, ' ')) {
        fault_field(faults, "authorization",
                    "expected one line of at most %d ASCII characters, such as \"Bearer TOKEN\"",
                    SECRET_BYTES_MAX);
    }
    check_absent(faults, "authorization",
                 authorization[0] != '\0' && webhook->url != NULL &&
                     url_split(webhook->url, strlen(webhook->url)).has_user,
                 "with a user in the URL");
    for (size_t i = 0; i < webhook->n_namespaces; i++) {
        size_t mark = faults_enter_item(faults, "namespaces", i);
        check_namespace_name(faults, NULL, webhook->namespaces[i]);
        faults_leave(faults, mark);
    }
}

void alerts_check(struct faults *faults, const Skein__Alerts *alerts)
{
    if (alerts == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "alerts");
    for (size_t i = 0; i < alerts->n_webhooks; i++) {
        size_t item = faults_enter_item(faults, "webhooks", i);
        check_webhook(faults, alerts, alerts->webhooks[i]);
        faults_leave(faults, item);
    }
    const char *name = alerts->cluster_name;
    if (name != NULL && (name[0] == '\0' || !is_ascii_line(name, ' '))) {
        fault_field(faults, "clusterName", "expected one line of ASCII text");
    }
    if (alerts->heartbeat != NULL) {
        (void)faults_enter(faults, "heartbeat");
        check_destination(faults, alerts->heartbeat->url, alerts->heartbeat->ca);
    }
    faults_leave(faults, mark);
}

char *alerts_warning(const Skein__SettingsSpec *spec)
{
    const Skein__Alerts *alerts = spec != NULL ? spec->alerts : NULL;
    for (size_t i = 0; alerts != NULL && i < alerts->n_webhooks; i++) {
        if (alerts->webhooks[i]->url == NULL) {
            return mem_printf("alerts.webhooks[%zu].url is missing, so that webhook gets no "
                              "incidents; exports omit secrets",
                              i);
        }
    }
    if (alerts != NULL && alerts->heartbeat != NULL && alerts->heartbeat->url == NULL) {
        return mem_strdup("alerts.heartbeat.url is missing, so no heartbeat is sent; exports omit "
                          "secrets");
    }
    return NULL;
}

/* ---- the secrets ---- */

static Skein__Alerts *alerts_of(const void *settings)
{
    const Skein__SettingsSpec *spec = ((const Skein__Settings *)settings)->spec;
    return spec != NULL ? spec->alerts : NULL;
}

static void keep_text(char **text, const char *stored)
{
    if (*text == NULL && stored != NULL) {
        *text = mem_strdup(stored);
    }
}

void alerts_keep_secrets(ProtobufCMessage *now, const ProtobufCMessage *before)
{
    Skein__Alerts *alerts = alerts_of(now);
    const Skein__Alerts *stored = alerts_of(before);
    if (alerts == NULL || stored == NULL) {
        return;
    }
    for (size_t i = 0; i < alerts->n_webhooks; i++) {
        Skein__AlertWebhook *webhook = alerts->webhooks[i];
        const Skein__AlertWebhook *old = find_webhook(stored, webhook->name);
        if (old != NULL && old->url != NULL) {
            keep_text(&webhook->url, old->url);
            keep_text(&webhook->authorization,
                      strcmp(webhook->url, old->url) == 0 ? old->authorization : NULL);
        } else if (old != NULL && webhook->url == NULL) {
            keep_text(&webhook->authorization, old->authorization);
        }
    }
    if (alerts->heartbeat != NULL && stored->heartbeat != NULL) {
        keep_text(&alerts->heartbeat->url, stored->heartbeat->url);
    }
}

static void remove_text(char **text)
{
    mem_wipe(*text, *text != NULL ? strlen(*text) : 0);
    MEM_FREE(*text);
}

ProtobufCMessage *alerts_remove_secrets(const ProtobufCMessage *settings, ProtobufCMessage *copy)
{
    const Skein__Alerts *given = alerts_of(settings);
    if (given == NULL || (given->n_webhooks == 0 && given->heartbeat == NULL)) {
        return copy;
    }
    if (copy == NULL) {
        copy = message_copy(settings);
    }
    Skein__Alerts *alerts = alerts_of(copy);
    for (size_t i = 0; i < alerts->n_webhooks; i++) {
        remove_text(&alerts->webhooks[i]->url);
        remove_text(&alerts->webhooks[i]->authorization);
    }
    if (alerts->heartbeat != NULL) {
        remove_text(&alerts->heartbeat->url);
    }
    return copy;
}
