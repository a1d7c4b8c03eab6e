/*
 * Private keys in public fields; see the header.
 */
#include "proto/validate/private_keys.h"

#include "node/base/mem.h"
#include "node/base/pem.h"
#include "proto/codec/json.h"

#include <string.h>

static void split_pair(char *chain, char **key)
{
    struct pem_span span;
    if (chain == NULL || !pem_find_key(chain, strlen(chain), &span)) {
        return;
    }
    if (*key == NULL) {
        *key = mem_printf("%.*s\n", (int)span.len, chain + span.off);
    }
    (void)pem_remove_keys(chain, strlen(chain), "");
}

void private_keys_split(Skein__CertificateSpec *spec)
{
    split_pair(spec->chain, &spec->key);
    for (size_t i = 0; i < spec->n_also; i++) {
        if (spec->also[i] != NULL) {
            split_pair(spec->also[i]->chain, &spec->also[i]->key);
        }
    }
}

/* Returns the values of a field as an array, which has one element unless the field is repeated. */
static void *values_of(const ProtobufCMessage *message, const ProtobufCFieldDescriptor *field,
                       size_t *ret_count)
{
    char *base = unconst(message);
    void *values = base + field->offset;
    *ret_count = 1;
    if (field->label == PROTOBUF_C_LABEL_REPEATED) {
        memcpy(ret_count, base + field->quantifier_offset, sizeof(*ret_count));
        values = *(void **)values;
    }
    return values;
}

static size_t remove_from(const ProtobufCMessage *message, const ProtobufCFieldDescriptor *field,
                          char *text, size_t len, const char *marker)
{
    struct pem_span span;
    char name[JSON_NAME_MAX];
    bool leaks = pem_find_key(text, len, &span) &&
                 kind_of_secret(message->descriptor, json_field_name(field, name)) == NULL;
    return leaks ? pem_remove_keys(text, len, marker) : len;
}

void private_keys_remove(ProtobufCMessage *message, const char *marker)
{
    for (unsigned i = 0; message != NULL && i < message->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
        size_t count = 0;
        void *values = values_of(message, field, &count);
        for (size_t j = 0; j < count; j++) {
            if (field->type == PROTOBUF_C_TYPE_MESSAGE) {
                private_keys_remove(((ProtobufCMessage **)values)[j], marker);
            } else if (field->type == PROTOBUF_C_TYPE_STRING && ((char **)values)[j] != NULL) {
                char *text = ((char **)values)[j];
                (void)remove_from(message, field, text, strlen(text), marker);
            } else if (field->type == PROTOBUF_C_TYPE_BYTES) {
                ProtobufCBinaryData *bytes = (ProtobufCBinaryData *)values + j;
                bytes->len = remove_from(message, field, (char *)bytes->data, bytes->len, marker);
            }
        }
    }
}

char *private_keys_find_marker(const ProtobufCMessage *message, const char *marker)
{
    for (unsigned i = 0; message != NULL && i < message->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
        char name[JSON_NAME_MAX];
        size_t count = 0;
        void *values = values_of(message, field, &count);
        for (size_t j = 0; j < count && field->type == PROTOBUF_C_TYPE_STRING; j++) {
            const char *text = ((char **)values)[j];
            if (text != NULL && strstr(text, marker) != NULL) {
                return mem_strdup(json_field_name(field, name));
            }
        }
        for (size_t j = 0; j < count && field->type == PROTOBUF_C_TYPE_MESSAGE; j++) {
            char *inner = private_keys_find_marker(((ProtobufCMessage **)values)[j], marker);
            if (inner != NULL) {
                char *path = field->descriptor == &skein__pair__descriptor
                                 ? mem_strdup(json_field_name(field, name))
                                 : mem_printf("%s.%s", json_field_name(field, name), inner);
                mem_free(inner);
                return path;
            }
        }
    }
    return NULL;
}
