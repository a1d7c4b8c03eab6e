/*
 * Reads tenancy from Tokens, Settings and Endpoints, and parses grants.
 */
#include "proto/tenants.h"

#include "proto/validate/admin_auth.h"

#include <string.h>

static void visit_rules(const Skein__AdminIssuer *issuer, void (*visit)(void *, const char *),
                        void *context)
{
    for (size_t i = 0; i < issuer->n_rules; i++) {
        const Skein__AdminRule *rule = issuer->rules[i];
        for (size_t j = 0; j < rule->n_namespaces; j++) {
            if (rule->role == SKEIN__TOKEN_SPEC__ROLE__Editor &&
                strcmp(rule->namespaces[j], ADMIN_ALL_NAMESPACES) != 0) {
                visit(context, rule->namespaces[j]);
            }
        }
    }
}

void tenants_each_namespace(const struct object_message *message,
                            void (*visit)(void *context, const char *namespace_), void *context)
{
    if (message == nullptr || message->spec == nullptr) {
        return;
    }
    const ProtobufCMessageDescriptor *type = message->base.descriptor;
    if (type == &skein__endpoint__descriptor) {
        const Skein__Metadata *metadata = message->metadata;
        if (metadata->written_by >= SKEIN__METADATA__WRITTEN_BY__Tenant &&
            metadata->namespace_ != nullptr) {
            visit(context, metadata->namespace_);
        }
    } else if (type == &skein__token__descriptor) {
        const Skein__TokenSpec *token = (const void *)message->spec;
        if (token->role == SKEIN__TOKEN_SPEC__ROLE__Editor && token->namespace_ != nullptr) {
            visit(context, token->namespace_);
        }
    } else if (type == &skein__settings__descriptor) {
        const Skein__AdminAuth *auth = ((const Skein__SettingsSpec *)message->spec)->admin_auth;
        for (size_t i = 0; auth != nullptr && i < auth->n_issuers; i++) {
            visit_rules(auth->issuers[i], visit, context);
        }
    }
}

const char *settings_secret_header(const Skein__SettingsSpec *settings)
{
    const Skein__HeaderActions *edits = settings != nullptr ? settings->headers : nullptr;
    for (size_t i = 0; edits != nullptr && i < edits->n_request; i++) {
        if (edits->request[i]->secret_value != nullptr) {
            return edits->request[i]->name;
        }
    }
    return nullptr;
}

int grant_parse(const char *text, struct grant *ret_grant, struct err_info *err)
{
    *ret_grant = (struct grant){};
    struct addr addr;
    if (strchr(text, '/') != nullptr || addr_parse_ip(text, strlen(text), &addr) == RC_OK) {
        return cidr_parse(text, &ret_grant->network, err);
    }
    if (text[0] != '\0' &&
        (text[strspn(text, "0123456789.")] == '\0' || strcasecmp(text, "localhost") == 0)) {
        return err_set(err, RC_INVALID, "\"%.80s\" is not an IP address, such as 127.0.0.1", text);
    }
    if (strchr(text, ':') == nullptr) {
        return route_host_canonical(text, ret_grant->text, err);
    }
    if (addr_parse(text, &addr, nullptr) != RC_OK || addr_port(&addr) == 0) {
        return err_set(err, RC_INVALID,
                       "\"%.80s\" is not an IP address with a port, such as 10.1.0.5:8080 or "
                       "[2001:db8::5]:8080",
                       text);
    }
    addr = addr_unmapped(&addr);
    addr_format(&addr, ret_grant->text);
    return RC_OK;
}
