/*
 * See the header.
 */
#include "admin/server/sift.h"

#include "admin/server/trouble.h"
#include "node/base/ascii.h"
#include "node/base/mem.h"
#include "proto/selector.h"

#include <string.h>

/* The value of a field; NULL: the message has none of this name, or it is not set. */
static const void *find_value(const ProtobufCMessage *message, const char *name,
                              const ProtobufCFieldDescriptor **ret_field, size_t *ret_count)
{
    const ProtobufCFieldDescriptor *field =
        message != NULL ? protobuf_c_message_descriptor_get_field_by_name(message->descriptor, name)
                        : NULL;
    if (field == NULL) {
        return NULL;
    }
    const char *base = (const char *)message;
    const void *value = base + field->offset;
    const void *quantifier = base + field->quantifier_offset;
    if (field->label == PROTOBUF_C_LABEL_REPEATED) {
        *ret_count = *(const size_t *)quantifier;
        value = *(const void *const *)value;
    } else if (field->type == PROTOBUF_C_TYPE_STRING) {
        *ret_count = *(const char *const *)value != NULL;
    } else {
        *ret_count = *(const protobuf_c_boolean *)quantifier != 0;
    }
    *ret_field = field;
    return *ret_count > 0 ? value : NULL;
}

/* ---- text ---- */

const char *const *sift_texts(const ProtobufCMessage *message, const char *name, size_t *ret_count)
{
    const ProtobufCFieldDescriptor *field;
    const char *const *values = find_value(message, name, &field, ret_count);
    if (values == NULL || field->type != PROTOBUF_C_TYPE_STRING) {
        *ret_count = 0;
    }
    return values;
}

static bool field_has(const ProtobufCMessage *message, const char *name, sift_text_fn visit,
                      void *arg)
{
    size_t count = 0;
    const char *const *values = sift_texts(message, name, &count);
    for (size_t i = 0; i < count; i++) {
        if (visit(arg, values[i])) {
            return true;
        }
    }
    return false;
}

/* Visits the addresses that a DNS name has resolved to. */
static bool resolves_to(const ProtobufCMessage *status, sift_text_fn visit, void *arg)
{
    if (status == NULL || status->descriptor != &skein__endpoint_status__descriptor) {
        return false;
    }
    const Skein__EndpointStatus *endpoint = (const void *)status;
    for (size_t i = 0; i < endpoint->n_addresses; i++) {
        if (field_has(&endpoint->addresses[i]->base, "address", visit, arg)) {
            return true;
        }
    }
    return false;
}

bool sift_any_text(const struct object *object, sift_text_fn visit, void *arg)
{
    const struct object_message *message = object->message;
    return field_has(message->spec, "host", visit, arg) ||
           field_has(message->spec, "aliases", visit, arg) ||
           field_has(message->spec, "address", visit, arg) ||
           field_has(message->status, "host", visit, arg) ||
           field_has(message->status, "names", visit, arg) ||
           resolves_to(message->status, visit, arg);
}

static bool contains(void *part, const char *text)
{
    return strcasestr(text, part) != NULL;
}

/* ---- Backends ---- */

static bool lists_backend(void *ids, const char *namespace_, const char *name)
{
    size_t prefix = strlen(namespace_);
    for (const char *id = ids; *id != '\0'; id += strspn(id, ",")) {
        size_t len = strcspn(id, ",");
        if (len == prefix + 1 + strlen(name) && memcmp(id, namespace_, prefix) == 0 &&
            id[prefix] == '/' && memcmp(id + prefix + 1, name, len - prefix - 1) == 0) {
            return true;
        }
        id += len;
    }
    return false;
}

/* A reference is any message with a text field `backend`: a target, a mirror, a service. */
static bool refers_to(const ProtobufCMessage *message, const char *namespace_,
                      sift_backend_fn visit, void *arg)
{
    const char *name = NULL;
    const char *named_namespace = NULL;
    for (unsigned i = 0; message != NULL && i < message->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
        const void *value = (const char *)message + field->offset;
        size_t count = 1;
        if (field->label == PROTOBUF_C_LABEL_REPEATED) {
            memcpy(&count, (const char *)message + field->quantifier_offset, sizeof(count));
            value = *(const void *const *)value;
        } else if (field->type == PROTOBUF_C_TYPE_STRING && strcmp(field->name, "backend") == 0) {
            name = *(const char *const *)value;
        } else if (field->type == PROTOBUF_C_TYPE_STRING && strcmp(field->name, "namespace") == 0) {
            named_namespace = *(const char *const *)value;
        }
        for (size_t j = 0; field->type == PROTOBUF_C_TYPE_MESSAGE && j < count; j++) {
            if (refers_to(((const ProtobufCMessage *const *)value)[j], namespace_, visit, arg)) {
                return true;
            }
        }
    }
    return name != NULL && visit(arg, named_namespace != NULL ? named_namespace : namespace_, name);
}

bool sift_any_backend(const struct object *object, sift_backend_fn visit, void *arg)
{
    const Skein__Metadata *metadata = object->message->metadata;
    if (metadata == NULL || metadata->name == NULL) {
        return false;
    }
    const char *namespace_ = metadata->namespace_ != NULL ? metadata->namespace_ : "default";
    return object->kind->descriptor == &skein__backend__descriptor
               ? visit(arg, namespace_, metadata->name)
               : refers_to(object->message->spec, namespace_, visit, arg);
}

/* ---- numbers ---- */

uint32_t sift_number(const ProtobufCMessage *message, const char *name, uint32_t absent)
{
    const ProtobufCFieldDescriptor *field;
    size_t count;
    const void *value = find_value(message, name, &field, &count);
    if (value == NULL) {
        return absent;
    }
    return field->type == PROTOBUF_C_TYPE_BOOL ? (uint32_t)(*(const protobuf_c_boolean *)value != 0)
                                               : *(const uint32_t *)value;
}

/* ---- the whole ---- */

int sift_read(const struct query *query, struct sift *ret_sift, struct err_info *err)
{
    const char *search = query_find(query, "search");
    *ret_sift = (struct sift){
        .search = search != NULL ? ascii_lower(mem_strdup(search), strlen(search)) : NULL,
        .backends = query_find(query, "backend")};
    if (ret_sift->backends != NULL && strchr(ret_sift->backends, '/') == NULL) {
        return err_set(err, RC_INVALID, "backend: expected NAMESPACE/NAME, or several with commas");
    }
    const char *selector = query_find(query, "selector");
    int rc = query_bool(query, "troubled", &ret_sift->troubled, err);
    rc = rc == RC_OK ? query_bool(query, "unadmitted", &ret_sift->unadmitted, err) : rc;
    if (rc == RC_OK && selector != NULL &&
        selector_parse(selector, &ret_sift->selector, err) != RC_OK) {
        rc = err_prefix(err, RC_INVALID, "selector");
    }
    return rc;
}

void sift_deinit(struct sift *sift)
{
    selector_free(sift->selector);
    sift->selector = NULL;
    MEM_FREE(sift->search);
}

bool sift_matches(const struct sift *sift, const struct object *object)
{
    const Skein__Metadata *metadata = object->message->metadata;
    return (sift->selector == NULL ||
            selector_matches(sift->selector, metadata != NULL ? metadata->labels : NULL,
                             metadata != NULL ? metadata->n_labels : 0)) &&
           (sift->search == NULL || contains(sift->search, object->id) ||
            sift_any_text(object, contains, sift->search)) &&
           (sift->backends == NULL ||
            sift_any_backend(object, lists_backend, unconst(sift->backends))) &&
           (!sift->unadmitted || sift_number(object->message->status, "admitted", 1) == 0) &&
           (!sift->troubled || trouble_code(object) != PROBLEM_NONE ||
            trouble_is_listed(sift->view, object->kind, object->id));
}
