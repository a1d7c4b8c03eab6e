/*
 * Checks that several kinds share. Internal to this unit.
 *
 * Every check takes the field's JSON name (NULL: the place where `faults` stands is the field),
 * does nothing when the field is unset, and adds its faults below that place.
 */
#ifndef SKEIN_PROTO_VALIDATE_CHECKS_H
#define SKEIN_PROTO_VALIDATE_CHECKS_H

#include "node/base/template.h"
#include "proto/fault.h"
#include "proto/validate/validate.h"

enum {
    TIMEOUT_MS_MAX = 2147483647, /* 24d20h31m23s647ms: what a signed 32-bit number of ms holds */
    HEADER_ACTIONS_MAX = 64,
    HEADER_VALUE_MAX = 16384,
    ORDERED_MAX = 512,      /* endpoints with balance First, whose addresses the Backend stores */
    HEALTH_BODY_MAX = 1024, /* bytes that a health check looks for */
};

/* ---- limits.c ---- */

/*
 * Checks the limits that objects.proto declares, at any depth, and runs `rules` on the message.
 * `rules` never sees more elements in a list than its limit allows, so its cost is bounded.
 */
typedef void message_rules(const ProtobufCMessage *message, struct faults *faults,
                           const void *context);
void check_within_limits(struct faults *faults, const ProtobufCMessage *message,
                         message_rules *rules, const void *context);

/* ---- checks_scalar.c ---- */

/* Bytes above the cap, or a control character other than newline and tab. */
void check_people_text(struct faults *faults, const char *field, const char *text, size_t max);
/* RFC 9110 5.6.2 token: header names, methods, cookie names. */
bool is_token(const char *text);
void check_token(struct faults *faults, const char *field, const char *text, const char *what);
void check_cidrs(struct faults *faults, const char *field, char *const *texts, size_t count);
/* For a cluster-wide object: each reference to an AddressList must name a namespace. */
void check_list_namespaces(struct faults *faults, const ProtobufCMessage *spec);
void check_allow_namespaces(struct faults *faults, char *const *names, size_t count);
/* PEM with at least one certificate; its content is for the TLS library. */
void check_pem(struct faults *faults, const char *field, const char *text, const char *label);
/* Name of an object of a kind whose names are up to max bytes. */
void check_name(struct faults *faults, const char *field, const char *text, size_t max);
void check_namespace_name(struct faults *faults, const char *field, const char *text);
/* As in Kubernetes: like name_is_dns, but a part between dots may have any length. */
bool is_object_name(const char *text);
/* A host without wildcard, for Host headers and TLS names. */
void check_server_name(struct faults *faults, const char *field, const char *text);
/* An absolute path in canonical form or one that has such a form. */
void check_path(struct faults *faults, const char *field, const char *text);
void check_labels(struct faults *faults, const char *field, Skein__Pair *const *pairs, size_t count,
                  bool annotations);
/* A field that has no meaning with what another says. */
void check_absent(struct faults *faults, const char *field, bool present, const char *why);

/* ---- checks_http.c ---- */

/* Refuses the timeouts that only Settings may have. */
void check_timeouts(struct faults *faults, const Skein__Timeouts *timeouts);
/* A header that may be set: neither of framing nor of one connection. NULL is a fault. */
void check_header_name(struct faults *faults, const char *field, const char *name);
/* The value of a Host header: a name or an IP address, and optionally a port. */
void check_authority(struct faults *faults, const char *field, const char *text);
void check_template(struct faults *faults, const char *field, const char *text,
                    enum template_place place);
void check_header_list(struct faults *faults, const char *field,
                       Skein__HeaderAction *const *actions, size_t count,
                       enum template_place place);
void check_headers(struct faults *faults, const Skein__HeaderActions *headers);
/* Checks a text with variables and groups. */
void check_url_template(struct faults *faults, const char *field, const char *text,
                        enum template_place place, const char *pattern_name, uint32_t groups);
void check_hsts(struct faults *faults, const Skein__Hsts *hsts);
void check_captures(struct faults *faults, const Skein__Captures *captures);
/* The field contentType of a local response. */
void check_page(struct faults *faults, const char *content_type);
void check_error_pages(struct faults *faults, Skein__ErrorPage *const *pages, size_t count);
void check_compression(struct faults *faults, const Skein__Compression *compression);
void check_retries(struct faults *faults, const Skein__Retries *retries);
void check_client_auth(struct faults *faults, const Skein__ClientAuth *auth);
void check_health(struct faults *faults, const Skein__HealthCheck *health);

/* ---- validate_route.c ---- */

void check_targets(struct faults *faults, Skein__Target *const *targets, size_t count,
                   bool is_http);
/* The `namespace` and `backend` fields of a message that refers to a Backend. */
void check_backend_reference(struct faults *faults, const char *namespace_, const char *backend);
void check_token_list(struct faults *faults, const char *field, char *const *texts, size_t count,
                      const char *what);

/* ---- validate_tcp_route.c ---- */

void check_alpn(struct faults *faults, char *const *names, size_t count);

/* ---- validate_match.c ---- */

void check_route_hosts(struct faults *faults, const Skein__RouteSpec *spec);

/* Returns the number of capture groups, or UINT32_MAX after an error. */
uint32_t check_regex(struct faults *faults, const char *field, const char *pattern,
                     bool ignore_case);
void check_match(struct faults *faults, const Skein__RequestMatch *match);
void check_passthrough_match(struct faults *faults, const Skein__RequestMatch *match,
                             const char *why);

/* ---- validate_rewrite.c ---- */

/* The groups that a rewrite or redirect uses. `groups` is 0 unless the path is a Regex. */
void check_path_groups(struct faults *faults, const Skein__RouteSpec *spec, uint32_t groups);
/* The steps of match.paths. */
void check_match_at(struct faults *faults, const char *field, const Skein__RequestMatch *match);
void check_path_steps(struct faults *faults, const Skein__RequestMatch *match);
void check_redirect_status(struct faults *faults, const char *field, bool has, uint32_t status,
                           bool other_allowed);
void check_rewrite(struct faults *faults, const Skein__RouteSpec *spec,
                   const Skein__Rewrite *rewrite);
void check_redirect(struct faults *faults, const Skein__RouteSpec *spec);

/* ---- validate_rate_limit.c ---- */

void check_route_rate_limits(struct faults *faults, const Skein__RouteSpec *spec);
void check_tcp_rate_limits(struct faults *faults, const Skein__TcpRouteSpec *spec);

/* ---- validate_backend.c ---- */

void check_sticky(struct faults *faults, const Skein__Sticky *sticky);

/* ---- validate_listener.c ---- */

void check_route_listeners(struct faults *faults, const Skein__RouteSpec *spec);

/* ---- validate_settings.c ---- */

void check_certificate_id(struct faults *faults, const char *field, const char *id);

/* ---- one per kind: the rows of kinds.c ---- */

void validate_namespace(const ProtobufCMessage *message, struct faults *faults);
void validate_route(const ProtobufCMessage *message, struct faults *faults);
void validate_tcp_route(const ProtobufCMessage *message, struct faults *faults);
void validate_backend(const ProtobufCMessage *message, struct faults *faults);
void validate_endpoint(const ProtobufCMessage *message, struct faults *faults);
void validate_settings(const ProtobufCMessage *message, struct faults *faults);
void validate_node(const ProtobufCMessage *message, struct faults *faults);
void validate_token(const ProtobufCMessage *message, struct faults *faults);
void validate_certificate(const ProtobufCMessage *message, struct faults *faults);
void validate_virtual_address(const ProtobufCMessage *message, struct faults *faults);
void validate_listener(const ProtobufCMessage *message, struct faults *faults);
void validate_shard(const ProtobufCMessage *message, struct faults *faults);

/* A chain that stays keeps the key that a document leaves out. */
void certificate_keep_keys(ProtobufCMessage *now, const ProtobufCMessage *before);

/* ---- authentication ---- */

enum { AUTH_TEXT_MAX = 2048 };

void check_forward_auth(struct faults *faults, const Skein__ForwardAuth *forward);
void check_jwt_auth(struct faults *faults, const Skein__RouteAuth *auth);
void check_api_key_auth(struct faults *faults, const Skein__ApiKeyAuth *auth);
void check_oidc_auth(struct faults *faults, const Skein__RouteSpec *spec);

/* The fields claimHeaders and require. */
void check_claim_requirements(struct faults *faults, Skein__ClaimRequirement *const *require,
                              size_t count);
/* Validates the fields `issuer`, `discoveryUrl` and `ca`. */
void check_openid_provider(struct faults *faults, const char *issuer, const char *discovery_url,
                           const char *ca);
void check_claim_rules(struct faults *faults, const Skein__RouteAuth *auth);

/* The requestHeaders of a fallback or an error Backend. */
void check_service_headers(struct faults *faults, Skein__HeaderAction *const *actions,
                           size_t count);
/* A required text. */
void check_auth_text(struct faults *faults, const char *field, const char *text);
/* A path with an optional query, or with `absolute` also a whole URL. */
void check_auth_url(struct faults *faults, const char *field, const char *url, bool absolute);
/* The field `host`, which becomes the Host header of a subrequest. */
void check_auth_host(struct faults *faults, const char *host);
/* The fields `header` and `query`, which say where a token or key is. */
void check_credential_source(struct faults *faults, const char *header, const char *query);

/* Refuses the auth.* variables that `auth` cannot supply. It may be NULL. */
void check_auth_in_headers(struct faults *faults, const Skein__RouteAuth *auth,
                           const Skein__HeaderActions *headers);

/* ---- endpoints ---- */

/* `backend` is NULL for a separate Endpoint object, whose Backend is not known. checks_http.c */
void check_endpoint_health(struct faults *faults, const Skein__EndpointCheck *own,
                           const Skein__BackendSpec *backend);

void validate_endpoint_drain(const ProtobufCMessage *message, struct faults *faults);
void validate_policy(const ProtobufCMessage *message, struct faults *faults);
void validate_address_list(const ProtobufCMessage *message, struct faults *faults);

/* ---- checks that Listeners share with TcpRoutes and Settings ---- */

/* The fields `addresses` and `nonTls`. */
void check_listen_addresses(struct faults *faults, char *const *addresses, size_t count);
void check_non_tls(struct faults *faults, const Skein__BackendReference *to);

/* ---- endpointPolicy of Settings and of a Namespace ---- */

void check_endpoint_policy(struct faults *faults, const Skein__EndpointPolicy *policy);

/* ---- each %{match.I.N} must name a group in match.values ---- */

/* Visits every text of the message. match is NULL if the object has none. */
void check_match_groups(struct faults *faults, const ProtobufCMessage *message,
                        const Skein__RequestMatch *match);

#endif
