/*
 * Stored defaults and canonical forms, and what follows from an Endpoint's name.
 *
 * Normalising twice changes nothing, and what is malformed is left for object_validate to name.
 */
#include "proto/validate/route_path.h"

#include "node/base/mem.h"
#include "node/base/pem.h"
#include "proto/address_list.h"
#include "proto/header_secrets.h"
#include "proto/validate/acme.h"
#include "proto/validate/acme_dns.h"
#include "proto/validate/ca_names.h"
#include "proto/validate/certificate_request.h"
#include "proto/validate/cluster_ca.h"
#include "proto/validate/dns_zone.h"
#include "proto/validate/private_keys.h"
#include "proto/validate/route_auth.h"

#include <stdio.h>
#include <string.h>

static void set_text(char **text, const char *value)
{
    if (*text == NULL || strcmp(*text, value) != 0) {
        mem_free(*text);
        *text = mem_strdup(value);
    }
}

static void normalise_address(char **address)
{
    char canonical[ENDPOINT_ADDRESS_MAX];
    if (*address != NULL && backend_address_canonical(*address, canonical, NULL) == RC_OK) {
        set_text(address, canonical);
    }
}

static void normalise_virtual_address(Skein__VirtualAddressSpec *spec)
{
    char canonical[VIRTUAL_ADDRESS_MAX];
    struct addr addr;
    if (spec->address != NULL &&
        virtual_address_canonical(spec->address, canonical, &addr, NULL) == RC_OK) {
        set_text(&spec->address, canonical);
    }
}

static void normalise_route(Skein__RouteSpec *spec)
{
    route_auth_normalise(spec->auth);
    char host[NAME_LONG_MAX_BYTES + 1];
    if (spec->host != NULL && route_host_canonical(spec->host, host, NULL) == RC_OK) {
        set_text(&spec->host, host);
    }
    for (size_t i = 0; i < spec->n_aliases; i++) {
        if (route_host_canonical(spec->aliases[i], host, NULL) == RC_OK) {
            set_text(&spec->aliases[i], host);
        }
    }
    if (spec->path_type == SKEIN__ROUTE_SPEC__PATH_TYPE__Regex) {
        return;
    }
    char path[PATH_MAX_BYTES + 1];
    if (spec->path != NULL && route_path_canonical(spec, path, NULL) == RC_OK) {
        set_text(&spec->path, path);
    }
}

static void normalise_policy(Skein__PolicySpec *spec)
{
    char host[NAME_LONG_MAX_BYTES + 1];
    for (size_t i = 0; i < spec->n_hosts; i++) {
        if (route_host_canonical(spec->hosts[i], host, NULL) == RC_OK) {
            set_text(&spec->hosts[i], host);
        }
    }
    if (spec->route != NULL) {
        normalise_route(spec->route);
    }
}

const char *endpoint_name(const char *backend, const char *address, char out[ENDPOINT_NAME_MAX])
{
    (void)snprintf(out, ENDPOINT_NAME_MAX, "%s/%s", backend, address); /* both are bounded */
    return out;
}

/* The name gives backend and address, or they give the name. Where both are there, validation tells
 * whether they agree. */
static void normalise_endpoint(Skein__Endpoint *endpoint)
{
    const char *slash =
        endpoint->metadata->name != NULL ? strchr(endpoint->metadata->name, '/') : NULL;
    if (slash != NULL) {
        char backend[NAME_LONG_MAX_BYTES + 1];
        size_t len = (size_t)(slash - endpoint->metadata->name);
        if (endpoint->spec->backend == NULL && len < sizeof backend) {
            memcpy(backend, endpoint->metadata->name, len);
            backend[len] = '\0';
            set_text(&endpoint->spec->backend, backend);
        }
        if (endpoint->spec->address == NULL) {
            set_text(&endpoint->spec->address, slash + 1);
        }
    }
    normalise_address(&endpoint->spec->address);
    const char *backend = endpoint->spec->backend;
    const char *address = endpoint->spec->address;
    if (backend == NULL || address == NULL || strlen(backend) > NAME_LONG_MAX_BYTES ||
        strlen(address) >= ENDPOINT_ADDRESS_MAX) {
        return;
    }
    char name[ENDPOINT_NAME_MAX];
    if (slash != NULL) {
        /* Another spelling of the same address is the same name. */
        char *written = mem_strdup(slash + 1);
        normalise_address(&written);
        size_t len = (size_t)(slash - endpoint->metadata->name);
        bool same = strcmp(written, address) == 0 && strlen(backend) == len &&
                    strncmp(backend, endpoint->metadata->name, len) == 0;
        mem_free(written);
        if (!same) {
            return;
        }
    } else if (endpoint->metadata->name != NULL) {
        return;
    }
    set_text(&endpoint->metadata->name, endpoint_name(backend, address, name));
}

static void normalise_endpoint_name(char **name)
{
    const char *slash = *name != NULL ? strchr(*name, '/') : NULL;
    char address[ENDPOINT_ADDRESS_MAX];
    if (slash != NULL && backend_address_canonical(slash + 1, address, NULL) == RC_OK) {
        char *canonical = mem_printf("%.*s/%s", (int)(slash - *name), *name, address);
        mem_free(*name);
        *name = canonical;
    }
}

static void normalise_directory(char **directory)
{
    const struct acme_ca *ca = *directory != NULL ? acme_ca_find(*directory) : NULL;
    if (ca != NULL) {
        set_text(directory, ca->directory);
    }
}

static void normalise_settings(Skein__Settings *settings)
{
    if (settings->metadata->name == NULL) {
        set_text(&settings->metadata->name, "default");
    }
    Skein__Acme *acme = settings->spec->acme;
    if (acme != NULL) {
        normalise_directory(&acme->directory);
    }
    if (acme != NULL && acme->fallback != NULL) {
        normalise_directory(&acme->fallback->directory);
    }
    for (size_t i = 0; acme != NULL && i < acme->n_issuers; i++) {
        normalise_directory(&acme->issuers[i]->directory);
        ca_names_normalise(acme->issuers[i]->names, acme->issuers[i]->n_names);
    }
    cluster_ca_normalise(settings->spec->cluster_ca);
    acme_dns_normalise(acme);
}

void object_normalise(const struct kind *kind, ProtobufCMessage *message)
{
    struct object_message *object = (struct object_message *)(void *)message;
    if (object->metadata == NULL) {
        object->metadata = mem_new(sizeof *object->metadata);
        skein__metadata__init(object->metadata);
    }
    object_ensure_spec(object);
    if (kind->descriptor == &skein__certificate__descriptor) {
        Skein__CertificateSpec *spec = ((Skein__Certificate *)(void *)message)->spec;
        private_keys_split(spec);
        certificate_request_normalise(spec->request);
    }
    private_keys_remove(message, PEM_KEY_REMOVED);
    header_secrets_normalise(message);
    Skein__Metadata *metadata = object->metadata;
    if (kind->namespaced && (metadata->namespace_ == NULL || metadata->namespace_[0] == '\0')) {
        set_text(&metadata->namespace_, "default");
    }
    if (kind->descriptor == &skein__route__descriptor) {
        normalise_route(((Skein__Route *)(void *)message)->spec);
    } else if (kind->descriptor == &skein__policy__descriptor) {
        normalise_policy(((Skein__Policy *)(void *)message)->spec);
    } else if (kind->descriptor == &skein__backend__descriptor) {
        Skein__BackendSpec *spec = ((Skein__Backend *)(void *)message)->spec;
        for (size_t i = 0; i < spec->n_endpoints; i++) {
            normalise_address(&spec->endpoints[i]->address);
        }
        for (size_t i = 0; i < spec->n_endpoint_order; i++) {
            normalise_address(&spec->endpoint_order[i]);
        }
    } else if (kind->descriptor == &skein__endpoint_drain__descriptor) {
        normalise_endpoint_name(&metadata->name);
    } else if (kind->descriptor == &skein__endpoint__descriptor) {
        normalise_endpoint((Skein__Endpoint *)(void *)message);
    } else if (kind->descriptor == &skein__virtual_address__descriptor) {
        normalise_virtual_address(((Skein__VirtualAddress *)(void *)message)->spec);
    } else if (kind->descriptor == &skein__settings__descriptor) {
        normalise_settings((Skein__Settings *)(void *)message);
    } else if (kind->descriptor == &skein__address_list__descriptor) {
        address_list_normalise(((Skein__AddressList *)(void *)message)->spec);
    } else if (kind->descriptor == &skein__dns_zone__descriptor) {
        dns_zone_normalise(((Skein__DnsZone *)(void *)message)->spec);
    } else if (kind->descriptor == &skein__node__descriptor) {
        public_addresses_normalise(((Skein__Node *)(void *)message)->spec);
    }
}

Skein__Endpoint *endpoint_from_backend(const Skein__Backend *backend, size_t idx)
{
    const Skein__BackendEndpoint *short_form = backend->spec->endpoints[idx];
    Skein__Endpoint *endpoint = mem_new(sizeof *endpoint);
    skein__endpoint__init(endpoint);
    endpoint->metadata = mem_new(sizeof *endpoint->metadata);
    skein__metadata__init(endpoint->metadata);
    endpoint->spec = mem_new(sizeof *endpoint->spec);
    skein__endpoint_spec__init(endpoint->spec);

    endpoint->metadata->namespace_ = mem_strdup(backend->metadata->namespace_);
    endpoint->spec->backend = mem_strdup(backend->metadata->name);
    endpoint->spec->address = mem_strdup(short_form->address);
    endpoint->spec->has_weight = short_form->has_weight;
    endpoint->spec->weight = short_form->weight;
    endpoint->spec->has_state = short_form->has_state;
    endpoint->spec->state = short_form->state;
    endpoint->spec->has_backup = short_form->has_backup;
    endpoint->spec->backup = short_form->backup;
    endpoint->spec->zone = short_form->zone != NULL ? mem_strdup(short_form->zone) : NULL;
    endpoint->spec->agent = short_form->agent != NULL ? mem_strdup(short_form->agent) : NULL;
    if (short_form->health_check != NULL) {
        endpoint->spec->health_check = (void *)message_copy(&short_form->health_check->base);
    }
    normalise_endpoint(endpoint);
    return endpoint;
}

void backend_clear_endpoints(Skein__Backend *backend)
{
    if (backend->spec == NULL) {
        return;
    }
    for (size_t i = 0; i < backend->spec->n_endpoints; i++) {
        message_free(&backend->spec->endpoints[i]->base);
    }
    MEM_FREE(backend->spec->endpoints);
    backend->spec->n_endpoints = 0;
}

uint64_t duration_ms(const Skein__Duration *duration, uint64_t fallback)
{
    return duration != NULL && duration->has_ms ? duration->ms : fallback;
}
