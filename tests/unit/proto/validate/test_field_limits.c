/*
 * Validation limits every string and every list of every spec. A new field without a check fails.
 */
#include "tests/unit/proto/objects.h"

#include "proto/address_list.h"
#include "proto/fields.h"

#include <stdio.h>

enum { LONG_TEXT_BYTES = 2 << 20, LONG_LIST_ITEMS = 40000 };

struct limit_walk {
    const struct kind *kind;
    struct object_message *object; /* only the field that is being visited is set */
    char *long_text;
    size_t checked;
    size_t unlimited;
};

static void require_error(struct limit_walk *walk, const char *path)
{
    struct faults faults;
    bool found = false;
    faults_init(&faults);
    object_validate(walk->kind, &walk->object->base, &faults);
    for (size_t i = 0; i < faults.count; i++) {
        /* An error for an enclosing field also refuses this one. */
        const char *at = faults.items[i].path;
        size_t len = strlen(at);
        found =
            found || strcmp(at, path) == 0 ||
            (strncmp(at, path, len) == 0 && strstr(faults.items[i].text, "not allowed") != NULL);
    }
    if (!found) {
        print_error("%s %s has no limit\n", walk->kind->name, path);
    }
    walk->checked++;
    walk->unlimited += !found;
    faults_deinit(&faults);
}

static void visit_message(struct limit_walk *walk, const ProtobufCMessageDescriptor *type,
                          ProtobufCMessage **slot, const char *parent);

static void visit_value(struct limit_walk *walk, const ProtobufCFieldDescriptor *field, void *value,
                        const char *path)
{
    if (field->type == PROTOBUF_C_TYPE_MESSAGE) {
        visit_message(walk, field->descriptor, value, path);
    } else if (field->type == PROTOBUF_C_TYPE_STRING) {
        *(char **)value = walk->long_text;
        require_error(walk, path);
    }
}

static void visit_list(struct limit_walk *walk, const ProtobufCFieldDescriptor *field,
                       char *message, const char *path)
{
    size_t length =
        address_list_spec(walk->object) != NULL ? ADDRESS_LIST_NETWORKS_MAX + 1 : LONG_LIST_ITEMS;
    const ProtobufCMessageDescriptor *parent = ((ProtobufCMessage *)(void *)message)->descriptor;
    const struct field_info *infos = message_field_infos(parent);
    size_t stated = infos != NULL ? infos[field - parent->fields].count_max : 0;
    if (stated != 0) {
        length = MIN(length, stated + 1);
    }
    void **items = mem_array(length, sizeof(*items));
    size_t *count = (void *)(message + field->quantifier_offset);
    const ProtobufCMessageDescriptor *type =
        field->type == PROTOBUF_C_TYPE_MESSAGE ? field->descriptor : NULL;
    void *item = type != NULL ? mem_new(type->sizeof_message) : mem_strdup("a");
    if (type != NULL) {
        protobuf_c_message_init(type, item);
    }
    for (size_t i = 0; i < length; i++) {
        items[i] = type != NULL || field->type == PROTOBUF_C_TYPE_STRING ? item : NULL;
    }
    *(void **)(void *)(message + field->offset) = items;
    *count = length;
    require_error(walk, path);
    *count = 1;
    if (type != &skein__pair__descriptor) { /* the errors of a map name its keys */
        char *first = mem_printf("%s[0]", path);
        visit_value(walk, field, items, first);
        mem_free(first);
    }
    mem_free(item);
    mem_free(items);
}

/* The validation of these messages stops at a missing field. */
static void set_prerequisites(ProtobufCMessage *message)
{
    static char text[] = "a";
    if (message->descriptor == &skein__replacement__descriptor) {
        Skein__Replacement *replacement = (void *)message;
        replacement->match = replacement->replace = text;
    } else if (message->descriptor == &skein__health_check__descriptor) {
        Skein__HealthCheck *check = (void *)message;
        check->has_type = true;
        check->type = SKEIN__HEALTH_CHECK__TYPE__Http;
    }
}

static void visit_message(struct limit_walk *walk, const ProtobufCMessageDescriptor *type,
                          ProtobufCMessage **slot, const char *parent)
{
    *slot = mem_new(type->sizeof_message);
    for (unsigned i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &type->fields[i];
        char name[JSON_NAME_MAX];
        char *path = mem_printf("%s.%s", parent, json_field_name(field, name));
        protobuf_c_message_init(type, *slot);
        set_prerequisites(*slot);
        if (field->label == PROTOBUF_C_LABEL_REPEATED) {
            visit_list(walk, field, (char *)*slot, path);
        } else {
            visit_value(walk, field, (char *)*slot + field->offset, path);
        }
        mem_free(path);
    }
    MEM_FREE(*slot);
}

static void every_string_and_list_has_a_limit(void **state)
{
    (void)state;
    struct limit_walk walk = {.long_text = mem_new(LONG_TEXT_BYTES + 1)};
    memset(walk.long_text, 'a', LONG_TEXT_BYTES);
    for (uint16_t number = 0; number < UINT16_MAX; number++) {
        walk.kind = kind_by_number(number);
        if (walk.kind == NULL) {
            continue;
        }
        Skein__Metadata metadata = SKEIN__METADATA__INIT;
        metadata.name = unconst("a");
        walk.object = mem_new(walk.kind->descriptor->sizeof_message);
        protobuf_c_message_init(walk.kind->descriptor, walk.object);
        walk.object->metadata = &metadata;
        visit_message(&walk, walk.kind->descriptor->fields[1].descriptor, &walk.object->spec,
                      "spec");
        mem_free(walk.object);
    }
    mem_free(walk.long_text);
    assert_true(walk.checked > 200);
    assert_int_equal(walk.unlimited, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(every_string_and_list_has_a_limit)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
