/*
 * Builds the placeholder of each kind from fields that version 0.2 knows.
 */
#include "proto/compat/placeholder.h"

#include "proto/header_secrets.h"
#include "proto/validate/route_tls.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <string.h>

enum {
    STATUS_UNAVAILABLE = 503,
    INVALID_PERCENT = 999,
    /* JSON shows a value without a name as a number, which no version reads back. */
    UNREADABLE_WRITER = 99,
};

const char placeholder_unused_ca[] =
    "-----BEGIN CERTIFICATE-----\n"
    "MIHrMIGeoAMCAQICAQEwBQYDK2VwMBQxEjAQBgNVBAMMCW5vLWNsaWVudDAgFw0y\n"
    "NjEyMjYyMDQ0NTdaGA8yMTI2MTIwMjIwNDQ1N1owFDESMBAGA1UEAwwJbm8tY2xp\n"
    "ZW50MCowBQYDK2VwAyEAiqJYxuSycryoT65Gz5AqytOw5BuLmjvWTtGGAzeuZs6j\n"
    "EzARMA8GA1UdEwEB/wQFMAMBAf8wBQYDK2VwA0EA9wM3Eko8WbUgEJTV/xm+kmVe\n"
    "9FrNBbfY51GU5M4U0AXd9rwtbKt55gSykzteKKqY40ufM2HZEaKyMe8EGDO/BA==\n"
    "-----END CERTIFICATE-----\n";

/* A valid object keeps its claims everywhere. This makes only a PATCH or an apply of it fail. */
static void stay_valid(struct placeholder *self)
{
    self->annotation.key = unconst("skein/placeholder");
    self->metadata.has_written_by = true;
    self->metadata.written_by = (Skein__Metadata__WrittenBy)UNREADABLE_WRITER;
}

static void close_passthrough(struct placeholder *self, Skein__RouteSpec *spec)
{
    if (route_tls_terminates(spec->tls)) { /* 0.2 does not know Stream */
        skein__route_tls__init(&self->tls);
        self->tls.has_termination = true;
        self->tls.termination = SKEIN__ROUTE_TLS__TERMINATION__Passthrough;
        spec->tls = &self->tls;
    }
    skein__target__init(&self->target);
    self->target.backend = self->name;
    self->target.has_weight = true;
    self->targets = &self->target;
    spec->to = &self->targets;
    spec->n_to = 1;
    self->list[0] = unconst("0.0.0.0/0");
    self->list[1] = unconst("::/0");
    spec->deny_from = self->list;
    spec->n_deny_from = ARRAY_LEN(self->list);
}

/*
 * Authentication makes 0.2 guard the other spellings of the path, and fails with 503 because the
 * service does not exist. With a secret in its place, 0.2 encrypts the copies that it makes of the
 * row, such as history records. The fixed response is what remains if authentication succeeds.
 */
static void close_http(struct placeholder *self, Skein__RouteSpec *spec, bool has_secrets)
{
    skein__route_auth__init(&self->auth);
    if (has_secrets) {
        skein__jwt_auth__init(&self->jwt);
        self->jwt.secret = unconst("this placeholder grants no access to anyone");
        self->auth.jwt = &self->jwt;
    } else {
        skein__forward_auth__init(&self->forward);
        self->forward.backend = self->name;
        self->auth.forward = &self->forward;
    }
    spec->auth = &self->auth;
    skein__fixed_response__init(&self->respond);
    self->respond.has_status = true;
    self->respond.status = STATUS_UNAVAILABLE;
    spec->respond = &self->respond;
}

/* An older node fetches no list and refuses a long one, so it cannot tell who is revoked. */
static bool has_newer_crl(const Skein__ClientAuth *auth)
{
    return auth != NULL &&
           (auth->n_crl_urls != 0 || (auth->crl != NULL && strlen(auth->crl) > PEM_MAX_BYTES));
}

/* Returns a copy that accepts no further certificate. */
static Skein__ClientAuth *restrict_clients(struct placeholder *self, const Skein__ClientAuth *from)
{
    Skein__ClientAuth *auth = &self->client_auth;
    *auth = *from;
    bool is_unverified = from->policy == SKEIN__CLIENT_AUTH__POLICY__Unverified;
    if (is_unverified) {
        auth->policy = SKEIN__CLIENT_AUTH__POLICY__Optional;
    }
    if ((from->has_verify_depth && !is_unverified) || has_newer_crl(from)) {
        auth->ca = unconst(placeholder_unused_ca);
        auth->crl = NULL;
        auth->n_crl_urls = 0;
    }
    return auth;
}

/* Other routes of the host inherit the handshake. */
static void restrict_handshake(struct placeholder *self, Skein__RouteSpec *spec)
{
    if (spec->tls != NULL && spec->tls->client_auth != NULL) {
        self->tls = *spec->tls;
        self->tls.client_auth = restrict_clients(self, spec->tls->client_auth);
        spec->tls = &self->tls;
    }
}

/* The result is valid, because 0.2 passes the requests of an invalid Route to a wildcard host if
 * the Route is Passthrough or the node does not own its host. */
static void make_route(struct placeholder *self, const Skein__RouteSpec *from,
                       enum match_extent extent, bool has_secrets)
{
    Skein__RouteSpec *spec = &self->spec.route;
    skein__route_spec__init(spec);
    spec->host = from->host;
    spec->n_listeners = from->n_listeners;
    spec->listeners = from->listeners;
    spec->has_share_host = from->has_share_host;
    spec->share_host = from->share_host;
    spec->tls = from->tls;
    spec->timeouts = from->timeouts; /* a non-owner waits that long for an upgraded owner */
    if (extent != EXTENT_HOST) {
        spec->path = from->path;
        spec->has_path_type = from->has_path_type;
        spec->path_type = from->path_type;
    }
    stay_valid(self);
    if (route_tls_relays(from->tls)) {
        close_passthrough(self, spec);
        return;
    }
    /* Without its conditions, the route must outrank the routes that they set it apart from. */
    spec->match = extent == EXTENT_EXACT ? from->match : NULL;
    spec->priority = from->priority + (extent != EXTENT_EXACT);
    spec->has_priority = spec->priority != 0;
    restrict_handshake(self, spec);
    if (spec->tls != NULL && spec->tls->acme && spec->host != NULL && spec->host[0] == '*') {
        self->tls = *spec->tls; /* 0.2 refuses ACME for a wildcard host */
        self->tls.has_acme = self->tls.acme = false;
        spec->tls = &self->tls;
    }
    close_http(self, spec, has_secrets);
}

/* The port stays open, so that a listener on the wildcard address does not get its clients. */
static void make_listener(struct placeholder *self, const Skein__ListenerSpec *from)
{
    self->spec.listener = *from;
    self->spec.listener.base.n_unknown_fields = 0;
    self->list[0] = self->name;
    self->spec.listener.namespaces = self->list;
    self->spec.listener.n_namespaces = 1;
    stay_valid(self);
}

/* An invalid policy denies every endpoint. */
static Skein__EndpointPolicy *deny_endpoints(struct placeholder *self)
{
    skein__endpoint_policy__init(&self->endpoint_policy);
    self->list[0] = self->notice;
    self->endpoint_policy.deny = self->list;
    self->endpoint_policy.n_deny = 1;
    return &self->endpoint_policy;
}

static void make_settings(struct placeholder *self, const struct object_message *original)
{
    Skein__SettingsSpec *spec = &self->spec.settings;
    *spec = *(const Skein__SettingsSpec *)(const void *)original->spec;
    if (header_secrets_exist(&original->base)) {
        spec->headers = NULL;
    }
    if (spec->tls != NULL && has_newer_crl(spec->tls->client_auth)) {
        self->settings_tls = *spec->tls;
        self->settings_tls.client_auth = restrict_clients(self, spec->tls->client_auth);
        spec->tls = &self->settings_tls;
    }
    spec->endpoint_policy = deny_endpoints(self);
}

static bool holds_secrets(const struct kind *kind, const struct object_message *object)
{
    ProtobufCMessage *public_part = kind->without_secrets(&object->base);
    bool holds = public_part != NULL;
    message_free(public_part);
    return holds;
}

static bool make_spec(struct placeholder *self, const struct kind *kind,
                      const struct object_message *original, enum match_extent extent)
{
    const ProtobufCMessageDescriptor *type = kind->descriptor;
    const void *from = original->spec;
    if (type == &skein__route__descriptor) {
        make_route(self, from, extent, holds_secrets(kind, original));
    } else if (type == &skein__tcp_route__descriptor) {
        skein__tcp_route_spec__init(&self->spec.tcp_route);
        self->spec.tcp_route.has_port = true;
        self->spec.tcp_route.port = ((const Skein__TcpRouteSpec *)from)->port;
    } else if (type == &skein__backend__descriptor) {
        skein__backend_spec__init(&self->spec.backend);
        self->spec.backend.has_panic_percent = true;
        self->spec.backend.panic_percent = INVALID_PERCENT;
    } else if (type == &skein__listener__descriptor) {
        make_listener(self, from);
    } else if (type == &skein__namespace__descriptor) {
        skein__namespace_spec__init(&self->spec.namespace_);
        self->spec.namespace_.endpoint_policy = deny_endpoints(self);
    } else if (type == &skein__settings__descriptor) {
        make_settings(self, original);
    } else if (type == &skein__token__descriptor) {
        skein__token_spec__init(&self->spec.token);
    } else if (type == &skein__virtual_address__descriptor) {
        /* With a valid address that no node may hold, its owner would keep it for lack of another.
         */
        skein__virtual_address_spec__init(&self->spec.virtual_address);
        self->spec.virtual_address.address = self->notice;
    } else {
        return false;
    }
    return true;
}

bool placeholder_init(struct placeholder *placeholder, const struct kind *kind,
                      const struct object_message *original, const struct requirement *requirement)
{
    struct placeholder *self = placeholder;
    (void)snprintf(self->notice, sizeof(self->notice), "requires Skein %s", requirement->version);
    (void)snprintf(self->name, sizeof(self->name), "requires-skein-%s", requirement->version);
    for (char *dot = strchr(self->name, '.'); dot != NULL; dot = strchr(dot, '.')) {
        *dot = '-';
    }
    /* The key is invalid, so an older version refuses the object and every PATCH of it. */
    skein__pair__init(&self->annotation);
    self->annotation.key = self->annotation.value = self->notice;
    self->annotations = &self->annotation;
    self->metadata = *original->metadata;
    self->metadata.base.n_unknown_fields = 0;
    self->metadata.annotations = &self->annotations;
    self->metadata.n_annotations = 1;
    self->object = (struct object_message){
        .base = {.descriptor = kind->descriptor},
        .metadata = &self->metadata,
        .spec = (ProtobufCMessage *)(void *)&self->spec,
    };
    return make_spec(self, kind, original, requirement->extent);
}
