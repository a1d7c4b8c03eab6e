/*
 * Derives the secret fields from the table of kinds, and the PEM fields from the schema.
 */
#include "proto/secrets.h"

#include "node/base/ascii.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "proto/codec/json.h"
#include "proto/fields.h"

#include <string.h>

enum { SECRET_FIELDS_MAX = 64, STAND_IN_BYTES = 32 };

/* Immutable once the program runs. Every status asks for these, so paths are resolved once. */
static const ProtobufCFieldDescriptor *secret_fields[SECRET_FIELDS_MAX];
static size_t secret_field_count;

__attribute__((constructor)) static void find_secret_fields(void)
{
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        const ProtobufCMessageDescriptor *type = kind->descriptor;
        for (const char *at = kind->secrets; at != NULL && *at != '\0'; at += strspn(at, "[]. ")) {
            size_t len = strcspn(at, "[. ");
            const ProtobufCFieldDescriptor *field = json_find_field(type, at, len);
            ASSERT(field != NULL && secret_field_count < SECRET_FIELDS_MAX);
            at += len;
            type = field->type == PROTOBUF_C_TYPE_MESSAGE ? field->descriptor : kind->descriptor;
            if (field->type == PROTOBUF_C_TYPE_STRING) {
                ASSERT(field->label != PROTOBUF_C_LABEL_REPEATED);
                secret_fields[secret_field_count++] = field;
            }
        }
    }
}

static bool is_secret_field(const ProtobufCFieldDescriptor *field)
{
    for (size_t i = 0; i < secret_field_count; i++) {
        if (secret_fields[i] == field) {
            return true;
        }
    }
    return false;
}

enum field_content field_content(const ProtobufCMessageDescriptor *type,
                                 const ProtobufCFieldDescriptor *field)
{
    if (type == &skein__address_list_spec__descriptor && strcmp(field->name, "networks") == 0) {
        return CONTENT_NETWORKS;
    }
    const struct field_info *infos =
        field->type == PROTOBUF_C_TYPE_STRING ? message_field_infos(type) : NULL;
    bool is_pem = infos != NULL && strstr(infos[field - type->fields].description, "PEM") != NULL;
    if (is_secret_field(field)) {
        return is_pem ? CONTENT_PRIVATE_KEY : CONTENT_SECRET;
    }
    return is_pem ? CONTENT_PUBLIC_PEM : CONTENT_LITERAL;
}

bool field_is_header_value(const ProtobufCMessageDescriptor *type,
                           const ProtobufCFieldDescriptor *field)
{
    return type == &skein__header_action__descriptor && strcmp(field->name, "value") == 0;
}

bool json_is_reference(const json_t *value)
{
    return json_object_get(value, REFERENCE_FROM_ENV) != NULL ||
           json_object_get(value, REFERENCE_FROM_FILE) != NULL;
}

/* 64 hexadecimal digits are also a key, a hash and base64. */
char *secret_stand_in(const ProtobufCFieldDescriptor *field)
{
    uint8_t bytes[STAND_IN_BYTES];
    char digits[(2 * STAND_IN_BYTES) + 1];
    rng_secret(bytes, sizeof(bytes));
    *hex_encode(bytes, sizeof(bytes), digits) = '\0';
    if (strcmp(field->name, "users") == 0) {
        return mem_printf("user:{PLAIN}%s", digits);
    }
    if (strcmp(field->name, "url") == 0) {
        return mem_printf("https://stand-in.invalid/%s", digits);
    }
    return mem_printf("%s%s", strcmp(field->name, "headers") == 0 ? "name=" : "", digits);
}

void secrets_visit(const ProtobufCMessage *message, struct secret_visitor *visitor)
{
    for (unsigned i = 0; message != NULL && i < message->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
        bool is_text = field->type == PROTOBUF_C_TYPE_STRING;
        size_t count = 0;
        const void *const *values = is_text || field->type == PROTOBUF_C_TYPE_MESSAGE
                                        ? message_field_values(message, field, &count)
                                        : NULL;
        for (size_t j = 0; j < count && (!is_text || is_secret_field(field)); j++) {
            char name[JSON_NAME_MAX];
            (void)json_field_name(field, name);
            size_t mark = field->label == PROTOBUF_C_LABEL_REPEATED
                              ? faults_enter_item(&visitor->where, name, j)
                              : faults_enter(&visitor->where, name);
            if (is_text) {
                visitor->visit(visitor, field, values[j]);
            } else {
                secrets_visit(values[j], visitor);
            }
            faults_leave(&visitor->where, mark);
        }
    }
}
