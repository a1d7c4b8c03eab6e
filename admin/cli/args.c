/*
 * Option table and parser; see the header.
 */
#include "admin/cli/args.h"

#include "admin/cli/kubectl.h"
#include "node/base/reference.h"
#include "proto/codec/near.h"
#include "proto/codec/scalar.h"
#include "proto/warning_kind.h"

#include <stdio.h>
#include <string.h>

#define AT(field) offsetof(struct args, field)

static const struct option_row {
    option_set bit;
    char letter;       /* 0: none */
    const char *name;  /* with its dashes */
    const char *value; /* NULL: a flag */
    size_t offset;     /* of its text in struct args; 0: set_option handles it */
    const char *help;
} option_rows[] = {
    {OPTION_NAMESPACE, 'n', "--namespace", "NAMESPACE", AT(namespace_),
     "Use this namespace. Default: that of the context, then \"default\" if one is needed."},
    {OPTION_ALL_NAMESPACES, 'A', "--all-namespaces", NULL, 0, "Include all namespaces."},
    {OPTION_SELECTOR, 'l', "--selector", "LABELS", AT(selector),
     "Select objects by label, as in `tier=gold,zone`."},
    {OPTION_FILE, 'f', "--file", "FILE", 0,
     "A YAML or JSON manifest, a folder of manifests, or `-` for standard input. Repeatable."},
    {OPTION_TROUBLED, 0, "--troubled", NULL, 0, "List only the objects that have a problem."},
    {OPTION_SEVERITY, 0, "--severity", "SEVERITY", AT(severity),
     "Show and count only problems of at least this severity: `notice`, `warning` or `critical`. "
     "By default, notices are shown but do not affect the exit status."},
    {OPTION_CODE, 0, "--code", "PROBLEM", AT(code), "Show only problems with this code."},
    {OPTION_QUIET, 'q', "--quiet", NULL, 0,
     "Print only the problems that affect the exit status, and nothing if there are none."},
    {OPTION_NAGIOS, 0, "--nagios", NULL, 0,
     "Act as a monitoring plugin: print a summary with performance data, and exit with 0 (OK), 1 "
     "(warning), 2 (critical) or 3 (any error)."},
    {OPTION_CODES, 0, "--codes", NULL, 0,
     "List all codes with their meaning and remedy. This needs no node."},
    {OPTION_OPEN, 0, "--open", NULL, 0, "Leave out the incidents that are closed."},
    {OPTION_NO_CHANGES, 0, "--no-changes", NULL, 0, "Leave out the changes."},
    {OPTION_RECURSIVE, 'R', "--recursive", NULL, 0,
     "Also read the subfolders of each `-f` folder."},
    {OPTION_PATCH, 'p', "--patch", "TEXT", AT(patch),
     "The changes, as a merge patch in JSON or YAML."},
    {OPTION_PATCH_FILE, 0, "--patch-file", "FILE", AT(patch_file),
     "Read the patch from this file, or from standard input for `-`."},
    {OPTION_TYPE, 0, "--type", "TYPE", AT(type),
     "The type of the patch. Only `merge`, the default, is supported."},
    {OPTION_WEIGHT, 0, "--weight", "WEIGHT", AT(weight),
     "Weight of the added endpoints, from 0 to 256. Default: 100."},
    {OPTION_ZONE, 0, "--zone", "ZONE", AT(zone),
     "Zone of the added endpoints, for the Backend's preferZone."},
    {OPTION_REASON, 0, "--reason", "TEXT", AT(reason),
     "The reason, which is stored with the change."},
    {OPTION_FOR, 0, "--for", "DURATION", AT(duration),
     "How long the ban lasts: `1s` to `30d`, longer with `--source`, or `forever` (also `-1s`)."},
    {OPTION_SOURCE, 0, "--source", "NAME", AT(source),
     "Whose bans these are, such as a jail's. Bans of different sources are independent."},
    {OPTION_TIMEOUT, 0, "--timeout", "SPAN", AT(timeout),
     "With `--start`, how long the node may take to become ready. Default: `1m`."},
    {OPTION_PRUNE, 0, "--prune", NULL, 0,
     "Delete the objects that match `-l` and are not in the manifests, in the namespaces of the "
     "manifests. `-n` names the namespaces instead, with commas, and `-A` covers all."},
    {OPTION_ADOPT, 0, "--adopt", NULL, 0,
     "With `--prune`, let an import replace the routes that an import without a name wrote "
     "for its hosts and ports."},
    {OPTION_CHECK_VERSIONS, 0, "--check-versions", NULL, 0,
     "Fail if a `metadata.resourceVersion` in the manifests is out of date."},
    {OPTION_WITHOUT_SECRETS, 0, "--without-secrets", NULL, 0,
     "Do not read the secrets that `fromEnv` and `fromFile` name, and compare none."},
    {OPTION_STRICT, 0, "--strict", NULL, 0,
     "Also refuse a loss of traffic or protection that the change spells out."},
    {OPTION_ACCEPT, 0, "--accept", "WARNING", 0,
     "Let warnings of this kind pass, such as `auth`. Repeat the option or use commas for several "
     "kinds."},
    {OPTION_YES, 'y', "--yes", NULL, 0, "Let every warning pass, unless `--strict` is given."},
    {OPTION_GUARD, 0, "--guard", "DURATION", AT(guard),
     "Let the cluster roll the change back if errors rise within this time, such as 2m."},
    {OPTION_REFUSALS, 0, "--allow-refusals", NULL, 0,
     "Tell the guard that the change is meant to stop traffic."},
    {OPTION_UNDO_PROTECTION, 0, "--undo-protection", NULL, 0,
     "Let the guard remove protection, and undo access rules that refuse nearly all clients."},
    {OPTION_DETACH, 0, "--detach", NULL, 0, "Do not wait for the end of the guard."},
    {OPTION_TO, 0, "--to", "REVISION", AT(to),
     "The revision to restore. Default: the previous one."},
    {OPTION_CLEAR, 0, "--clear", NULL, 0,
     "Delete the object's history, including its old secrets."},
    {OPTION_DRY_RUN, 0, "--dry-run", NULL, 0,
     "Validate and show the changes without writing them."},
    {OPTION_IN_PARTS, 0, "--in-parts", NULL, 0,
     "Write 500 objects per request. This is automatic for very large manifests."},
    {OPTION_ACK, 0, "--ack", "NODES", AT(ack),
     "Wait until this many nodes have the change: `1`, `2`, `majority` or `all`. By default, a "
     "second node has up to two seconds to store it."},
    {OPTION_ACK_TIMEOUT, 0, "--ack-timeout", "SPAN", 0,
     "Wait this long for `--ack`: `10s` by default, and at most `10m`."},
    {OPTION_WAIT, 0, "--wait", NULL, 0, "Same as `--ack all`."},
    {OPTION_OUT, 0, "--out", "FILE", AT(out), "Write to this file instead of standard output."},
    {OPTION_SINCE, 0, "--since", "TOKEN", AT(since),
     "Continue from the position at which earlier output ended."},
    {OPTION_OUTPUT, 'o', "--output", "FORM", 0, "Output format: `table`, `json` or `yaml`."},
    {OPTION_ROLE, 0, "--role", "ROLE", AT(role),
     "Role of the token: `viewer`, `editor` or `admin`."},
    {OPTION_EXPIRES, 0, "--expires", "WHEN", AT(expires),
     "A duration such as `30d`, or a time such as `2026-01-31T10:00:00Z`."},
    {OPTION_DESCRIPTION, 0, "--description", "TEXT", AT(description), "Purpose of the token."},
    {OPTION_LIMIT, 0, "--limit", "COUNT", AT(limit), "Show at most this many entries."},
    {OPTION_PREFIX, 0, "--prefix", "URL", 0, "Purge every URL that starts like this. Repeatable."},
    {OPTION_TAG, 0, "--tag", "TAG", 0, "Purge the responses that have this tag. Repeatable."},
    {OPTION_ALL, 0, "--all", NULL, 0, "Purge all responses."},
    {OPTION_HOST, 0, "--host", "HOST", AT(host), "Limit `--tag` or `--all` to this host."},
    {OPTION_SOFT, 0, "--soft", NULL, 0, "Make the responses stale instead of removing them."},
    {OPTION_REVOKE, 0, "--revoke", NULL, 0, "Also invalidate all existing tickets on every node."},
    {OPTION_KEEP, 0, "--keep", "SPAN", AT(keep),
     "How long nodes still accept the old key. Default: `24h`."},
    {OPTION_FORCE, 0, "--force", NULL, 0, "Let an incomplete import replace working objects."},
    {OPTION_USER, 0, "--user", "NAME", AT(user),
     "Show only this token name, certificate subject or local user (`uid 1000`)."},
    {OPTION_NODE, 0, "--node", "NODE", AT(node),
     "Explain the request as this node would handle it. Default: the connected node."},
    {OPTION_HEADER, 'H', "--header", "LINE", 0,
     "A request header such as `Cookie: a=b`. Repeatable."},
    {OPTION_METHOD, 'X', "--method", "METHOD", AT(method), "The request method. Default: `GET`."},
    {OPTION_LISTENER, 0, "--listener", "NAME", AT(listener),
     "The Listener that receives the request."},
    {OPTION_CLIENT, 0, "--client", "ADDRESS", AT(client), "The IP address of the client."},
    {OPTION_RESPONSE_HEADER, 0, "--response-header", "LINE", 0,
     "A header of a response, to learn whether the cache would store it. Repeatable."},
    {OPTION_RESPONSE_STATUS, 0, "--response-status", "CODE", AT(response_status),
     "The status of that response. Default: `200`."},
    {OPTION_ALL_NODES, 0, "--all-nodes", NULL, 0, "Include the records of every node."},
    {OPTION_BY, 0, "--by", "KEY", AT(by), "Rank the traffic by `client`, `path` or `reason`."},
    {OPTION_ROUTE, 0, "--route", "NAME", AT(route), "With `--by`, count only this route."},
    {OPTION_EVERY, 0, "--every", "SPAN", AT(every), "Refresh interval. Default: `2s`."},
    {OPTION_DATA_DIR, 0, "--data-dir", "DIR", AT(data_dir),
     "The node's data folder. Default: `/var/lib/skein`."},
    {OPTION_ISOLATED, 0, "--isolated", NULL, 0,
     "Keep the restored node from joining any cluster, holding virtual addresses and ordering "
     "certificates."},
    {OPTION_BACKUP, 0, "--backup", "FILE", AT(backup),
     "Read this backup file instead of a running node."},
    {OPTION_NAME, 0, "--name", "NAME", AT(name), "Name of the node. Default: this machine's name."},
    {OPTION_PATH, 0, "--path", "PREFIX", AT(path), "Route only requests below this path."},
    {OPTION_DOMAIN, 0, "--domain", "DOMAIN", AT(domain),
     "Serve an OpenShift Route that has no host as `NAME-NAMESPACE.DOMAIN`."},
    {OPTION_WAF_BACKEND, 0, "--waf-backend", "NAMESPACE/NAME", AT(waf_backend),
     "The Backend of `skein-waf`, for Ingresses that enable ModSecurity. It does not apply to "
     "nginx.conf."},
    {OPTION_STREAM_MAPS, 0, "--tcp-services-configmap", "NAMESPACE/NAME", AT(tcp_services),
     "The ConfigMap of ingress-nginx that maps TCP ports to Services."},
    {OPTION_STREAM_MAPS, 0, "--udp-services-configmap", "NAMESPACE/NAME", AT(udp_services),
     "The ConfigMap of ingress-nginx that maps UDP ports to Services."},
    {OPTION_FILES_FROM, 0, "--files-from", "ADDRESS", AT(files_from),
     "The nginx that keeps serving files and FastCGI: `HOST:PORT`, `http://HOST:PORT`, "
     "`https://HOST[:PORT]`, `unix:/PATH`, or `HOST` for the port on which the request arrived."},
    {OPTION_ALLOW_DIR, 0, "--allow-dir", "DIR", 0,
     "Also let an nginx.conf or haproxy.cfg read files below this folder. Repeatable."},
    {OPTION_DOCKER, 0, "--engine", "URL", AT(engine),
     "The engine's API: `unix:///path` or `tcp://host:port`. Default: `DOCKER_HOST`, then "
     "`unix:///var/run/docker.sock`."},
    {OPTION_DOCKER, 0, "--machine", "NAME", AT(machine),
     "The name of this agent, which must be unique in the namespace. Default: the host name."},
    {OPTION_DOCKER, 0, "--machine-address", "ADDRESS", AT(machine_address),
     "The IP address at which the nodes reach the published ports of this machine."},
    {OPTION_ROUTED_NETWORK, 0, "--routed-network", "NAME", 0,
     "A network of the engine whose containers every node reaches directly. Repeatable."},
    {OPTION_ENTRY_POINT, 0, "--entrypoint", "NAME=TARGET", 0,
     "Map an entry point of Traefik to `http`, `https` or `redirect`, each with an optional "
     "`:LISTENER`, or to `tcp:PORT`. Repeatable."},
    {OPTION_DOCKER, 0, "--linger", "SPAN", AT(linger),
     "How long a route remains after its last container has stopped. Default: `5m`."},
    {OPTION_SITE, 0, "--site", NULL, 0,
     "Convert a host that has Routes into a site. A new host always becomes one."},
    {OPTION_TLS, 0, "--tls", NULL, 0, "Terminate TLS, and redirect plain HTTP to HTTPS."},
    {OPTION_ACME, 0, "--acme", NULL, 0,
     "Like `--tls`, with a certificate from the CA in Settings, or else from Let's Encrypt. This "
     "accepts the CA's terms of service."},
    {OPTION_ACME_CA, 0, "--acme-ca", "CA", AT(acme_ca),
     "Like `--acme`, with this CA for the whole cluster: the URL of its directory, `letsencrypt`, "
     "`letsencrypt-staging`, `zerossl`, `google`, `google-staging`, `sslcom` or `actalis`."},
    {OPTION_ACME_EMAIL, 0, "--acme-email", "EMAIL", AT(acme_email),
     "Like `--acme`, with this contact address for the cluster's account at the CA."},
    {OPTION_CLUSTER_CA, 0, "--cluster-ca", NULL, 0,
     "Like `--tls`, with a certificate from the cluster's own CA. `skeinctl ca` prints its root."},
    {OPTION_ENDPOINT_TLS, 0, "--endpoint-ca", "FILE", AT(endpoint_ca),
     "CA certificates that verify `https://` endpoints, or their self-signed certificate. "
     "Default: the system's."},
    {OPTION_ENDPOINT_TLS, 0, "--endpoint-name", "NAME", AT(endpoint_name),
     "The server name that is sent to `https://` endpoints and expected in their certificates. "
     "Default: their host."},
    {OPTION_ENDPOINT_TLS, 0, "--endpoint-verify", "MODE", AT(endpoint_verify),
     "What to verify of their certificates: `full`, `ca-only` (not the name) or `skip` (nothing). "
     "Default: `full`."},
    {OPTION_HEALTH_CHECK, 0, "--health-check", "PATH", AT(health_check),
     "Probe the endpoints with requests for this path, or only connect to them for `tcp`."},
    {OPTION_BASIC_AUTH, 0, "--basic-auth", "USER", AT(basic_auth),
     "Require this user's password, which is typed or read from standard input."},
    {OPTION_HTPASSWD, 0, "--htpasswd", "FILE", AT(htpasswd),
     "Require a user of this htpasswd file, or of standard input for `-`."},
    {OPTION_CURRENT, 0, "--current", NULL, 0, "Print only the root that clients need now."},
    {OPTION_NEXT, 0, "--next", NULL, 0, "Print only the root that clients need for `nextRoot`."},
    {OPTION_REQUEST, 0, "--request", NULL, 0,
     "Print a signing request for the key of `nextRoot`, or else of `root`, so that another CA can "
     "issue an intermediate."},
    {OPTION_PASSWORD_FILE, 0, "--password-file", "FILE", AT(password_file),
     "Read the password of an encrypted key or archive from this file, or from standard input for "
     "`-`. Default: `SKEIN_CERT_PASSWORD`, then the terminal."},
    {OPTION_ADVERTISE, 0, "--advertise", "ADDRESS", AT(advertise),
     "IP address, with an optional port, at which peers reach this node. With `:PORT` or by "
     "default, the address is detected: once with `--start`, and otherwise at each start."},
    {OPTION_ADMIN_LISTEN, 0, "--admin-listen", "ADDRESS", AT(admin_listen),
     "Serve the admin API and dashboard over TLS on this IP address, with a certificate that the "
     "cluster shares. `self` stands for the advertised address. Default port: 7980."},
    {OPTION_MONITORING_LISTEN, 0, "--monitoring-listen", "ADDRESS", AT(monitoring_listen),
     "Serve `/healthz`, `/readyz` and `/metrics` on this IP address, without TLS or credentials. "
     "`self` stands for the advertised address. Default port: 7981."},
    {OPTION_PROFILE, 0, "--profile", "NAME", AT(profile),
     "The timing of failure detection: `lan`, `fast`, or `wan` for nodes in different data "
     "centers. Use the same one on every node. Default: `lan`."},
    {OPTION_START, 0, "--start", NULL, 0,
     "Enable and start the systemd service, and wait until the node is ready."},
    {OPTION_CHECK, 0, "--check", NULL, 0,
     "Only check the peers. The exit status is 1 if there is a problem."},
    /* This row must follow the flag of the same name; see parse_long. */
    {OPTION_CHECK_PATH, 0, "--check", "PATH", AT(check_path),
     "Require a status from 200 to 399 for a GET of this path."},
    {OPTION_SUCCESSES, 0, "--successes", "COUNT", AT(successes),
     "Probes in a row that each address must pass on each node. Default: 10."},
    {OPTION_DRAIN_TIMEOUT, 0, "--drain-timeout", "SPAN", AT(drain_timeout),
     "How long to wait for the requests and connections of the old endpoints. Default: `1m`."},
    {OPTION_VIRTUAL_ADDRESS, 0, "--virtual-address", "ADDRESS", AT(virtual_address),
     "With `--start`, create the VirtualAddress `front` with this unused IP address."},
    {OPTION_VIRTUAL_NETWORKS, 0, "--virtual-networks", "CIDRS", AT(virtual_networks),
     "Networks from which the node may take virtual addresses, with commas between them, besides "
     "the subnets of its advertised and its default interface."},
    {OPTION_SHARED, 0, "--shared", NULL, 0,
     "Give the virtual address `mode: Shared`, so that all nodes serve its clients."},
    {OPTION_ADMIN_TOKEN_FILE, 0, "--admin-token-file", "FILE", AT(admin_token_file),
     "With `--start`, create an admin token and write it to this new file."},
    {OPTION_KEY_FILE, 0, "--key-file", "FILE", AT(key_file),
     "An existing cluster key file, or `-` for standard input."},
    {OPTION_CONFIG_DIR, 0, "--config-dir", "DIR", AT(config_dir),
     "Folder of `skein.yaml` and `cluster.key`. Default: `/etc/skein`."},
    {OPTION_CLIENT_CERT, 0, "--client-cert", "FILE", AT(client_cert),
     "Client certificate for mTLS to the admin API."},
    {OPTION_CLIENT_KEY, 0, "--client-key", "FILE", AT(client_key),
     "Private key for `--client-cert`."},
    {OPTION_REFERENCE, 0, "--reference", "SYNTAX", AT(reference),
     "Print the full reference as `man` or `markdown`."},
    {OPTION_CONTEXT, 0, "--context", "CONTEXT", AT(context),
     "Use this saved context. Default: `SKEIN_CONTEXT`, then the current context."},
    {OPTION_TOKEN, 0, "--token", "SECRET", AT(token),
     "API token. Other local users can read command lines, so prefer `SKEIN_TOKEN` or "
     "`--token-file`."},
    {OPTION_TOKEN_FILE, 0, "--token-file", "FILE", AT(token_file),
     "Read the API token from this file."},
    {OPTION_CA, 0, "--ca", "FILE", AT(ca),
     "CA certificates (PEM) that verify the server. Default: `SKEIN_CA`, then the system's."},
    {OPTION_INSECURE, 0, "--insecure", NULL, 0, "Do not verify the server's certificate."},
    {OPTION_CERT, 0, "--cert", "FILE", AT(cert),
     "Client certificate (PEM) for mTLS to the admin API."},
    {OPTION_KEY, 0, "--key", "FILE", AT(key), "Private key (PEM) for `--cert`."},
    {OPTION_SERVER, 's', "--server", "URL", AT(server),
     "The node: `unix:///path`, `https://host:port` or `http://host:port`. Default: "
     "`SKEIN_SERVER`, then the context, then the local node."},
    {OPTION_VERSION, 0, "--version", NULL, 0, "Print the version."},
    {OPTION_HELP, 'h', "--help", NULL, 0, "Show help."},
};

/* NULL: there is none; err names the one that is like it. */
static const struct option_row *row_by_name(const char *name)
{
    for (size_t i = 0; i < ARRAY_LEN(option_rows); i++) {
        if (strcmp(option_rows[i].name, name) == 0) {
            return &option_rows[i];
        }
    }
    return NULL;
}

int args_refuse_unknown(const struct args *args, option_set accepted, struct err_info *err)
{
    struct near near = {.word = args->unknown_option};
    for (size_t i = 0; i < ARRAY_LEN(option_rows); i++) {
        if ((accepted & option_rows[i].bit) != 0) {
            near_try(&near, option_rows[i].name);
        }
    }
    return kubectl_hint(near.word, err)
               ? RC_INVALID
               : near_refuse(&near, "option", "skeinctl help COMMAND lists those of a command",
                             err);
}

static const struct option_row *row_by_letter(char letter)
{
    for (size_t i = 0; i < ARRAY_LEN(option_rows); i++) {
        if (option_rows[i].letter == letter) {
            return &option_rows[i];
        }
    }
    return NULL;
}

static int set_output(struct args *args, const char *value, struct err_info *err)
{
    static const struct {
        const char *name;
        enum output_form form;
    } forms[] = {{"table", OUTPUT_TABLE},
                 {"wide", OUTPUT_TABLE},
                 {"json", OUTPUT_JSON},
                 {"yaml", OUTPUT_YAML},
                 {"name", OUTPUT_NAME}};
    for (size_t i = 0; i < ARRAY_LEN(forms); i++) {
        if (keyword_matches(value, forms[i].name)) {
            args->output = forms[i].form;
            args->wide = keyword_matches(value, "wide");
            return RC_OK;
        }
    }
    return err_set(err, RC_INVALID,
                   "--output: \"%.40s\" is unknown; accepted: table, wide, json, yaml, name",
                   value);
}

enum { ACK_TIMEOUT_MAX_MS = 10 * 60 * 1000 };

static int set_ack_timeout(struct args *args, const char *value, struct err_info *err)
{
    if (duration_parse(value, &args->ack_timeout_ms, err) != RC_OK || args->ack_timeout_ms == 0 ||
        args->ack_timeout_ms > ACK_TIMEOUT_MAX_MS) {
        return err_set(err, RC_INVALID,
                       "--ack-timeout: expected a duration from 1ms to 10m, such as 30s");
    }
    return RC_OK;
}

/* One more of an option that may be given several times. */
static int add_text(const char **texts, size_t max, size_t *count, const struct option_row *row,
                    const char *value, struct err_info *err)
{
    if (*count == max) {
        return err_set(err, RC_INVALID, "%s: given more than %zu times", row->name, max);
    }
    texts[(*count)++] = value;
    return RC_OK;
}

static void set_flag(struct args *args, const struct option_row *row)
{
    args->given |= row->bit;
    if (row->bit == OPTION_WAIT) {
        flag_repeats_note(&args->repeats, "--ack", args->ack, "all");
        args->ack = "all";
    }
}

static int set_option(struct args *args, const struct option_row *row, const char *value,
                      struct err_info *err)
{
    args->given |= row->bit;
    if (row->offset != 0) {
        const char **text = (void *)((char *)args + row->offset);
        *text = row->bit == OPTION_TIMEOUT && strcmp(value, "0") == 0 ? "0s" : value;
        return RC_OK;
    }
    if (row->bit == OPTION_ACK_TIMEOUT) {
        return set_ack_timeout(args, value, err);
    }
    if (row->bit == OPTION_ACCEPT) {
        return add_text(args->accepted, ARGS_ACCEPTED_MAX, &args->accepted_count, row, value, err);
    }
    if (row->bit == OPTION_OUTPUT) {
        return set_output(args, value, err);
    }
    if (row->bit == OPTION_FILE) {
        return add_text(args->files, ARGS_FILES_MAX, &args->file_count, row, value, err);
    }
    if (row->bit == OPTION_ALLOW_DIR) {
        return add_text(args->allowed_dirs, ARGS_DIRS_MAX, &args->allowed_dir_count, row, value,
                        err);
    }
    if (row->bit == OPTION_ENTRY_POINT) {
        return add_text(args->entry_points, ARGS_MAPPINGS_MAX, &args->entry_point_count, row, value,
                        err);
    }
    if (row->bit == OPTION_ROUTED_NETWORK) {
        return add_text(args->routed_networks, ARGS_MAPPINGS_MAX, &args->routed_network_count, row,
                        value, err);
    }
    if (row->bit == OPTION_PREFIX) {
        return add_text(args->prefixes, ARGS_PURGES_MAX, &args->prefix_count, row, value, err);
    }
    if (row->bit == OPTION_TAG) {
        return add_text(args->tags, ARGS_PURGES_MAX, &args->tag_count, row, value, err);
    }
    if (row->bit == OPTION_HEADER) {
        return add_text(args->headers, ARGS_HEADERS_MAX, &args->header_count, row, value, err);
    }
    if (row->bit == OPTION_RESPONSE_HEADER) {
        return add_text(args->response_headers, ARGS_HEADERS_MAX, &args->response_header_count, row,
                        value, err);
    }
    return RC_OK;
}

/* Where in the command line the parser is. */
struct cursor {
    int argc;
    char **argv;
    int at;
    const char *values[ARRAY_LEN(option_rows)]; /* the latest of each option */
};

static bool takes_one_value(const struct option_row *row)
{
    return row->offset != 0 || row->bit == OPTION_OUTPUT || row->bit == OPTION_ACK_TIMEOUT;
}

/* An option with a value, which may be the next argument. joined: it stood with the option. */
static int take_option(struct args *args, const struct option_row *row, const char *joined,
                       struct cursor *cursor, struct err_info *err)
{
    if (joined == NULL && cursor->at + 1 < cursor->argc) {
        joined = cursor->argv[++cursor->at];
    }
    if (joined == NULL) {
        return err_set(err, RC_INVALID, "%s needs a value: %s", row->name, row->value);
    }
    const char **previous = &cursor->values[row - option_rows];
    if (takes_one_value(row)) {
        flag_repeats_note(&args->repeats, row->name, row->bit == OPTION_ACK ? args->ack : *previous,
                          joined);
    }
    *previous = joined;
    return set_option(args, row, joined, err);
}

static int parse_long(struct args *args, struct cursor *cursor, struct err_info *err)
{
    const char *word = cursor->argv[cursor->at];
    const char *equals = strchr(word, '=');
    const char *value = equals != NULL ? equals + 1 : NULL;
    char name[NEAR_WORD_MAX];
    (void)snprintf(name, sizeof(name), "%.*s", (int)strcspn(word, "="), word);
    const struct option_row *row = row_by_name(name);
    if (row == NULL) {
        memcpy(args->unknown_option, name, sizeof(name));
        return args_refuse_unknown(args, ~(option_set)0, err);
    }
    if (row->bit == OPTION_CHECK && args->word_count > 0 &&
        (strcmp(args->words[0], "deploy") == 0 || strcmp(args->words[0], "register") == 0)) {
        row++;
    }
    if (row->bit == OPTION_DRY_RUN && value != NULL &&
        (strcmp(value, "client") == 0 || strcmp(value, "server") == 0)) {
        value = NULL; /* kubectl's forms; the node always does the check */
    }
    if (row->value != NULL) {
        return take_option(args, row, value, cursor, err);
    }
    if (value != NULL) {
        return err_set(err, RC_INVALID, "%s takes no value", row->name);
    }
    set_flag(args, row);
    return RC_OK;
}

static int parse_letters(struct args *args, struct cursor *cursor, struct err_info *err)
{
    for (const char *at = cursor->argv[cursor->at] + 1; *at != '\0'; at++) {
        const struct option_row *row = row_by_letter(*at);
        if (row == NULL) {
            return kubectl_hint((const char[]){'-', *at, '\0'}, err)
                       ? RC_INVALID
                       : err_set(err, RC_INVALID, "unknown option -%c", *at);
        }
        if (row->value == NULL) {
            set_flag(args, row);
            continue;
        }
        return take_option(args, row, at[1] != '\0' ? at + 1 + (at[1] == '=') : NULL, cursor, err);
    }
    return RC_OK;
}

int args_parse(int argc, char **argv, struct args *ret_args, struct err_info *err)
{
    *ret_args = (struct args){0};
    bool options = true;
    struct cursor cursor = {.argc = argc, .argv = argv};
    for (cursor.at = 1; cursor.at < argc; cursor.at++) {
        int rc = RC_OK;
        const char *word = argv[cursor.at];
        if (options && strcmp(word, "--") == 0) {
            options = false;
        } else if (options && word[0] == '-' && word[1] == '-') {
            rc = parse_long(ret_args, &cursor, err);
        } else if (options && word[0] == '-' && word[1] != '\0') {
            rc = parse_letters(ret_args, &cursor, err);
        } else if (ret_args->word_count == ARGS_WORDS_MAX) {
            rc = err_set(err, RC_INVALID, "a command may have at most %d arguments; split it",
                         ARGS_WORDS_MAX);
        } else {
            ret_args->words[ret_args->word_count++] = word;
        }
        if (rc != RC_OK) {
            return rc;
        }
    }
    return RC_OK;
}

int args_check(struct args *args, option_set accepted, const char *command, struct err_info *err)
{
    option_set wrong = args->given & ~accepted;
    for (size_t i = 0; i < ARRAY_LEN(option_rows); i++) {
        if ((wrong & option_rows[i].bit) == 0) {
            continue;
        }
        const char *name = option_rows[i].name, *advice = kubectl_advice(name);
        return advice != NULL
                   ? err_set(err, RC_INVALID, "%s is not an option of \"%s\"; %s", name, command,
                             advice)
                   : err_set(err, RC_INVALID, "%s is not an option of \"%s\"; see skeinctl help %s",
                             name, command, command);
    }
    if (strcmp(command, "import") == 0) { /* it has its own kinds, and they imply --strict */
        return RC_OK;
    }
    for (size_t i = 0; i < args->accepted_count; i++) {
        if (warning_kinds_parse(args->accepted[i], &args->accepted_warnings, err) != RC_OK) {
            return RC_INVALID;
        }
    }
    return RC_OK;
}

const char *args_option(option_set accepted, size_t idx)
{
    for (size_t i = 0; i < ARRAY_LEN(option_rows); i++) {
        if ((accepted & option_rows[i].bit) != 0 && idx-- == 0) {
            return option_rows[i].name;
        }
    }
    return NULL;
}

const char *args_wants(const char *word)
{
    if (word[0] != '-' || word[1] == '\0') {
        return NULL;
    }
    const struct option_row *row =
        word[1] == '-' ? row_by_name(word) : row_by_letter(word[strlen(word) - 1]);
    return row != NULL ? row->value : NULL;
}

void args_help(option_set accepted, struct reference *doc)
{
    for (size_t i = 0; i < ARRAY_LEN(option_rows); i++) {
        const struct option_row *row = &option_rows[i];
        if ((accepted & row->bit) == 0) {
            continue;
        }
        const char letter[] = {'-', row->letter, ',', ' ', '\0'};
        char term[40];
        (void)snprintf(term, sizeof(term), "%s%s%s%s", row->letter != 0 ? letter : "", row->name,
                       row->value != NULL ? " " : "", row->value != NULL ? row->value : "");
        reference_item(doc, term, row->help);
    }
}
