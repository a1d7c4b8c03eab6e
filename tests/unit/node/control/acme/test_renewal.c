/*
 * The time of a renewal, and the identifier under which the CA knows a certificate.
 */
#include "tests/support/unit.h"

#include "node/base/mem.h"
#include "node/control/acme/acme.h"
#include "node/control/acme/protocol.h"

#define DAY(n) ((UINT64_C(20000) + (uint64_t)(n)) * 86400 * 1000)

/* The serial number and the authority key identifier are those of RFC 9773 section 4.1. */
#define LEAF                                                                                       \
    "-----BEGIN CERTIFICATE-----\n"                                                                \
    "MIIBTTCB86ADAgECAgUAh2VDITAKBggqhkjOPQQDAjARMQ8wDQYDVQQDDAZhLnRl\n"                           \
    "c3QwIBcNMjAwMTAxMDAwMDAwWhgPMjEyMDAxMDEwMDAwMDBaMBExDzANBgNVBAMM\n"                           \
    "BmEudGVzdDBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABI5TO2+gv3tGJbswZnwB\n"                           \
    "+2B++fi4qA/vWzAGKHAxh7Kjc+sdveAzGDZtBp+DpvWQAFPHNjPLBBshxV4ahsH0\n"                           \
    "ALSjNjA0MBEGA1UdEQQKMAiCBmEudGVzdDAfBgNVHSMEGDAWgBRpiFtrh0ZAQeGz\n"                           \
    "e4R7oK4s3gHI1DAKBggqhkjOPQQDAgNJADBGAiEA6rxAE/OoLYjUupcyIJlb5MHU\n"                           \
    "mIOv9cgrc/8jWUJgHQ4CIQCzsavk3B8KrIabpVnxMhKdqzkFD347USjNDd/SomhX\n"                           \
    "vw==\n"                                                                                       \
    "-----END CERTIFICATE-----\n"

/* For a certificate that is valid from day 0 to day 120. */
static uint64_t time_for(const char *fingerprint, uint64_t start_ms, uint64_t end_ms)
{
    const struct tls_cert_info info = {
        .not_before = DAY(0) / 1000, .not_after = DAY(120) / 1000, .fingerprint = fingerprint};
    json_t *record = json_object();
    field_set_number(record, "start", start_ms);
    field_set_number(record, "end", end_ms);
    uint64_t time_ms = renewal_time(&info, record);
    json_decref(record);
    return time_ms;
}

static void certificates_spread_evenly_over_the_window(void **state)
{
    (void)state;
    unsigned per_day[10] = {0};
    for (unsigned i = 0; i < 1000; i++) {
        char fingerprint[16];
        (void)snprintf(fingerprint, sizeof(fingerprint), "%x", i);
        uint64_t time_ms = time_for(fingerprint, DAY(50), DAY(60));
        assert_in_range(time_ms, DAY(50), DAY(60) - 1);
        assert_int_equal(time_ms, time_for(fingerprint, DAY(50), DAY(60)));
        per_day[(time_ms - DAY(50)) / (DAY(1) - DAY(0))]++;
    }
    for (size_t i = 0; i < ARRAY_LEN(per_day); i++) {
        assert_in_range(per_day[i], 60, 140);
    }
}

static void no_window_risks_the_expiry(void **state)
{
    (void)state;
    assert_int_equal(time_for("a", 0, 0), DAY(80));
    assert_int_equal(time_for("a", DAY(10), DAY(10)), DAY(80));
    assert_int_equal(time_for("a", DAY(120), DAY(130)), DAY(80));
    assert_int_equal(time_for("a", DAY(110), DAY(119)), DAY(90));
    assert_in_range(time_for("a", DAY(85), DAY(500)), DAY(85), DAY(90));
    assert_in_range(time_for("a", 1, UINT64_C(1) << 62), DAY(0), DAY(90));
    assert_int_equal(time_for("a", DAY(-2), DAY(-1)), DAY(-1));
}

static void the_identifier_keeps_the_sign_byte_of_the_serial(void **state)
{
    (void)state;
    char *identifier = acme_chain_identifier(LEAF);
    assert_string_equal(identifier, "aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE");
    mem_free(identifier);
    assert_null(acme_chain_identifier("text"));
}

static void only_complete_certificates_are_extracted(void **state)
{
    (void)state;
    char *chain = acme_chain_extract("\xff\n" LEAF
                                     "\r\n-----BEGIN X-----\nAAAA\n-----END X-----\n" LEAF "end");
    assert_string_equal(chain, LEAF LEAF);
    mem_free(chain);
    assert_null(acme_chain_extract(""));
    assert_null(acme_chain_extract("<html>"));
    assert_null(acme_chain_extract(LEAF "-----BEGIN CERTIFICATE-----\nAAAA\n"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(certificates_spread_evenly_over_the_window),
        cmocka_unit_test(no_window_risks_the_expiry),
        cmocka_unit_test(the_identifier_keeps_the_sign_byte_of_the_serial),
        cmocka_unit_test(only_complete_certificates_are_extracted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
