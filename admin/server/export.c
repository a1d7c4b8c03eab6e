/*
 * Selects the objects of an export and renders each one.
 */
#include "admin/server/export.h"

#include "admin/server/plan.h"
#include "node/tls/tls_cert.h"
#include "proto/address_list.h"
#include "proto/claims.h"
#include "proto/codec/json.h"
#include "proto/codec/manifest.h"
#include "proto/compat/unknown.h"
#include "proto/validate/acme.h"

#include <stdio.h>
#include <string.h>

/* An Endpoint of a Backend stands in the Backend's list, unless it says more than that can hold. */
static bool is_told_by_backend(const struct view *view, struct export_filter *filter,
                               const struct object *object)
{
    const Skein__Endpoint *endpoint = (const void *)object->message;
    if (!kind_is_endpoint(object->kind) || endpoint->spec == NULL ||
        endpoint->spec->backend == NULL || endpoint->metadata == NULL ||
        endpoint->metadata->n_labels > 0 || endpoint->metadata->n_annotations > 0 ||
        object_support(&endpoint->base) != SUPPORT_FULL) {
        return false;
    }
    char id[OBJECT_ID_MAX + 1];
    (void)snprintf(id, sizeof(id), "%s/%s", endpoint->metadata->namespace_,
                   endpoint->spec->backend);
    if (strcmp(id, filter->backend) != 0) {
        memcpy(filter->backend, id, sizeof(id));
        const struct object *backend = view_find(view, kind_by_name("Backend"), id);
        filter->backend_exists = backend != NULL;
        if (backend != NULL && backend->message->metadata != NULL) {
            filter->backend_writer = backend->message->metadata->written_by;
        }
    }
    return filter->backend_exists && filter->backend_writer >= endpoint->metadata->written_by;
}

/* Every cluster generates its own default and ACME certificates, so they are not configuration. */
static bool is_generated(const struct object *object)
{
    if (acme_issuer(object) != NULL) {
        return true;
    }
    if (object->kind->descriptor != &skein__certificate__descriptor ||
        strcmp(object->id, PLAN_GENERATED_CERTIFICATE) != 0) {
        return false;
    }
    const Skein__CertificateSpec *spec = (const void *)object->message->spec;
    if (spec == NULL || spec->chain == NULL || spec->key == NULL || spec->n_also > 0) {
        return false;
    }
    const struct tls_cert_source source = {.chain = spec->chain, .key = spec->key};
    struct tls_cert *cert = NULL;
    struct err_info err = {0};
    if (tls_cert_read(&source, 1, &cert, &err) != RC_OK) {
        return false;
    }
    const struct tls_cert_info *info = tls_cert_info(cert);
    bool generated = info->name_count == 1 && strcmp(info->names[0], "skein-default.invalid") == 0;
    tls_cert_unref(cert);
    return generated;
}

/* Tokens are left out, because they could not be applied without their hashes. */
bool export_includes_kind(const struct kind *kind, bool is_one_namespace)
{
    return !kind_is_token(kind) && (!is_one_namespace || kind->namespaced);
}

bool export_includes(const struct view *view, struct export_filter *filter,
                     const struct object *object)
{
    return !is_told_by_backend(view, filter, object) && !is_generated(object);
}

json_t *export_document(const struct view *view, const struct object *object)
{
    json_t *json = show_bare(view, object);
    address_list_expand(object->message, json);
    if (kind_has_claims(object->kind)) {
        char *claims = claims_export(object);
        (void)json_object_set_new(json_object_get(json, "metadata"), "claims", json_string(claims));
        mem_free(claims);
    }
    return json;
}

void export_put(json_t *document, bool as_yaml, size_t indent, bool is_first, struct buf *out)
{
    if (as_yaml) {
        (void)buf_puts(out, "---\n");
        yaml_emit(document, out);
    } else {
        char *text = json_text(document, indent);
        (void)buf_puts(out, is_first ? "\n" : ",\n");
        (void)buf_puts(out, text);
        mem_free(text);
    }
    json_decref(document);
}
