/*
 * Adds and removes one TXT value, by a signed DNS update (RFC 2136), by a request to a webhook
 * that has the interface of lego's `httpreq` provider, or by a command. The nodes serve the value
 * of a provider with `dnsZone` from its txt record, so nothing is left to do for those.
 */
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/base/timesrc.h"
#include "node/control/acme/dns01.h"
#include "node/net/fetch.h"
#include "proto/codec/scalar.h"

enum {
    UPDATE_TIMEOUT_MS = 20000,
    UPDATE_MAX = 2048,
    WEBHOOK_TIMEOUT_MS = 60000, /* some bridges wait for their DNS service */
    WEBHOOK_RESPONSE_MAX = 256 * 1024,
};

const Skein__AcmeDns *dns01_provider(struct acme_session *session, const json_t *dns)
{
    const Skein__AcmeDns *provider = acme_dns_find(session->config, text_at(dns, "provider"));
    const Skein__AcmeRfc2136 *update = provider != NULL ? provider->rfc2136 : NULL;
    const Skein__AcmeWebhook *webhook = provider != NULL ? provider->webhook : NULL;
    bool is_usable =
        update != NULL ? update->key_name != NULL : webhook != NULL && webhook->url != NULL;
    if (provider == NULL || (!is_usable && !provider->command && provider->dns_zone == NULL)) {
        (void)DNS01_FAIL(session, "this node cannot use the provider %s", text_at(dns, "provider"));
        return NULL;
    }
    if (update != NULL && update->secret == NULL) {
        (void)DNS01_FAIL(session,
                         "the provider %s has no rfc2136.secret; exports omit it, and a new server "
                         "or keyName needs it again",
                         provider->name);
        return NULL;
    }
    return provider;
}

json_t *dns01_destination(const Skein__AcmeDns *provider)
{
    const Skein__AcmeRfc2136 *update = provider->rfc2136;
    if (provider->command) {
        return json_pack("{s:s?}", "command", provider->name); /* the program gets the name */
    }
    if (provider->dns_zone != NULL) {
        return json_pack("{s:s}", "dnsZone", provider->dns_zone);
    }
    return update != NULL
               ? json_pack("[s?s?]", update->server, update->key_name)
               : json_pack("[s?]", provider->webhook != NULL ? provider->webhook->url : NULL);
}

const Skein__AcmeDns *dns01_provider_of_txt(const Skein__Acme *config, const json_t *txt)
{
    const Skein__AcmeDns *named = acme_dns_find(config, text_at(txt, "provider"));
    const Skein__AcmeDns *found = NULL;
    for (size_t i = 0; config != NULL && i < config->n_dns; i++) {
        const Skein__AcmeDns *provider = config->dns[i];
        json_t *destination = dns01_destination(provider);
        if (provider->name != NULL && (found == NULL || provider == named) &&
            json_equal(destination, json_object_get(txt, "destination"))) {
            found = provider;
        }
        json_decref(destination);
    }
    return found != NULL ? found : named;
}

/* The functions below return RC_AUTH or RC_CLOSED if it is certain that nothing was changed. */

/* ---- RFC 2136 ---- */

static int exchange_update(const struct dns_budget *budget, const struct addr *server,
                           const struct tsig_key *key, const struct txt_update *update,
                           struct err_info *err)
{
    struct buf request;
    struct buf response;
    struct tsig_mac mac = {0};
    buf_init(&request, UPDATE_MAX);
    buf_init(&response, NS_MAXMSG);
    int rc = dns_wire_update(&request, (uint16_t)rng_secret_u64(), update) &&
                     tsig_sign(&request, key, time_wall_ms() / 1000, &mac)
                 ? dns_exchange(budget, server, &request, &response, err)
                 : err_set(err, RC_AUTH, "cannot build and sign the update");
    if (rc == RC_OK) {
        rc = dns_wire_read_update(&response, key, &mac, time_wall_ms() / 1000, err);
    }
    buf_deinit(&request);
    buf_deinit(&response);
    return rc;
}

static int send_update(const struct acme_session *session, const Skein__AcmeRfc2136 *config,
                       const struct txt_update *update, struct err_info *err)
{
    struct dns_addresses addresses = {0};
    if (dns_addresses_resolve(&addresses, config->server, err) != RC_OK) {
        return RC_CLOSED;
    }
    uint8_t *secret = NULL;
    struct tsig_key key = {.name = config->key_name,
                           .algorithm =
                               config->algorithm != NULL ? config->algorithm : "hmac-sha256"};
    if (base64_decode(config->secret, strlen(config->secret), &secret, &key.secret_len) != RC_OK) {
        return err_set(err, RC_AUTH, "rfc2136.secret is not base64");
    }
    key.secret = secret;
    const struct dns_budget budget = {&session->cancelled, time_mono_ms() + UPDATE_TIMEOUT_MS};
    int rc = RC_CLOSED;
    for (size_t i = 0; rc == RC_CLOSED && i < addresses.count; i++) {
        rc = exchange_update(&budget, &addresses.items[i], &key, update, err);
    }
    mem_wipe(secret, key.secret_len);
    mem_free(secret);
    return rc;
}

/* ---- webhooks ---- */

/* Tenants see the error, so it never quotes the response. */
static int evaluate_fetch(const struct fetch *fetch, bool has_authorization, struct err_info *err)
{
    if (fetch->rc != RC_OK) {
        return err_set(err, fetch->was_sent ? RC_IO : RC_CLOSED, "%s", fetch->error.text);
    }
    if (fetch->status / 100 == 2) {
        return RC_OK;
    }
    bool lacks_authorization = (fetch->status == 401 || fetch->status == 403) && !has_authorization;
    return err_set(err, fetch->status / 100 == 4 ? RC_AUTH : RC_IO, "it responded with %u%s",
                   fetch->status,
                   lacks_authorization ? ", and webhook.authorization is not set; exports omit it, "
                                         "and a new url needs it again"
                                       : "");
}

static int call_webhook(const struct acme_session *session, const Skein__AcmeWebhook *config,
                        const struct txt_update *update, struct err_info *err)
{
    size_t len = strlen(config->url);
    char *url = mem_printf("%s%s%s", config->url, len > 0 && config->url[len - 1] == '/' ? "" : "/",
                           update->adds ? "present" : "cleanup");
    json_t *document = json_pack("{s:s+,s:s}", "fqdn", update->name, ".", "value", update->value);
    char *body = json_dumps(document, JSON_COMPACT);
    ASSERT(body != NULL);
    char *authorization = config->authorization != NULL && config->authorization[0] != '\0'
                              ? mem_printf("Authorization: %s", config->authorization)
                              : NULL;
    const char *const headers[] = {"Content-Type: application/json", authorization, NULL};
    struct fetch fetch = {.url = url,
                          .ca = config->ca,
                          .headers = headers,
                          .body = body,
                          .body_len = strlen(body),
                          .timeout_ms = WEBHOOK_TIMEOUT_MS,
                          .needs_only_status = true};
    buf_init(&fetch.response, WEBHOOK_RESPONSE_MAX);
    session_fetch(session, &fetch);
    int rc = evaluate_fetch(&fetch, authorization != NULL, err);
    if (authorization != NULL) {
        mem_wipe(authorization, strlen(authorization));
    }
    buf_deinit(&fetch.response);
    mem_free(authorization);
    mem_free(body);
    json_decref(document);
    mem_free(url);
    return rc;
}

/* ---- all providers ---- */

static int change_record(struct acme_session *session, json_t *record, const json_t *dns, bool adds)
{
    (void)json_object_del(record, "commandOutput");
    const Skein__AcmeDns *provider = dns01_provider(session, dns);
    if (provider == NULL) {
        return RC_AUTH;
    }
    const struct txt_update update = {.zone = text_at(dns, "zone"),
                                      .name = text_at(dns, "name"),
                                      .value = text_at(dns, "value"),
                                      .adds = adds};
    const char *verb = adds ? "add" : "remove";
    struct err_info err = {0};
    int rc = RC_OK;
    if (provider->rfc2136 != NULL) {
        rc = send_update(session, provider->rfc2136, &update, &err);
    } else if (provider->command) {
        rc = dns01_run_command(session, &update, provider->name, record, &err);
    } else if (provider->webhook != NULL) {
        rc = call_webhook(session, provider->webhook, &update, &err);
    }
    if (rc != RC_OK && provider->rfc2136 != NULL) {
        (void)DNS01_FAIL(session, "the provider %s cannot %s %s in the zone %s: %s", provider->name,
                         verb, update.name, update.zone, err.text);
    } else if (rc != RC_OK) {
        (void)DNS01_FAIL(session, "the %s of the provider %s cannot %s %s: %s",
                         provider->command ? "command" : "webhook", provider->name, verb,
                         update.name, err.text);
    }
    return rc;
}

bool dns01_present(struct acme_session *session, json_t *record)
{
    json_t *dns = json_object_get(record, "dns");
    int rc = change_record(session, record, dns, true);
    if (rc == RC_OK) {
        field_set_number(dns, "presented", time_wall_ms());
        (void)json_object_set_new(
            dns, "waiting",
            json_sprintf("checking that the DNS servers show the TXT record at %s",
                         text_at(dns, "name")));
    } else if (rc == RC_AUTH || rc == RC_CLOSED) {
        (void)json_object_set_new(dns, "refused", json_true());
    }
    return rc == RC_OK;
}

bool dns01_clean_up(struct acme_session *session, json_t *txt)
{
    return change_record(session, txt, txt, false) == RC_OK;
}
