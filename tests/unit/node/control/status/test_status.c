/* status: whatever the kind, its status can hold a warning. */
#include "tests/support/unit.h"

#include "node/base/mem.h"
#include "node/control/status/status.h"
#include "proto/codec/json.h"

static void test_every_kind_takes_warnings(void **state)
{
    (void)state;
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        struct object_message *message = mem_new(kind->descriptor->sizeof_message);
        protobuf_c_message_init(kind->descriptor, &message->base);
        struct object object = {.kind = kind, .message = message, .id = "a"};
        status_warn(&object, mem_strdup("first"));
        status_warn(&object, mem_strdup("second"));
        json_t *json = message_to_json(&message->base);
        json_t *warnings = json_object_get(json_object_get(json, "status"), "warnings");
        assert_int_equal(json_array_size(warnings), 2);
        assert_string_equal(json_string_value(json_array_get(warnings, 1)), "second");
        json_decref(json);
        message_free(&message->base);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_every_kind_takes_warnings),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
