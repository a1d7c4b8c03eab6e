/*
 * Builds the object that an older version sees in place of one that it cannot enforce. The
 * placeholder has the claims of the original and serves nothing. Thread: pure.
 */
#ifndef SKEIN_PROTO_COMPAT_PLACEHOLDER_H
#define SKEIN_PROTO_COMPAT_PLACEHOLDER_H

#include "proto/compat/features.h"

enum { PLACEHOLDER_TEXT_MAX = 64 };

/* Points into itself and into the original. It must not move and needs no cleanup. */
struct placeholder {
    struct object_message object;

    /* private */
    char notice[PLACEHOLDER_TEXT_MAX]; /* "requires Skein 0.3.0" */
    char name[PLACEHOLDER_TEXT_MAX];   /* the same as a valid name */
    char *list[2];
    Skein__Metadata metadata;
    Skein__Pair annotation, *annotations;
    union {
        Skein__RouteSpec route;
        Skein__TcpRouteSpec tcp_route;
        Skein__BackendSpec backend;
        Skein__ListenerSpec listener;
        Skein__NamespaceSpec namespace_;
        Skein__SettingsSpec settings;
        Skein__TokenSpec token;
        Skein__VirtualAddressSpec virtual_address;
    } spec;
    Skein__Target target, *targets;
    Skein__RouteTls tls;
    Skein__SettingsTls settings_tls;
    Skein__ClientAuth client_auth;
    Skein__FixedResponse respond;
    Skein__RouteAuth auth;
    Skein__ForwardAuth forward;
    Skein__JwtAuth jwt;
    Skein__EndpointPolicy endpoint_policy;
};

/* Returns false if the kind has no placeholder. */
bool placeholder_init(struct placeholder *placeholder, const struct kind *kind,
                      const struct object_message *original, const struct requirement *requirement);

/* A valid CA that has issued nothing and whose key was discarded. */
extern const char placeholder_unused_ca[];

#endif
