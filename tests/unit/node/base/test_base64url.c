/*
 * Tests base64url against the vectors of RFC 4648 and RFC 7515, and its refusal of other forms.
 */
#include "node/base/base64.h"
#include "node/base/mem.h"
#include "tests/support/unit.h"

#include <string.h>

static void test_vectors(void **state)
{
    (void)state;
    static const char *const vectors[][2] = {
        {"", ""},
        {"f", "Zg"},
        {"fo", "Zm8"},
        {"foo", "Zm9v"},
        {"foob", "Zm9vYg"},
        {"fooba", "Zm9vYmE"},
        {"foobar", "Zm9vYmFy"},
        {"\x03\xec\xff\xe0\xc1", "A-z_4ME"},
    };
    for (size_t i = 0; i < ARRAY_LEN(vectors); i++) {
        size_t plain_len = strlen(vectors[i][0]);
        char *text = base64url_encode(vectors[i][0], plain_len);
        uint8_t bytes[8];
        size_t len = 0;
        assert_string_equal(text, vectors[i][1]);
        assert_true(base64url_decode(text, strlen(text), bytes, plain_len, &len));
        assert_int_equal(len, plain_len);
        assert_memory_equal(bytes, vectors[i][0], len);
        assert_true(len == 0 || !base64url_decode(text, strlen(text), bytes, len - 1, &len));
        mem_free(text);
    }
}

static void test_other_forms_are_refused(void **state)
{
    (void)state;
    static const char *const texts[] = {"A",       "A=",    "Zg==", "Zh",   "Zm9",
                                        "A+z/4ME", "Zm 9v", "Zg\n", "Z\xff"};
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        uint8_t bytes[8];
        size_t len = 0;
        assert_false(base64url_decode(texts[i], strlen(texts[i]), bytes, sizeof(bytes), &len));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_vectors),
        cmocka_unit_test(test_other_forms_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
