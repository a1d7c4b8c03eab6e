/*
 * What a VirtualAddress accepts and refuses, and how its address is written.
 */
#include "tests/unit/proto/objects.h"

#define VIP_HEAD "kind: VirtualAddress\nmetadata: {name: v}\nspec:\n"

static void one_with_everything(void **state)
{
    (void)state;
    assert_faults(VIP_HEAD "  address: 10.0.0.5/24\n  interface: eth0.7\n  shard: gold\n"
                           "  nodeSelector: zone in (a,b)\n  prefer: tier=edge\n  quorum: None\n",
                  "");
    assert_faults(VIP_HEAD "  address: '2001:db8::5'\n", "");
}

static void canonical(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        const char *good;
    } rows[] = {
        {"10.0.0.5/24", "10.0.0.5/24"},
        {"10.0.0.5", "10.0.0.5"},
        {"10.0.0.5/32", "10.0.0.5/32"},
        {"10.0.0.4/31", "10.0.0.4/31"},
        {"2001:DB8:0:0::5/064", "2001:db8::5/64"},
        {"2001:db8::5", "2001:db8::5"},
    };
    char out[VIRTUAL_ADDRESS_MAX];
    struct addr addr;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_int_equal(virtual_address_canonical(rows[i].text, out, &addr, NULL), RC_OK);
        assert_string_equal(out, rows[i].good);
        assert_int_equal(addr_port(&addr), 0);
        assert_int_equal(virtual_address_canonical(out, out, &addr, NULL), RC_OK);
        assert_string_equal(out, rows[i].good);
    }
    struct object_message *object = object_of(VIP_HEAD "  address: 2001:DB8::5/64\n", NULL);
    assert_string_equal(((Skein__VirtualAddress *)(void *)object)->spec->address, "2001:db8::5/64");
    message_free(&object->base);
}

static void refused(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        const char *why;
    } rows[] = {
        {"", "not an address such as"},
        {"web.example.com", "not an address such as"},
        {"10.0.0.5:80", "not an address such as"},
        {"10.0.0.5/", "no prefix length"},
        {"10.0.0.5/0", "no prefix length"},
        {"10.0.0.5/33", "no prefix length"},
        {"10.0.0.5/1000", "no prefix length"},
        {"10.0.0.5/24x", "no prefix length"},
        {"2001:db8::5/129", "no prefix length"},
        {"10.0.0.0/24", "of its subnet itself"},
        {"10.0.0.255/24", "broadcast address"},
        {"0.0.0.0", "not a host address"},
        {"255.255.255.255", "not a host address"},
        {"127.0.0.1/8", "loopback"},
        {"224.0.0.18", "multicast"},
        {"169.254.1.1", "link-local"},
        {"::", "not a host address"},
        {"::1", "loopback"},
        {"ff02::1", "multicast"},
        {"fe80::1/64", "link-local"},
        {"2001:db8::/64", "anycast"},
        {"::ffff:10.0.0.1", "not a host address"},
    };
    char out[VIRTUAL_ADDRESS_MAX];
    struct addr addr;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct err_info err = {0};
        assert_int_equal(virtual_address_canonical(rows[i].text, out, &addr, &err), RC_INVALID);
        if (strstr(err.text, rows[i].why) == NULL) {
            print_error("%s: %s\n", rows[i].text, err.text);
            fail();
        }
    }
}

static void faults(void **state)
{
    (void)state;
    assert_faults("kind: VirtualAddress\nmetadata: {name: v}",
                  "spec.address: is missing; expected an address such as 10.0.0.5/24\n");
    char *text = faults_of(VIP_HEAD "  address: 10.0.0.5\n  interface: a/b\n  shard: No_Name\n"
                                    "  nodeSelector: 'a in'\n  prefer: '=='\n");
    assert_non_null(strstr(text, "spec.interface: \"a/b\" is not an interface name"));
    assert_non_null(strstr(text, "spec.shard: "));
    assert_non_null(strstr(text, "spec.nodeSelector: "));
    assert_non_null(strstr(text, "spec.prefer: "));
    mem_free(text);
    text = faults_of(VIP_HEAD "  address: 10.0.0.5\n  interface: sixteen-letters!\n");
    assert_non_null(strstr(text, "spec.interface: "));
    mem_free(text);
}

static void detection_time(void **state)
{
    (void)state;
    assert_faults(VIP_HEAD "  address: 10.0.0.5\n  detectionTime: 100ms\n", "");
    assert_faults(VIP_HEAD "  address: 10.0.0.5\n  detectionTime: 30s\n", "");
    assert_faults(VIP_HEAD "  address: 10.0.0.5\n  detectionTime: 99ms\n",
                  "spec.detectionTime: 99ms is below 100ms\n");
    assert_faults(VIP_HEAD "  address: 10.0.0.5\n  detectionTime: 31s\n",
                  "spec.detectionTime: 31s is above 30s\n");
    char *text = faults_of(VIP_HEAD "  address: 10.0.0.5\n  mode: Anycast\n  detectionTime: 1s\n");
    assert_non_null(strstr(text, "spec.detectionTime: has no effect with mode: Anycast"));
    mem_free(text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_with_everything),
        cmocka_unit_test(canonical),
        cmocka_unit_test(refused),
        cmocka_unit_test(faults),
        cmocka_unit_test(detection_time),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
