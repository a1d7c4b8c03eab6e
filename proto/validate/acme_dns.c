/*
 * Normalizes, validates and selects the DNS providers of Settings.acme, and handles their secrets.
 */
#include "proto/validate/acme_dns.h"

#include "node/base/host_address.h"
#include "node/base/mem.h"
#include "node/base/url.h"
#include "proto/codec/scalar.h"
#include "proto/validate/acme.h"
#include "proto/validate/checks.h"

#include <ctype.h>
#include <string.h>

enum {
    TSIG_KEY_MAX = 512, /* bytes */
    AUTHORIZATION_MAX = 4096,
};

bool acme_dns_is_name(const char *text)
{
    for (const char *label = text;;) {
        size_t len = strspn(label, "abcdefghijklmnopqrstuvwxyz0123456789-_");
        if (len == 0 || len > NAME_MAX_BYTES) {
            return false;
        }
        if (label[len] != '.') {
            return label[len] == '\0' && label + len - text <= NAME_LONG_MAX_BYTES;
        }
        label += len + 1;
    }
}

bool acme_dns_is_within(const char *name, const char *domain)
{
    const char *suffix = domain + (domain[0] == '*');
    size_t len = strlen(name);
    const char *tail = name + len - MIN(len, strlen(suffix));
    return suffix[0] != '\0' && strcmp(tail, suffix) == 0 &&
           (suffix != domain || tail == name || tail[-1] == '.');
}

bool acme_dns_parse_server(const char *text, struct acme_dns_server *ret_server)
{
    struct addr address;
    size_t len = strlen(text);
    const char *rest = "";
    bool is_ip = addr_parse_ip(text, len, &address) == RC_OK;
    if (!is_ip) {
        bool has_brackets = text[0] == '[';
        text += has_brackets;
        len = strcspn(text, has_brackets ? "]" : ":");
        is_ip = addr_parse_ip(text, len, &address) == RC_OK;
        if (has_brackets && (!is_ip || text[len] != ']')) {
            return false;
        }
        rest = text + len + has_brackets;
    }
    uint64_t port = ACME_DNS_PORT;
    if (len == 0 || len >= sizeof(ret_server->host) ||
        (rest[0] != '\0' && (rest[0] != ':' || !u64_parse(rest + 1, strlen(rest + 1), &port))) ||
        port == 0 || port > UINT16_MAX) {
        return false;
    }
    *ret_server = (struct acme_dns_server){.port = (uint16_t)port};
    memcpy(ret_server->host, text, len);
    if (is_ip) {
        return addr_non_unicast(&address) == NULL;
    }
    char name[sizeof(ret_server->host)] = "";
    memcpy(name, text, len - (text[len - 1] == '.'));
    return acme_dns_is_name(name) && name[strspn(name, "0123456789.")] != '\0';
}

bool nameserver_parse(const char *text, struct addr *ret_addr)
{
    struct acme_dns_server server;
    if (!acme_dns_parse_server(text, &server) ||
        addr_parse_ip(server.host, strlen(server.host), ret_addr) != RC_OK) {
        return false;
    }
    addr_set_port(ret_addr, server.port);
    return true;
}

const char *acme_dns_tsig_digest(const char *algorithm)
{
    static const char *const supported[] = {"hmac-sha1", "hmac-sha224", "hmac-sha256",
                                            "hmac-sha384", "hmac-sha512"};
    for (size_t i = 0; i < ARRAY_LEN(supported); i++) {
        if (strcmp(algorithm, supported[i]) == 0) {
            return supported[i] + strlen("hmac-");
        }
    }
    return NULL;
}

/* ---- selection ---- */

static bool is_same_text(const char *left, const char *right)
{
    return left != NULL && right != NULL && strcmp(left, right) == 0;
}

const Skein__AcmeDns *acme_dns_find(const Skein__Acme *acme, const char *name)
{
    for (size_t i = 0; acme != NULL && i < acme->n_dns; i++) {
        if (is_same_text(acme->dns[i]->name, name)) {
            return acme->dns[i];
        }
    }
    return NULL;
}

/* Grows with the provider's most specific domain for the host. 0: none covers the host. */
static size_t specificity(const Skein__AcmeDns *provider, const char *host)
{
    size_t best = provider->n_domains == 0;
    for (size_t i = 0; i < provider->n_domains; i++) {
        const char *domain = provider->domains[i];
        if (acme_dns_is_within(host, domain)) {
            /* "*.example.com" ranks between "example.com" and "a.example.com". */
            best = MAX(best, 1 + strlen(domain) - (domain[0] == '*'));
        }
    }
    return best;
}

static bool admits_namespace(const Skein__AcmeDns *provider, const char *namespace_)
{
    for (size_t i = 0; i < provider->n_namespaces; i++) {
        if (strcmp(provider->namespaces[i], namespace_) == 0) {
            return true;
        }
    }
    return provider->n_namespaces == 0;
}

size_t acme_dns_candidates(const Skein__Acme *acme, const char *host,
                           const Skein__AcmeDns *ret_providers[ACME_DNS_PROVIDERS_MAX])
{
    size_t count = 0;
    size_t best = 1;
    for (size_t i = 0; i < acme->n_dns; i++) {
        size_t rank = specificity(acme->dns[i], host);
        if (rank >= best) {
            count = rank > best ? 0 : count;
            best = rank;
            ret_providers[count++] = acme->dns[i];
        }
    }
    return count;
}

const Skein__AcmeDns *acme_dns_first_for(const Skein__AcmeDns *const *providers, size_t count,
                                         const char *namespace_)
{
    for (size_t i = 0; i < count; i++) {
        if (providers[i]->name != NULL && admits_namespace(providers[i], namespace_)) {
            return providers[i];
        }
    }
    return NULL;
}

const Skein__AcmeDns *acme_dns_select(const Skein__Acme *acme, const char *namespace_,
                                      const char *host, const char **ret_denial)
{
    const Skein__AcmeDns *candidates[ACME_DNS_PROVIDERS_MAX];
    size_t count = acme_dns_candidates(acme, host, candidates);
    const Skein__AcmeDns *selected = acme_dns_first_for(candidates, count, namespace_);
    if (selected == NULL) {
        *ret_denial = count == 0 ? ACME_NO_DNS_TEXT "no entry of Settings.acme.dns covers it"
                                 : ACME_NO_DNS_TEXT
                          "the entry of "
                          "Settings.acme.dns that covers it does not list this namespace";
    }
    return selected;
}

bool acme_dns_is_required(const Skein__Acme *acme, const char *host)
{
    return host[0] == '*' ||
           (acme->challenge == SKEIN__ACME__CHALLENGE__Dns01 && !host_address_parse(host, NULL));
}

/* ---- canonical forms ---- */

/* Removes whitespace at both ends, or everywhere. Wipes the bytes that it frees up. */
static void strip_spaces(char *text, bool everywhere)
{
    size_t len = 0;
    size_t old_len = text != NULL ? strlen(text) : 0;
    for (size_t i = 0; i < old_len; i++) {
        if (!isspace((unsigned char)text[i]) || (!everywhere && len > 0)) {
            text[len++] = text[i];
        }
    }
    while (len > 0 && isspace((unsigned char)text[len - 1])) {
        len--;
    }
    if (len < old_len) {
        mem_wipe(text + len, old_len - len);
    }
}

static void normalise_server(char *text)
{
    strip_spaces(text, false);
    for (char *at = text; at != NULL && *at != '\0'; at++) {
        *at = (char)tolower((unsigned char)*at);
    }
}

void acme_dns_normalise_name(char *text)
{
    normalise_server(text);
    size_t len = text != NULL ? strlen(text) : 0;
    if (len > 1 && text[len - 1] == '.' && isalnum((unsigned char)text[len - 2])) {
        text[len - 1] = '\0';
    }
}

static void normalise_list(char *const *texts, size_t count, void (*normalise)(char *text))
{
    for (size_t i = 0; i < count; i++) {
        normalise(texts[i]);
    }
}

void acme_dns_normalise(Skein__Acme *acme)
{
    for (size_t i = 0; acme != NULL && i < acme->n_dns; i++) {
        Skein__AcmeDns *provider = acme->dns[i];
        normalise_list(provider->domains, provider->n_domains, acme_dns_normalise_name);
        normalise_list(provider->cname_domains, provider->n_cname_domains, acme_dns_normalise_name);
        normalise_list(provider->resolvers, provider->n_resolvers, normalise_server);
        normalise_list(provider->check_servers, provider->n_check_servers, normalise_server);
        acme_dns_normalise_name(provider->dns_zone);
        if (provider->rfc2136 != NULL) {
            normalise_server(provider->rfc2136->server);
            acme_dns_normalise_name(provider->rfc2136->key_name);
            acme_dns_normalise_name(provider->rfc2136->algorithm);
            acme_dns_normalise_name(provider->rfc2136->zone);
            strip_spaces(provider->rfc2136->secret, true);
        }
        if (provider->webhook != NULL) {
            strip_spaces(provider->webhook->url, false);
            strip_spaces(provider->webhook->authorization, false);
        }
    }
}

/* ---- validation ---- */

static void check_domain(struct faults *faults, const char *field, const char *text)
{
    if (!acme_dns_is_name(strncmp(text, "*.", 2) == 0 ? text + 2 : text)) {
        fault_field(faults, field, "expected a domain such as example.com or *.example.com");
    }
}

static void check_dns_server(struct faults *faults, const char *field, const char *text)
{
    struct acme_dns_server server;
    if (text == NULL || !acme_dns_parse_server(text, &server)) {
        fault_field(faults, field,
                    "expected a name or an IP address with an optional port, such as "
                    "ns1.example.com, 192.0.2.53:5353 or [2001:db8::53]:53");
    }
}

static void check_each(struct faults *faults, const char *field, char *const *texts, size_t count,
                       void (*check)(struct faults *faults, const char *field, const char *text))
{
    for (size_t i = 0; i < count; i++) {
        size_t mark = faults_enter_item(faults, field, i);
        check(faults, NULL, texts[i]);
        faults_leave(faults, mark);
    }
}

static bool is_tsig_secret(const char *text)
{
    uint8_t *bytes = NULL;
    size_t len = 0;
    if (base64_decode(text, strlen(text), &bytes, &len) != RC_OK) {
        return false;
    }
    mem_wipe(bytes, len);
    mem_free(bytes);
    return len > 0 && len <= TSIG_KEY_MAX;
}

static void check_rfc2136(struct faults *faults, const Skein__AcmeRfc2136 *update)
{
    check_dns_server(faults, "rfc2136.server", update->server);
    if (update->key_name == NULL || !acme_dns_is_name(update->key_name)) {
        fault_field(faults, "rfc2136.keyName",
                    "expected the name of the TSIG key: letters, digits, '-', '_' and dots");
    }
    if (update->secret != NULL && !is_tsig_secret(update->secret)) {
        fault_field(faults, "rfc2136.secret",
                    "expected 1 to %d bytes in base64, without the key's name and algorithm",
                    TSIG_KEY_MAX);
    }
    if (update->algorithm != NULL && acme_dns_tsig_digest(update->algorithm) == NULL) {
        fault_field(faults, "rfc2136.algorithm",
                    "expected hmac-sha1, hmac-sha224, hmac-sha256, hmac-sha384 or hmac-sha512");
    }
    if (update->zone != NULL && !acme_dns_is_name(update->zone)) {
        fault_field(faults, "rfc2136.zone", "expected a zone such as example.com");
    }
}

static bool is_printable(const char *text, size_t max)
{
    size_t len = 0;
    while (text[len] >= ' ' && text[len] <= '~') {
        len++;
    }
    return text[len] == '\0' && len <= max;
}

static bool is_webhook_url(const char *url)
{
    return url != NULL && url_has_plain_origin(url, true) && is_printable(url, ACME_URL_MAX) &&
           strpbrk(url, " ?#") == NULL;
}

static void check_webhook(struct faults *faults, const Skein__AcmeWebhook *webhook)
{
    if (!is_webhook_url(webhook->url)) {
        fault_field(faults, "webhook.url",
                    "expected an http:// or https:// URL of at most %d bytes, without a query; "
                    "credentials belong in authorization",
                    ACME_URL_MAX);
    }
    if (webhook->authorization != NULL &&
        !is_printable(webhook->authorization, AUTHORIZATION_MAX)) {
        fault_field(faults, "webhook.authorization",
                    "expected a header value of at most %d printable ASCII characters",
                    AUTHORIZATION_MAX);
    }
    check_pem(faults, "webhook.ca", webhook->ca, "CERTIFICATE");
}

static void check_provider(struct faults *faults, const Skein__Acme *acme,
                           const Skein__AcmeDns *provider)
{
    if (provider->name == NULL) {
        fault_field(faults, "name", "is missing; each provider needs a name of its own");
    } else if (acme_dns_find(acme, provider->name) != provider) {
        fault_field(faults, "name", "an earlier provider has the same name");
    } else {
        check_name(faults, "name", provider->name, NAME_MAX_BYTES);
    }
    check_each(faults, "domains", provider->domains, provider->n_domains, check_domain);
    check_each(faults, "cnameDomains", provider->cname_domains, provider->n_cname_domains,
               check_domain);
    check_each(faults, "namespaces", provider->namespaces, provider->n_namespaces,
               check_namespace_name);
    check_each(faults, "resolvers", provider->resolvers, provider->n_resolvers, check_dns_server);
    check_each(faults, "checkServers", provider->check_servers, provider->n_check_servers,
               check_dns_server);
    int mechanisms = (provider->rfc2136 != NULL) + (provider->webhook != NULL) +
                     (provider->command != 0) + (provider->dns_zone != NULL);
    if (mechanisms != 1) {
        fault_add(faults, "expected either rfc2136 or webhook, or command: true, or dnsZone");
    } else if (provider->dns_zone != NULL &&
               (!acme_dns_is_name(provider->dns_zone) || strchr(provider->dns_zone, '.') == NULL)) {
        fault_field(faults, "dnsZone",
                    "expected the spec.zone of a DnsZone, such as lb.example.com");
    } else if (provider->rfc2136 != NULL) {
        check_rfc2136(faults, provider->rfc2136);
    } else if (provider->webhook != NULL) {
        check_webhook(faults, provider->webhook);
    }
}

void acme_dns_check(struct faults *faults, const Skein__Acme *acme)
{
    if (acme == NULL) {
        return;
    }
    if (acme->challenge == SKEIN__ACME__CHALLENGE__Dns01 && acme->n_dns == 0) {
        fault_field(faults, "challenge", "Dns01 needs at least one provider in dns");
    }
    for (size_t i = 0; i < acme->n_dns; i++) {
        size_t mark = faults_enter_item(faults, "dns", i);
        check_provider(faults, acme, acme->dns[i]);
        faults_leave(faults, mark);
    }
}

/* ---- secrets ---- */

static void keep_secret(char **secret, const char *stored)
{
    if (*secret == NULL && stored != NULL) {
        *secret = mem_strdup(stored);
    }
}

void acme_dns_keep_secrets(Skein__Acme *acme, const Skein__Acme *stored)
{
    for (size_t i = 0; acme != NULL && i < acme->n_dns; i++) {
        Skein__AcmeRfc2136 *update = acme->dns[i]->rfc2136;
        Skein__AcmeWebhook *webhook = acme->dns[i]->webhook;
        const Skein__AcmeDns *before = acme_dns_find(stored, acme->dns[i]->name);
        if (before != NULL && update != NULL && before->rfc2136 != NULL &&
            is_same_text(update->server, before->rfc2136->server) &&
            is_same_text(update->key_name, before->rfc2136->key_name)) {
            keep_secret(&update->secret, before->rfc2136->secret);
        }
        if (before != NULL && webhook != NULL && before->webhook != NULL &&
            is_same_text(webhook->url, before->webhook->url)) {
            keep_secret(&webhook->authorization, before->webhook->authorization);
        }
    }
}

bool acme_dns_has_secrets(const Skein__Acme *acme)
{
    for (size_t i = 0; acme != NULL && i < acme->n_dns; i++) {
        const Skein__AcmeDns *provider = acme->dns[i];
        if ((provider->rfc2136 != NULL && provider->rfc2136->secret != NULL) ||
            (provider->webhook != NULL && provider->webhook->authorization != NULL)) {
            return true;
        }
    }
    return false;
}

static void wipe_secret(char **secret)
{
    if (*secret != NULL) {
        mem_wipe(*secret, strlen(*secret));
        MEM_FREE(*secret);
    }
}

void acme_dns_wipe_secrets(Skein__Acme *acme)
{
    for (size_t i = 0; acme != NULL && i < acme->n_dns; i++) {
        if (acme->dns[i]->rfc2136 != NULL) {
            wipe_secret(&acme->dns[i]->rfc2136->secret);
        }
        if (acme->dns[i]->webhook != NULL) {
            wipe_secret(&acme->dns[i]->webhook->authorization);
        }
    }
}
