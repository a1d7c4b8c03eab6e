/*
 * The load of the loopback interface, whose speed the test supplies.
 */
#include "node/vip/links/link_load.h"
#include "tests/support/unit.h"

#include <netinet/in.h>
#include <unistd.h>

static void sent_bytes_count_against_the_speed(void **state UNUSED)
{
    static const char data[25000];
    struct link_load load = {0};
    struct sockaddr_in own = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t len = sizeof(own);
    int fd = socket(AF_INET, SOCK_DGRAM, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&own, len), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&own, &len), 0);
    assert_int_equal(link_load_sample(&load, 1, 1000), 0);
    uint64_t before = load.bytes;
    load.megabits = 1;
    assert_int_equal(sendto(fd, data, sizeof(data), 0, (struct sockaddr *)&own, len), sizeof(data));
    uint8_t percent = link_load_sample(&load, 1, 2000);
    assert_in_range(percent, 20, (load.bytes - before) / 1250); /* other tests send too */
    assert_int_equal(link_load_sample(&load, INT32_MAX, 3000), 0);
    (void)close(fd);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(sent_bytes_count_against_the_speed)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
