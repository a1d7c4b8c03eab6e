/*
 * Builds JSON Schemas from protobuf descriptors, for the OpenAPI document and for editors.
 */
#include "admin/server/schema/object_schema.h"

#include "admin/server/show.h"
#include "proto/codec/json.h"
#include "proto/compat/unknown.h"
#include "proto/fault.h"
#include "proto/fields.h"
#include "proto/secrets.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

enum { PATTERN_BYTES_MAX = 16 * 1024 };

#define NUMBER_PATTERN "([0-9]+(\\.[0-9]+)?|\\.[0-9]+)\\s*"

struct schema_set {
    json_t *schemas; /* by name; borrowed */
    bool is_for_editors;
};

/* Messages that are not objects in JSON. */
static const struct {
    const ProtobufCMessageDescriptor *descriptor;
    const char *format;
    const char *example;
} scalars[] = {
    {&skein__duration__descriptor, "skein-duration", "1h30m"}, /* "duration" means ISO 8601 */
    {&skein__time__descriptor, "date-time", "2026-01-31T10:00:00.000Z"},
};

static void set_text(json_t *object, const char *name, const char *text)
{
    (void)json_object_set_new(object, name, json_string(text));
}

static json_t *schema_of_type(const char *type)
{
    return json_pack("{s:s}", "type", type);
}

json_t *schema_reference(const char *name)
{
    return json_pack("{s:s+}", "$ref", "#/components/schemas/", name);
}

static json_t *reference(const struct schema_set *set, const char *name)
{
    return set->is_for_editors ? json_pack("{s:s+}", "$ref", "#/definitions/", name)
                               : schema_reference(name);
}

/* ---- the spellings that manifests may use ---- */

static void add_type(json_t *schema, const char *type)
{
    json_t *types = json_object_get(schema, "type");
    if (json_is_array(types)) {
        (void)json_array_append_new(types, json_string(type));
    } else if (types != NULL) {
        (void)json_object_set_new(schema, "type", json_pack("[O, s]", types, type));
    }
}

/* The texts that keyword_matches accepts for one of the names. */
static json_t *spellings(const json_t *names)
{
    struct buf pattern;
    buf_init(&pattern, PATTERN_BYTES_MAX);
    for (size_t i = 0; i < json_array_size(names); i++) {
        (void)buf_puts(&pattern, i == 0 ? "^\\s*(" : "|");
        for (const char *at = json_string_value(json_array_get(names, i)); *at != '\0'; at++) {
            (void)buf_printf(&pattern, "[%c%c]%s", toupper((unsigned char)*at),
                             tolower((unsigned char)*at), at[1] != '\0' ? "[-_ ]*" : "");
        }
    }
    (void)buf_puts(&pattern, ")\\s*$");
    json_t *schema = json_pack("{s:s, s:s}", "type", "string", "pattern", pattern.data);
    buf_deinit(&pattern);
    return schema;
}

/* Editors complete the canonical values and name them in errors. Takes both references. */
static json_t *keyword_schema(json_t *values, json_t *others)
{
    return json_pack("{s:[{s:o}, o]}", "anyOf", "enum", values, others);
}

/* Asks the reader, so that its exceptions are not listed twice. Takes the reference to value. */
static bool is_accepted(const ProtobufCMessageDescriptor *type,
                        const ProtobufCFieldDescriptor *field, json_t *value)
{
    char name[JSON_NAME_MAX];
    if (field->descriptor == &skein__pair__descriptor) {
        value = json_pack("{s:o}", "key", value);
    } else if (field->label == PROTOBUF_C_LABEL_REPEATED) {
        value = json_pack("[o]", value);
    }
    json_t *document = json_pack("{s:o}", json_field_name(field, name), value);
    struct faults faults;
    faults_init(&faults);
    message_free(message_from_json(type, document, &faults));
    bool is_good = !faults_any(&faults);
    faults_deinit(&faults);
    json_decref(document);
    return is_good;
}

/* Widens the schema of a value to all that a manifest may have there. Takes the reference. */
static json_t *with_spellings(const ProtobufCMessageDescriptor *type,
                              const ProtobufCFieldDescriptor *field, json_t *schema)
{
    bool is_text =
        field->type == PROTOBUF_C_TYPE_STRING || field->descriptor == &skein__pair__descriptor;
    if (field->type == PROTOBUF_C_TYPE_ENUM || field->type == PROTOBUF_C_TYPE_BOOL) {
        json_t *names =
            field->type == PROTOBUF_C_TYPE_ENUM
                ? json_incref(json_object_get(schema, "enum"))
                : json_pack("[ssssssss]", "true", "yes", "on", "1", "false", "no", "off", "0");
        json_t *others = spellings(names);
        add_type(others, "null");
        json_decref(schema);
        if (field->type == PROTOBUF_C_TYPE_ENUM) {
            return keyword_schema(names, others);
        }
        json_decref(names);
        add_type(others, "integer");
        (void)json_object_update_new(others, json_pack("{s:i, s:i}", "minimum", 0, "maximum", 1));
        return keyword_schema(json_pack("[bb]", 1, 0), others);
    }
    if (field->descriptor == &skein__duration__descriptor) {
        set_text(schema, "pattern", "^\\s*(" NUMBER_PATTERN "[dhmsDHMS][A-Za-z]*\\s*)+$");
        set_text(schema, "patternErrorMessage", "Expected a duration such as 500ms, 30s or 1h30m.");
    } else if (is_text && is_accepted(type, field, json_real(1.5))) {
        add_type(schema, "number");
    } else if (is_text && is_accepted(type, field, json_true())) {
        add_type(schema, "integer");
        add_type(schema, "boolean");
    } else if (!is_text && is_accepted(type, field, json_string("1"))) {
        bool is_size = is_accepted(type, field, json_string("1kB"));
        json_decref(schema);
        schema = json_pack(
            "{s:[ss], s:i, s:s}", "type", "integer", "string", "minimum", 0, "pattern",
            is_size ? "^\\s*" NUMBER_PATTERN "([KMGTkmgt]([Ii][Bb]?|[Bb])|[Bb][A-Za-z]*)?\\s*$"
                    : "^\\s*\\+?[0-9]+\\s*$");
        set_text(schema, "patternErrorMessage",
                 is_size ? "Expected a size such as 4096, 64KiB or 10MB."
                         : "Expected a whole number.");
    }
    (void)json_object_del(schema, "format");
    (void)json_object_del(schema, "example");
    add_type(schema, "null");
    return schema;
}

/* ---- schemas of messages ---- */

/* "skein.RouteTls" -> "RouteTls" */
static const char *schema_name(const ProtobufCMessageDescriptor *descriptor)
{
    const char *dot = strchr(descriptor->name, '.');
    return dot != NULL ? dot + 1 : descriptor->name;
}

static json_t *message_schema(const ProtobufCMessageDescriptor *descriptor,
                              const struct schema_set *set);

static json_t *message_reference(const ProtobufCMessageDescriptor *descriptor,
                                 const struct schema_set *set)
{
    for (size_t i = 0; i < ARRAY_LEN(scalars); i++) {
        if (scalars[i].descriptor == descriptor) {
            return json_pack("{s:s, s:s, s:s}", "type", "string", "format", scalars[i].format,
                             "example", scalars[i].example);
        }
    }
    const char *name = schema_name(descriptor);
    if (json_object_get(set->schemas, name) == NULL) {
        (void)json_object_set_new(set->schemas, name, json_object()); /* ends recursion */
        (void)json_object_set_new(set->schemas, name, message_schema(descriptor, set));
    }
    return reference(set, name);
}

static json_t *enum_schema(const ProtobufCEnumDescriptor *descriptor)
{
    json_t *values = json_array();
    for (unsigned i = 0; i < descriptor->n_value_names; i++) {
        (void)json_array_append_new(values, json_string(descriptor->values_by_name[i].name));
    }
    return json_pack("{s:s, s:o}", "type", "string", "enum", values);
}

static json_t *value_schema(const ProtobufCFieldDescriptor *field, const struct schema_set *set)
{
    switch (field->type) {
    case PROTOBUF_C_TYPE_MESSAGE:
        return message_reference(field->descriptor, set);
    case PROTOBUF_C_TYPE_ENUM:
        return enum_schema(field->descriptor);
    case PROTOBUF_C_TYPE_BOOL:
        return schema_of_type("boolean");
    case PROTOBUF_C_TYPE_FLOAT:
    case PROTOBUF_C_TYPE_DOUBLE:
        return schema_of_type("number");
    case PROTOBUF_C_TYPE_BYTES:
        return json_pack("{s:s, s:s}", "type", "string", "contentEncoding", "base64");
    case PROTOBUF_C_TYPE_STRING:
        return schema_of_type("string");
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_SFIXED64:
    case PROTOBUF_C_TYPE_UINT64:
    case PROTOBUF_C_TYPE_FIXED64:
        /* Numbers of 64 bits are text in JSON. */
        return json_pack("{s:s, s:s}", "type", "string", "pattern", "^-?[0-9]+$");
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_SINT32:
    case PROTOBUF_C_TYPE_SFIXED32:
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_FIXED32:
        break;
    }
    return schema_of_type("integer");
}

/* Limits on texts and maps are only described, because the reader trims texts and skips nulls. */
static json_t *field_schema(const ProtobufCMessageDescriptor *type,
                            const ProtobufCFieldDescriptor *field, const struct field_info *info,
                            const struct schema_set *set)
{
    if (set->is_for_editors && strcmp(field->name, "status") == 0 &&
        field->type == PROTOBUF_C_TYPE_MESSAGE) {
        return json_object();
    }
    bool is_map = field->descriptor == &skein__pair__descriptor;
    json_t *value = is_map ? schema_of_type("string") : value_schema(field, set);
    value = set->is_for_editors ? with_spellings(type, field, value) : value;
    if (info->range_max != 0 && field->type != PROTOBUF_C_TYPE_MESSAGE) {
        (void)json_object_set_new(value, "minimum", json_integer((json_int_t)info->range_min));
        (void)json_object_set_new(value, "maximum", json_integer((json_int_t)info->range_max));
    }
    if (field->label != PROTOBUF_C_LABEL_REPEATED) {
        return value;
    }
    json_t *schema = schema_of_type(is_map ? "object" : "array");
    (void)json_object_set_new(schema, is_map ? "additionalProperties" : "items", value);
    if (info->count_max != 0 && !is_map && !info->is_filtered) {
        (void)json_object_set_new(schema, "maxItems", json_integer(info->count_max));
    }
    if (set->is_for_editors) {
        add_type(schema, "null");
    }
    return schema;
}

/* Also accepts {fromEnv: NAME} and {fromFile: PATH}. The keywords of lists and texts do not apply
 * to an object, nor these to other values. */
static void allow_references(json_t *schema)
{
    add_type(schema, "object");
    (void)json_object_update_new(
        schema, json_pack("{s:{s:{s:s, s:s}, s:{s:s, s:s}}, s:b, s:i, s:i}", "properties",
                          REFERENCE_FROM_ENV, "type", "string", "description",
                          "The environment variable that skeinctl reads the value from.",
                          REFERENCE_FROM_FILE, "type", "string", "description",
                          "The file that skeinctl reads the value from, relative to the manifest.",
                          "additionalProperties", 0, "minProperties", 1, "maxProperties", 1));
}

static void add_properties(json_t *properties, const ProtobufCMessageDescriptor *descriptor,
                           enum field_tier tier, const struct schema_set *set)
{
    static const char *const tiers[] = {
        [FIELD_CORE] = "core", [FIELD_ADVANCED] = "advanced", [FIELD_IMPORT] = "import"};
    const struct field_info *infos = message_field_infos(descriptor);
    for (unsigned i = 0; i < descriptor->n_fields; i++) {
        if (infos[i].tier != tier) {
            continue;
        }
        const ProtobufCFieldDescriptor *field = &descriptor->fields[i];
        char name[JSON_NAME_MAX];
        (void)json_field_name(field, name);
        const struct kind *secret = kind_of_secret(descriptor, name);
        if (secret != NULL && kind_is_token(secret)) {
            continue; /* it does not even go in: the server makes it */
        }
        json_t *value = field_schema(descriptor, field, &infos[i], set);
        if (set->is_for_editors && (field_content(descriptor, field) != CONTENT_LITERAL ||
                                    field_is_header_value(descriptor, field))) {
            bool is_pem_list = field->label == PROTOBUF_C_LABEL_REPEATED &&
                               field_content(descriptor, field) == CONTENT_PUBLIC_PEM;
            allow_references(is_pem_list ? json_object_get(value, "items") : value);
        }
        set_text(value, "description", infos[i].description);
        set_text(value, "x-tier", tiers[tier]);
        set_text(value, "x-since", infos[i].since);
        if (secret != NULL) {
            (void)json_object_set_new(value, "writeOnly", json_true());
        }
        (void)json_object_set_new(properties, name, value);
    }
}

static json_t *message_schema(const ProtobufCMessageDescriptor *descriptor,
                              const struct schema_set *set)
{
    json_t *schema = schema_of_type("object");
    json_t *properties = json_object();
    add_properties(properties, descriptor, FIELD_CORE, set);
    add_properties(properties, descriptor, FIELD_ADVANCED, set);
    add_properties(properties, descriptor, FIELD_IMPORT, set);
    (void)json_object_set_new(schema, "properties", properties);
    if (set->is_for_editors) {
        add_type(schema, "null");
        (void)json_object_set_new(schema, "additionalProperties", json_false());
    }
    return schema;
}

void object_schema_add_message(json_t *schemas, const ProtobufCMessageDescriptor *descriptor)
{
    json_decref(message_reference(descriptor, &(struct schema_set){.schemas = schemas}));
}

/* ---- merge patches ---- */

static json_t *patch_reference(json_t *schemas, const char *name);

/* A patch merges objects and maps, replaces all other values whole, and removes with null. */
static json_t *patch_value(json_t *schemas, json_t *schema)
{
    json_t *patch = json_deep_copy(schema);
    const char *target = json_string_value(json_object_get(schema, "$ref"));
    json_t *map_value = json_object_get(patch, "additionalProperties");
    if (target != NULL) {
        (void)json_object_del(patch, "$ref");
        (void)json_object_set_new(patch, "anyOf",
                                  json_pack("[o, o]",
                                            patch_reference(schemas, strrchr(target, '/') + 1),
                                            schema_of_type("null")));
    } else if (json_object_get(patch, "const") == NULL) {
        add_type(patch, "null");
        add_type(map_value, "null");
        (void)json_array_append(json_object_get(patch, "enum"), json_null());
    }
    return patch;
}

/* Adds NAMEPatch for the schema NAME, and refers to it. */
static json_t *patch_reference(json_t *schemas, const char *name)
{
    char patch_name[JSON_NAME_MAX + sizeof("Patch")];
    (void)snprintf(patch_name, sizeof(patch_name), "%sPatch", name);
    if (json_object_get(schemas, patch_name) == NULL) {
        json_t *properties = json_object();
        (void)json_object_set_new(
            schemas, patch_name,
            json_pack("{s:s, s:o}", "type", "object", "properties", properties));
        const char *field;
        json_t *schema;
        json_object_foreach(json_object_get(json_object_get(schemas, name), "properties"), field,
                            schema)
        {
            if (json_object_get(schema, "readOnly") == NULL) {
                (void)json_object_set_new(properties, field, patch_value(schemas, schema));
            }
        }
    }
    return schema_reference(patch_name);
}

/* ---- kinds ---- */

void object_schema_add_kinds(json_t *schemas, json_t *write_fields)
{
    const struct schema_set *set = &(struct schema_set){.schemas = schemas};
    json_t *all = json_array();
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        json_t *schema = message_schema(kind->descriptor, set);
        json_t *properties = json_object_get(schema, "properties");
        json_t *name = schema_of_type("string");
        set_text(name, "const", kind->name);
        set_text(name, "description", "The kind of the object.");
        (void)json_object_set_new(properties, "kind", name);
        (void)json_object_update(properties, write_fields);
        (void)json_object_set(json_object_get(properties, "status"), "readOnly", json_true());
        if (kind_is_token(kind)) {
            (void)json_object_set_new(properties, "secret",
                                      json_pack("{s:s, s:b, s:s}", "type", "string", "readOnly", 1,
                                                "description",
                                                "The credential, shown only when it is created."));
        }
        (void)json_object_set_new(set->schemas, kind->name, schema);
        (void)json_array_append_new(all, reference(set, kind->name));
        if (!kind_is_token(kind)) {
            json_decref(patch_reference(schemas, kind->name));
        }
    }
    (void)json_object_set_new(set->schemas, "Object", json_pack("{s:o}", "anyOf", all));
}

/* ---- manifests ---- */

/* Applies the schema of a kind to the objects that have this kind. */
static json_t *kind_rule(const struct kind *kind, const struct schema_set *set)
{
    /* A response may be applied again. */
    static const char *const ignored[] = {"kind",     "revision", "wait",
                                          "warnings", "impact",   UNKNOWN_FIELDS_KEY};
    json_t *schema = message_schema(kind->descriptor, set);
    json_t *properties = json_object_get(schema, "properties");
    for (size_t i = 0; i < ARRAY_LEN(ignored); i++) {
        (void)json_object_set_new(properties, ignored[i],
                                  json_pack("{s:b}", "doNotSuggest", i > 0));
    }
    /* The name of an Endpoint can follow from its spec, and that of Settings is fixed. */
    if (!kind_is_endpoint(kind) && kind->descriptor != &skein__settings__descriptor) {
        (void)json_object_set_new(schema, "required", json_pack("[s]", "metadata"));
        (void)json_object_set_new(properties, "metadata",
                                  json_pack("{s:[O], s:[s]}", "allOf",
                                            json_object_get(properties, "metadata"), "required",
                                            "name"));
    }
    (void)json_object_set_new(set->schemas, kind->name, schema);
    json_t *names = json_pack("[s]", kind->name);
    json_t *rule = json_pack("{s:{s:[s], s:{s:o}}, s:o}", "if", "required", "kind", "properties",
                             "kind", spellings(names), "then", reference(set, kind->name));
    json_decref(names);
    return rule;
}

json_t *object_schema_for_editors(void)
{
    const struct schema_set set = {.schemas = json_object(), .is_for_editors = true};
    json_t *names = json_array();
    json_t *rules = json_array();
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        if (!kind_is_token(kind)) {
            (void)json_array_append_new(names, json_string(kind->name));
            (void)json_array_append_new(rules, kind_rule(kind, &set));
        }
    }
    (void)json_object_set_new(set.schemas, "Object",
                              json_pack("{s:[ss], s:[s], s:{s:o}, s:o}", "type", "object", "null",
                                        "required", "kind", "properties", "kind",
                                        keyword_schema(names, spellings(names)), "allOf", rules));
    /* A document is an object, a list of them, or has such a list under "items". */
    json_t *is_list = json_pack("{s:[{s:s}, {s:s, s:[s]}]}", "anyOf", "type", "array", "type",
                                "object", "required", "items");
    json_t *list =
        json_pack("{s:o, s:{s:{s:s, s:o}}}", "items", reference(&set, "Object"), "properties",
                  "items", "type", "array", "items", reference(&set, "Object"));
    return json_pack("{s:s, s:s, s:o, s:o, s:o, s:o}", "$schema",
                     "http://json-schema.org/draft-07/schema#", "title",
                     "Skein " SKEIN_VERSION " manifest", "if", is_list, "then", list, "else",
                     reference(&set, "Object"), "definitions", set.schemas);
}
