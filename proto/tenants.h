/*
 * Which objects give a namespace tenants, and the forms of Namespace.grants. Thread: pure.
 */
#ifndef SKEIN_PROTO_TENANTS_H
#define SKEIN_PROTO_TENANTS_H

#include "node/base/cidr.h"
#include "proto/validate/validate.h"

/* Visits the namespaces of which a Token or a sign-in rule of Settings makes someone an editor, and
 * that of an Endpoint that a tenant wrote. `message` may be NULL. */
void tenants_each_namespace(const struct object_message *message,
                            void (*visit)(void *context, const char *namespace_), void *context);

/* Returns the name of a request header that Settings give a secret value, or NULL. */
const char *settings_secret_header(const Skein__SettingsSpec *settings);

struct grant {
    struct cidr network;                /* len is 0 for the other two forms */
    char text[NAME_LONG_MAX_BYTES + 1]; /* a canonical host, or ADDRESS:PORT */
};

/* RC_INVALID with a text. */
MUST_CHECK int grant_parse(const char *text, struct grant *ret_grant, struct err_info *err);

#endif
