/*
 * expose --acme and --cluster-ca: names the ACME CA in Settings if they have none, and checks
 * that the host can get a certificate.
 */
#include "admin/cli/commands/commands.h"

#include "proto/codec/json_path.h"
#include "proto/validate/acme.h"
#include "proto/validate/acme_dns.h"

#include <fnmatch.h>
#include <string.h>

static bool is_private_address(const char *host)
{
    static const char *const patterns[] = {
        "10.*",        "127.*",     "169.254.*", "172.1[6-9].*", "172.2?.*",
        "172.3[01].*", "192.168.*", "192.0.2.*", "198.51.100.*", "203.0.113.*"};
    if (host[0] == '[') {
        return host[1] != '2' && host[1] != '3'; /* global addresses are in 2000::/3 */
    }
    bool matches = false;
    for (size_t i = 0; i < ARRAY_LEN(patterns); i++) {
        matches |= fnmatch(patterns[i], host, 0) == 0;
    }
    return matches && host[strspn(host, "0123456789.")] == '\0';
}

static bool is_private_name(const char *host)
{
    static const char *const domains[] = {".arpa",      ".corp",        ".example", ".home",
                                          ".internal",  ".invalid",     ".lan",     ".local",
                                          ".localhost", ".localdomain", ".test"};
    const char *last = strrchr(host, '.');
    for (size_t i = 0; last != NULL && i < ARRAY_LEN(domains); i++) {
        if (strcmp(last, domains[i]) == 0) {
            return true;
        }
    }
    return last == NULL && host[0] != '[';
}

/* Edits `acme`, which may be empty, as the options ask. */
static int choose_ca(struct cli *cli, const char *host, json_t *acme)
{
    const char *stored = text_at_or(acme, "directory", NULL);
    const char *wanted = cli->args.acme_ca != NULL ? cli->args.acme_ca
                         : stored != NULL          ? stored
                                                   : "letsencrypt";
    const struct acme_ca *ca = acme_ca_find(wanted);
    const char *directory = ca != NULL ? ca->directory : wanted;
    bool is_new = stored == NULL || strcmp(stored, directory) != 0;
    if (ca == NULL && strncmp(wanted, "https://", strlen("https://")) != 0) {
        return cli_fail(cli, CLI_USAGE,
                        "--acme-ca: expected the https:// URL of an ACME directory, or one of %s",
                        ACME_CA_NAMES);
    }
    if (ca != NULL && is_private_address(host)) {
        return cli_fail(
            cli, CLI_USAGE,
            "%s cannot validate %s, which is not an IP address of the internet; use --cluster-ca",
            ca->name, host);
    }
    if (ca != NULL && is_private_name(host)) {
        return cli_fail(cli, CLI_REFUSED,
                        "%s cannot validate %s, which is not a name in the public DNS; use --tls, "
                        "or name your own CA with --acme-ca",
                        ca->name, host);
    }
    if (is_new && ca != NULL && ca->needs_eab) {
        return cli_fail(cli, CLI_REFUSED,
                        "%s needs the key of an account; store it first with: skeinctl patch "
                        "settings default -p '{spec: {acme: {directory: %s, eab: {keyId: ID, "
                        "hmacKey: KEY}}}}'",
                        ca->name, ca->name);
    }
    if (is_new && stored != NULL) {
        if ((cli->args.given & (OPTION_FORCE | OPTION_DRY_RUN)) == 0) {
            return cli_fail(cli, CLI_REFUSED,
                            "the cluster uses the CA %s; --force changes it, which replaces the "
                            "ACME certificates of all hosts",
                            stored);
        }
        (void)json_object_del(acme, "eab"); /* both belong to the old CA */
        (void)json_object_del(acme, "ca");
    }
    if (is_new) {
        (void)fprintf(cli->err, "note: using the CA %s accepts its terms of service\n", directory);
    }
    if ((is_new && json_object_set_new(acme, "directory", json_string(directory)) != 0) ||
        (cli->args.acme_email != NULL &&
         json_object_set_new(acme, "email", json_string(cli->args.acme_email)) != 0)) {
        return cli_fail(cli, CLI_USAGE, "an argument is not valid UTF-8");
    }
    return CLI_OK;
}

static int add_settings(struct cli *cli, const char *host, json_t *documents)
{
    json_t *settings = NULL;
    int code = create_fetch(cli, "Settings", "default", &settings);
    if (settings == NULL) {
        settings = json_pack("{s:s, s:{s:s}, s:{}}", "kind", "Settings", "metadata", "name",
                             "default", "spec");
    }
    const json_t *stored = value_at(settings, "spec.acme");
    json_t *acme = stored != NULL ? json_deep_copy(stored) : json_object();
    code = code != CLI_OK ? code : choose_ca(cli, host, acme);
    if (code == CLI_OK && !json_equal(acme, stored)) {
        (void)json_object_set(json_object_get(settings, "spec"), "acme", acme);
        (void)json_array_append(documents, settings);
    }
    json_decref(acme);
    json_decref(settings);
    return code;
}

static int require_cluster_ca(struct cli *cli)
{
    json_t *settings = NULL;
    int code = create_fetch(cli, "Settings", "default", &settings);
    if (code == CLI_OK && value_at(settings, "spec.clusterCa") == NULL) {
        code = cli_fail(cli, CLI_REFUSED, NO_CLUSTER_CA_TEXT);
    }
    json_decref(settings);
    return code;
}

int expose_acme_prepare(struct cli *cli, const char *host, json_t *documents)
{
    bool uses_cluster_ca = (cli->args.given & OPTION_CLUSTER_CA) != 0;
    if (!uses_cluster_ca && acme_host_error(host) != NULL) {
        return cli_fail(cli, CLI_USAGE, "--acme: %s", acme_host_error(host));
    }
    uint64_t timeout_ms;
    json_t *index = NULL;
    int code = order_read_timeout(cli, &timeout_ms);
    code = code != CLI_OK ? code : cli_get(cli, "/v1", &index);
    bool is_admin =
        text_at_is(index, "user.role", "admin") && text_at_is(index, "user.namespace", "");
    json_decref(index);
    if (code == CLI_OK && is_admin && uses_cluster_ca) {
        return require_cluster_ca(cli);
    }
    if (code != CLI_OK || is_admin) {
        return code != CLI_OK ? code : add_settings(cli, host, documents);
    }
    return (cli->args.given & (OPTION_ACME_CA | OPTION_ACME_EMAIL)) == 0
               ? CLI_OK
               : cli_fail(cli, CLI_REFUSED,
                          "--acme-ca and --acme-email change Settings, which only a cluster admin "
                          "may do; --acme alone uses the cluster's CA");
}

int expose_acme_check(struct cli *cli, const json_t *response)
{
    const json_t *items = json_object_get(response, "items");
    for (size_t i = 0; i < json_array_size(items); i++) {
        const json_t *warnings = json_object_get(json_array_get(items, i), "warnings");
        for (size_t j = 0; j < json_array_size(warnings); j++) {
            const char *text = text_of(json_array_get(warnings, j));
            if (strcmp(text, ACME_NO_CA_TEXT) == 0) {
                return cli_fail(cli, CLI_REFUSED,
                                "the cluster has no CA yet, and only a cluster admin may choose "
                                "one; ask an admin to set Settings.acme, then repeat this command");
            }
            if (strstr(text, "Settings.clusterCa is not set") != NULL) {
                return cli_fail(cli, CLI_REFUSED, NO_CLUSTER_CA_TEXT);
            }
            if (strstr(text, "Settings.clusterCa") != NULL ||
                strncmp(text, ACME_NO_DNS_TEXT, strlen(ACME_NO_DNS_TEXT)) == 0) {
                return cli_fail(cli, CLI_REFUSED, "%s; a cluster admin can change that", text);
            }
            if (strcmp(text, ACME_NO_HTTPS_TEXT) != 0) {
                continue;
            }
            if ((cli->args.given & OPTION_FORCE) == 0) {
                return cli_fail(cli, CLI_REFUSED,
                                "%s; set listen.https and restart the node, or add --force if "
                                "other nodes serve HTTPS",
                                text);
            }
            (void)fprintf(cli->err, "warning: %s\n", text);
        }
    }
    return CLI_OK;
}
