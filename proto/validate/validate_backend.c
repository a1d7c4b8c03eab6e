/*
 * What makes a Backend and an Endpoint acceptable.
 *
 * Loopback and link-local addresses are accepted: backends on the machine itself are ordinary.
 */
#include "proto/validate/checks.h"

#include "node/base/mem.h"
#include "node/base/socket_path.h"
#include "proto/validate/acme_dns.h"
#include "proto/validate/port_route.h"
#include "proto/validate/validate.h"

#include <ctype.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>

#define LETTERS_AND_DIGITS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

static void check_address(struct faults *faults, const char *address)
{
    char canonical[ENDPOINT_ADDRESS_MAX];
    struct err_info err;
    if (address == NULL || address[0] == '\0') {
        fault_field(faults, "address", "is missing; expected an address such as 10.1.0.4:8080");
    } else if (backend_address_canonical(address, canonical, &err) != RC_OK) {
        fault_field(faults, "address", "%s", err.text);
    }
}

/* `backend` is NULL for an Endpoint object, whose status then reports a conflict. */
static void check_socket_use(struct faults *faults, const char *address,
                             const Skein__EndpointCheck *own, const Skein__BackendSpec *backend)
{
    if (socket_path_of(address) == NULL) {
        return;
    }
    check_absent(faults, "healthCheck.port", own != NULL && own->has_port, "with a Unix socket");
    const char *conflict = backend != NULL ? backend_socket_conflict(backend, own) : NULL;
    if (conflict != NULL) {
        fault_field(faults, "address", "cannot be a Unix socket: %s", conflict);
    }
}

const char *backend_socket_conflict(const Skein__BackendSpec *spec, const Skein__EndpointCheck *own)
{
    if (spec->protocol == SKEIN__BACKEND_SPEC__PROTOCOL__Udp) {
        return "the Backend has protocol Udp";
    }
    if (spec->client_ports != NULL) {
        return "the Backend has clientPorts";
    }
    if (spec->deny_local_addresses) {
        return "the Backend has denyLocalAddresses";
    }
    bool is_exempt = own != NULL && own->has_enabled && !own->enabled;
    if (spec->health_check != NULL && spec->health_check->has_port && !is_exempt) {
        return "the Backend has healthCheck.port";
    }
    return NULL;
}

static void check_zone(struct faults *faults, const char *zone)
{
    if (zone != NULL && !zone_is_valid(zone)) {
        fault_field(faults, "zone",
                    "\"%.80s\" is not a valid zone: 1 to 63 letters, digits, '-', '_' and '.', "
                    "starting and ending with a letter or digit",
                    zone);
    }
}

static void check_prefer_zone(struct faults *faults, const Skein__BackendSpec *spec)
{
    bool binds = spec->balance == SKEIN__BACKEND_SPEC__BALANCE__Source ||
                 spec->balance == SKEIN__BACKEND_SPEC__BALANCE__Hash ||
                 spec->balance == SKEIN__BACKEND_SPEC__BALANCE__First;
    check_absent(
        faults, "preferZone", spec->prefer_zone && binds,
        "with balance Source, Hash or First, which select the same endpoint in every zone");
}

/* An address and where it stands, for finding duplicates in n log n. */
struct place {
    const char *address;
    size_t idx;
};

static int compare_places(const void *a, const void *b)
{
    const struct place *left = a;
    const struct place *right = b;
    int order = strcmp(left->address, right->address);
    if (order != 0) {
        return order;
    }
    return left->idx < right->idx ? -1 : left->idx > right->idx;
}

static void check_duplicates(struct faults *faults, Skein__BackendEndpoint *const *endpoints,
                             size_t count)
{
    struct place *places = mem_array(count, sizeof *places);
    size_t used = 0;
    for (size_t i = 0; i < count; i++) {
        if (endpoints[i]->address != NULL) {
            places[used++] = (struct place){.address = endpoints[i]->address, .idx = i};
        }
    }
    qsort(places, used, sizeof *places, compare_places);
    for (size_t i = 1; i < used; i++) {
        if (strcmp(places[i].address, places[i - 1].address) == 0) {
            size_t mark = faults_enter_item(faults, "endpoints", places[i].idx);
            fault_field(faults, "address", "%.80s is in endpoints[%zu] already", places[i].address,
                        places[i - 1].idx);
            faults_leave(faults, mark);
        }
    }
    mem_free(places);
}

/* An Endpoint's id is NAMESPACE/BACKEND/ADDRESS. */
static void check_id_length(struct faults *faults, const char *namespace_, const char *backend,
                            const char *address)
{
    if (namespace_ == NULL || backend == NULL || address == NULL) {
        return;
    }
    size_t len = strlen(namespace_) + strlen(backend) + strlen(address);
    if (len + 2 > OBJECT_ID_MAX) {
        fault_field(faults, "address",
                    "has %zu bytes together with the namespace and the Backend's name; at most %d "
                    "are accepted",
                    len, OBJECT_ID_MAX - 2);
    }
}

static void check_endpoints(struct faults *faults, const Skein__Metadata *metadata,
                            const Skein__BackendSpec *spec)
{
    size_t count = spec->n_endpoints;
    for (size_t i = 0; i < count; i++) {
        const Skein__BackendEndpoint *endpoint = spec->endpoints[i];
        size_t mark = faults_enter_item(faults, "endpoints", i);
        check_address(faults, endpoint->address);
        check_socket_use(faults, endpoint->address, endpoint->health_check, spec);
        if (metadata != NULL) {
            check_id_length(faults, metadata->namespace_, metadata->name, endpoint->address);
        }
        check_endpoint_health(faults, endpoint->health_check, spec);
        check_zone(faults, endpoint->zone);
        check_name(faults, "agent", endpoint->agent, NAME_MAX_BYTES);
        faults_leave(faults, mark);
    }
    check_duplicates(faults, spec->endpoints, count);
}

static void check_order(struct faults *faults, const Skein__BackendSpec *spec)
{
    if (spec->balance != SKEIN__BACKEND_SPEC__BALANCE__First) {
        check_absent(faults, "endpointOrder", spec->n_endpoint_order > 0,
                     "unless balance is First");
        return;
    }
    check_absent(faults, "orderedBackups", spec->ordered_backups,
                 "with balance First, which uses backups in the order of the list");
    check_absent(faults, "endpointOrder", spec->n_endpoint_order > 0 && spec->n_endpoints > 0,
                 "together with endpoints, whose order counts");
    if (spec->n_endpoints > ORDERED_MAX) {
        fault_field(faults, "endpoints", "has %zu entries; balance First accepts at most %d",
                    spec->n_endpoints, ORDERED_MAX);
    }
    for (size_t i = 0; i < spec->n_endpoint_order; i++) {
        char canonical[ENDPOINT_ADDRESS_MAX];
        struct err_info err;
        size_t mark = faults_enter_item(faults, "endpointOrder", i);
        if (backend_address_canonical(spec->endpoint_order[i], canonical, &err) != RC_OK) {
            fault_add(faults, "%s", err.text);
        }
        faults_leave(faults, mark);
    }
}

static void check_hash(struct faults *faults, const Skein__BackendSpec *spec)
{
    bool by_hash = spec->balance == SKEIN__BACKEND_SPEC__BALANCE__Hash;
    if (spec->hash == NULL) {
        if (by_hash) {
            fault_field(faults, "hash", "is missing; balance is Hash");
        }
        return;
    }
    check_absent(faults, "hash", !by_hash, "unless balance is Hash");
    size_t mark = faults_enter(faults, "hash");
    const Skein__Hash *hash = spec->hash;
    bool named = hash->on == SKEIN__HASH__ON__Header || hash->on == SKEIN__HASH__ON__Cookie ||
                 hash->on == SKEIN__HASH__ON__Query;
    if (!hash->has_on) {
        fault_field(faults, "on",
                    "is missing; expected ClientAddress, Header, Cookie, Query, Path or Host");
    } else if (named && hash->name == NULL) {
        fault_field(faults, "name", "is missing; it names the header, cookie or query parameter");
    }
    check_absent(faults, "name", hash->has_on && !named && hash->name != NULL,
                 "unless \"on\" is Header, Cookie or Query");
    check_token(faults, "name", hash->name, "name of a header, cookie or query parameter");
    faults_leave(faults, mark);
}

static void check_passive(struct faults *faults, const Skein__PassiveCheck *check)
{
    if (check == NULL) {
        return;
    }
    bool on_status = check->n_on == 0;
    for (size_t i = 0; i < check->n_on; i++) {
        on_status |= check->on[i] == SKEIN__RETRIES__ON__Status;
    }
    check_absent(faults, "passiveCheck.statuses", !on_status && check->n_statuses != 0,
                 "unless \"on\" has Status");
    for (size_t i = 0; check->consecutive && i < check->n_statuses; i++) {
        check_absent(faults, "passiveCheck.consecutive", check->statuses[i] < 500,
                     "with a status below 500, because such a response resets the count");
    }
    if (check->max_eject != NULL && check->max_eject->ms < duration_ms(check->eject, 0)) {
        fault_field(faults, "passiveCheck.maxEject", "must not be shorter than eject");
    }
}

static void check_limits(struct faults *faults, const Skein__BackendLimits *limits, bool http2)
{
    if (limits == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "limits");
    check_absent(faults, "connectionsPerEndpoint", http2 && limits->has_connections_per_endpoint,
                 "with protocol Http2, where requests share connections; use requestsPerEndpoint");
    check_absent(faults, "scope",
                 limits->scope == SKEIN__BACKEND_LIMITS__SCOPE__Cluster &&
                     !limits->has_connections_per_endpoint && !limits->has_requests_per_endpoint,
                 "as Cluster without connectionsPerEndpoint or requestsPerEndpoint");
    faults_leave(faults, mark);
}

static bool is_uri(const char *text)
{
    size_t scheme = strspn(text, LETTERS_AND_DIGITS "+.-");
    bool valid = isalpha((unsigned char)text[0]) && strncmp(text + scheme, "://", 3) == 0;
    for (const char *at = text; valid && *at != '\0'; at++) {
        valid = *at > ' ' && *at <= '~';
    }
    return valid;
}

static void check_alt_names(struct faults *faults, const Skein__BackendTls *tls)
{
    enum { ALT_NAME_BYTES_MAX = 2048 };
    for (size_t i = 0; i < tls->n_subject_alt_names; i++) {
        const char *name = tls->subject_alt_names[i];
        size_t item = faults_enter_item(faults, "subjectAltNames", i);
        if (strlen(name) > ALT_NAME_BYTES_MAX) {
            check_people_text(faults, NULL, name, ALT_NAME_BYTES_MAX);
        } else if (strchr(name, ':') == NULL) {
            check_server_name(faults, NULL, name + (strncmp(name, "*.", 2) == 0 ? 2 : 0));
        } else if (!is_uri(name)) {
            fault_add(faults, "is neither a DNS name nor a URI such as spiffe://example.org/web");
        }
        faults_leave(faults, item);
    }
}

static void check_ciphers(struct faults *faults, const Skein__BackendTls *tls)
{
    enum { CIPHERS_BYTES_MAX = 2048 };
    if (tls->ciphers == NULL) {
        return;
    }
    size_t len = strspn(tls->ciphers, LETTERS_AND_DIGITS ":+-!_@=.");
    if (len == 0 || len > CIPHERS_BYTES_MAX || tls->ciphers[len] != '\0') {
        fault_field(faults, "ciphers",
                    "must be an OpenSSL cipher list of at most %d bytes, such as HIGH:!SHA1",
                    CIPHERS_BYTES_MAX);
    }
    check_absent(faults, "ciphers",
                 tls->has_profile && tls->profile == SKEIN__BACKEND_TLS__PROFILE__Modern,
                 "with profile: Modern, which has only TLS 1.3");
}

static void check_tls(struct faults *faults, const Skein__BackendTls *tls)
{
    if (tls == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "tls");
    check_pem(faults, "ca", tls->ca, "CERTIFICATE");
    check_server_name(faults, "serverName", tls->server_name);
    bool full = !tls->has_verify || tls->verify == SKEIN__ROUTE_TLS__VERIFY__Full;
    if (full && tls->server_name == NULL && tls->n_subject_alt_names == 0) {
        fault_field(faults, "serverName",
                    "is missing; endpoints are verified by it, unless verify is CaOnly or Skip");
    }
    check_absent(faults, "subjectAltNames", !full && tls->n_subject_alt_names != 0,
                 "unless verify is Full");
    check_absent(faults, "verifyDepth",
                 tls->has_verify_depth && tls->verify == SKEIN__ROUTE_TLS__VERIFY__Skip,
                 "with verify: Skip");
    check_alt_names(faults, tls);
    check_ciphers(faults, tls);
    check_name(faults, "clientCertificate", tls->client_certificate, NAME_LONG_MAX_BYTES);
    faults_leave(faults, mark);
}

static void check_proxy_tlvs(struct faults *faults, const Skein__BackendSpec *spec)
{
    bool v2 =
        spec->has_proxy_protocol && spec->proxy_protocol == SKEIN__BACKEND_SPEC__PROXY_PROTOCOL__V2;
    check_absent(faults, "proxyTlvs", spec->n_proxy_tlvs > 0 && !v2, "unless proxyProtocol is V2");
    if (spec->n_proxy_tlvs == 2 && spec->proxy_tlvs[0] == spec->proxy_tlvs[1]) {
        size_t mark = faults_enter_item(faults, "proxyTlvs", 1);
        fault_add(faults, "is in proxyTlvs[0] already");
        faults_leave(faults, mark);
    }
}

static void check_health_tls(struct faults *faults, const Skein__BackendSpec *spec)
{
    const Skein__HealthCheck *health = spec->health_check;
    if (health != NULL && health->has_tls && health->tls && spec->tls == NULL) {
        size_t mark = faults_enter(faults, "healthCheck");
        fault_field(faults, "tls", "requires spec.tls, which sets the trusted CA certificates");
        faults_leave(faults, mark);
    }
}

static void check_outage_options(struct faults *faults, const Skein__BackendSpec *spec)
{
    const Skein__HealthCheck *check = spec->health_check;
    bool is_checked = check != NULL && (check->type == SKEIN__HEALTH_CHECK__TYPE__Tcp ||
                                        check->type == SKEIN__HEALTH_CHECK__TYPE__Http ||
                                        check->type == SKEIN__HEALTH_CHECK__TYPE__Grpc);
    if (spec->backup_only_when_down && !is_checked && spec->resolve_hold == NULL) {
        fault_field(faults, "backupOnlyWhenDown",
                    "requires a healthCheck on this Backend, or the backups would never serve");
    }
    if (spec->limits != NULL && spec->limits->has_queue && spec->limits->queue == 0) {
        check_absent(faults, "waitForEndpoint", spec->wait_for_endpoint != NULL,
                     "with limits.queue 0, which lets no request wait");
        check_absent(faults, "waitForRestart", spec->wait_for_restart != NULL,
                     "with limits.queue 0, which lets no request wait");
    }
    check_absent(faults, "waitForRestart",
                 spec->wait_for_restart != NULL && spec->wait_for_endpoint != NULL,
                 "together with waitForEndpoint");
}

static void check_nameservers(struct faults *faults, const Skein__BackendSpec *spec)
{
    for (size_t i = 0; i < spec->n_nameservers; i++) {
        struct addr addr;
        if (!nameserver_parse(spec->nameservers[i], &addr)) {
            size_t mark = faults_enter_item(faults, "nameservers", i);
            fault_add(faults, "expected an IP address with an optional port, such as 192.0.2.53 "
                              "or [2001:db8::53]:8600");
            faults_leave(faults, mark);
        }
    }
}

void validate_backend(const ProtobufCMessage *message, struct faults *faults)
{
    const Skein__BackendSpec *spec = ((const Skein__Backend *)(const void *)message)->spec;
    if (spec == NULL) {
        return; /* all defaults; its endpoints are objects of their own */
    }
    size_t mark = faults_enter(faults, "spec");
    check_hash(faults, spec);
    check_order(faults, spec);
    check_prefer_zone(faults, spec);
    check_health(faults, spec->health_check);
    check_health_tls(faults, spec);
    check_outage_options(faults, spec);
    check_nameservers(faults, spec);
    check_passive(faults, spec->passive_check);
    check_absent(faults, "limits.overflowToBackups",
                 spec->limits != NULL && spec->limits->overflow_to_backups &&
                     spec->backup_only_when_down,
                 "together with backupOnlyWhenDown");
    check_limits(faults, spec->limits, spec->protocol == SKEIN__BACKEND_SPEC__PROTOCOL__Http2);
    check_client_ports(faults, spec);
    check_endpoints(faults, ((const Skein__Backend *)(const void *)message)->metadata, spec);
    check_allow_namespaces(faults, spec->allow_namespaces, spec->n_allow_namespaces);
    check_tls(faults, spec->tls);
    check_udp_backend(faults, spec);
    check_proxy_tlvs(faults, spec);
    faults_leave(faults, mark);
}

void validate_endpoint(const ProtobufCMessage *message, struct faults *faults)
{
    static const Skein__EndpointSpec empty = SKEIN__ENDPOINT_SPEC__INIT;
    const Skein__Endpoint *endpoint = (const Skein__Endpoint *)(const void *)message;
    const Skein__EndpointSpec *spec = endpoint->spec != NULL ? endpoint->spec : &empty;
    size_t before = faults->total;
    size_t mark = faults_enter(faults, "spec");
    if (spec->backend == NULL) {
        fault_field(faults, "backend", "is missing; expected the name of a Backend");
    }
    check_name(faults, "backend", spec->backend, NAME_LONG_MAX_BYTES);
    check_address(faults, spec->address);
    check_socket_use(faults, spec->address, spec->health_check, NULL);
    if (endpoint->metadata != NULL) {
        check_id_length(faults, endpoint->metadata->namespace_, spec->backend, spec->address);
    }
    check_endpoint_health(faults, spec->health_check, NULL);
    check_zone(faults, spec->zone);
    check_name(faults, "agent", spec->agent, NAME_MAX_BYTES);
    faults_leave(faults, mark);

    /* The name repeats backend and address; normalising made it so, where it was not contradicted.
     */
    const char *name = endpoint->metadata != NULL ? endpoint->metadata->name : NULL;
    if (faults->total == before && name != NULL) {
        char expected[ENDPOINT_NAME_MAX];
        if (strcmp(name, endpoint_name(spec->backend, spec->address, expected)) != 0) {
            fault_field(faults, "metadata.name", "\"%.80s\" does not match \"%.120s\" from spec",
                        name, expected);
        }
    }
}

void check_endpoint_policy(struct faults *faults, const Skein__EndpointPolicy *policy)
{
    if (policy == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "endpointPolicy");
    check_cidrs(faults, "allow", policy->allow, policy->n_allow);
    check_cidrs(faults, "deny", policy->deny, policy->n_deny);
    for (size_t i = 0; i < policy->n_sockets; i++) {
        struct err_info err;
        if (socket_path_check(policy->sockets[i], &err) != RC_OK) {
            size_t item = faults_enter_item(faults, "sockets", i);
            fault_add(faults, "%s", err.text);
            faults_leave(faults, item);
        }
    }
    faults_leave(faults, mark);
}

/* The node removes this header from both messages, so it must not have another meaning. */
static void check_sticky_header(struct faults *faults, const Skein__Sticky *sticky)
{
    static const char *const taken[] = {"access-control-*",
                                        "authorization",
                                        "cache-control",
                                        "content-*",
                                        "forwarded",
                                        "grpc-*",
                                        "location",
                                        "origin",
                                        "sec-*",
                                        "vary",
                                        "via",
                                        "www-authenticate",
                                        "x-forwarded-*"};
    static const char why[] = "with header, which sets no cookie";
    check_header_name(faults, "header", sticky->header);
    for (size_t i = 0; i < ARRAY_LEN(taken); i++) {
        if (fnmatch(taken[i], sticky->header, FNM_CASEFOLD) == 0) {
            fault_field(faults, "header", "%.80s has another meaning; use a name such as X-Session",
                        sticky->header);
        }
    }
    check_absent(faults, "cookie", sticky->cookie != NULL, why);
    check_absent(faults, "sameSite", sticky->has_same_site, why);
    check_absent(faults, "maxAge", sticky->max_age != NULL, why);
    check_absent(faults, "secure", sticky->has_secure, why);
    check_absent(faults, "path", sticky->path != NULL, why);
}

void check_sticky(struct faults *faults, const Skein__Sticky *sticky)
{
    if (sticky == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "sticky");
    if (sticky->header != NULL) {
        check_sticky_header(faults, sticky);
    }
    check_token(faults, "cookie", sticky->cookie, "cookie name");
    check_path(faults, "path", sticky->path);
    if (sticky->path != NULL && strchr(sticky->path, ';') != NULL) {
        /* RFC 6265 4.1.1: what follows would be an attribute of its own. */
        fault_field(faults, "path", "has a ; which ends a cookie's path");
    }
    faults_leave(faults, mark);
}

void validate_endpoint_drain(const ProtobufCMessage *message, struct faults *faults)
{
    const Skein__EndpointDrain *drain = (const void *)message;
    const char *name = drain->metadata != NULL ? drain->metadata->name : NULL;
    if (name == NULL) {
        return; /* reported with the metadata */
    }
    size_t mark = faults_enter(faults, "metadata.name");
    const char *slash = strchr(name, '/');
    char canonical[ENDPOINT_ADDRESS_MAX];
    if (slash == NULL || backend_address_canonical(slash + 1, canonical, NULL) != RC_OK) {
        fault_add(faults, "\"%.80s\" is not the name of an Endpoint, such as web/10.1.0.4:8080",
                  name);
    } else {
        char *backend = mem_strndup(name, (size_t)(slash - name));
        check_name(faults, NULL, backend, NAME_LONG_MAX_BYTES);
        check_id_length(faults, drain->metadata->namespace_, backend, slash + 1);
        mem_free(backend);
    }
    faults_leave(faults, mark);
}
