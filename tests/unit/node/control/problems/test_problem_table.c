/*
 * How the reports of several members add up to one problem.
 */
#include "node/base/cidr.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/membership.h"
#include "node/control/problems/problem_table.h"
#include "tests/support/unit.h"

#include <string.h>

enum { MEMBERS = 8, HOUR_MS = 3600 * 1000 };

static const char the_id[] = "0123456789abcdef";
static struct gossip_member members[MEMBERS];
static struct problem_table table;

const struct gossip_member *member_with_id(const struct gossip *core UNUSED, uint64_t id)
{
    return &members[id];
}

bool status_is_running(const struct gossip_member *member)
{
    return member->state == MEMBER_ALIVE;
}

static void on_change(void *arg UNUSED, struct problem_entry *entry, bool ends UNUSED)
{
    assert_true(strlen(entry->record.subject) > 0); /* the texts are still valid */
}

static int start(void **state UNUSED)
{
    for (size_t i = 0; i < MEMBERS; i++) {
        members[i] = (struct gossip_member){.state = MEMBER_ALIVE};
    }
    table = (struct problem_table){.on_change = on_change};
    return 0;
}

static int stop(void **state UNUSED)
{
    problem_table_clear(&table);
    return 0;
}

static struct problem_finding failing(void)
{
    return (struct problem_finding){.code = PROBLEM_TrafficFailing,
                                    .kind = "Route",
                                    .subject = "shop/web",
                                    .severity = SEVERITY_CRITICAL,
                                    .since_wall_ms = time_wall_ms()};
}

static const struct problem_record *report(uint64_t member, struct problem_finding finding,
                                           const char *message)
{
    uint8_t value[FACT_VALUE_MAX];
    size_t len = problem_fact_pack(&finding, message, value);
    problem_table_set(&table, NULL, member, the_id, value, len);
    return &table.entries->record;
}

static enum problem_severity after_client(uint64_t member, const char *text)
{
    struct addr addr;
    struct client_sample clients = {0};
    assert_int_equal(addr_parse_ip(text, strlen(text), &addr), RC_OK);
    client_sample_add(&clients, client_hash(&addr));
    struct problem_finding finding = failing();
    finding.clients = &clients;
    return report(member, finding, "fails")->severity;
}

static void one_client_on_all_nodes_is_one_client(void **state UNUSED)
{
    static const char *const two[MEMBERS] = {
        "192.0.2.1",      "::ffff:192.0.2.1", "2001:db8::1",       "2001:db8::2",
        "2001:db8:0:1::", "2001:db8:0:2::",   "2001:db8:0:ff00::", "2001:db8:0:ffff::"};
    for (size_t i = 0; i < MEMBERS; i++) {
        assert_int_equal(after_client(i, two[i]), SEVERITY_NOTICE);
    }
    assert_int_equal(after_client(5, "192.0.2.2"), SEVERITY_NOTICE);
    assert_int_equal(after_client(6, "2001:db8:1::"), SEVERITY_NOTICE);
    assert_int_equal(after_client(7, "192.0.2.3"), SEVERITY_CRITICAL);
}

static void one_member_refutes_the_clients_of_all(void **state UNUSED)
{
    struct problem_finding finding = failing();
    finding.clients = &(struct client_sample){{1, 2, 3, 4, 5}, CLIENTS_NEEDED};
    assert_int_equal(report(1, finding, "refused")->severity, SEVERITY_CRITICAL);
    finding.is_refuted = true;
    const struct problem_record *record = report(2, finding, "refused");
    assert_int_equal(record->severity, SEVERITY_NOTICE);
    problem_table_set(&table, NULL, 2, the_id, NULL, 0);
    assert_int_equal(record->severity, SEVERITY_CRITICAL);
}

static void the_reports_of_a_dead_member_do_not_count(void **state UNUSED)
{
    struct problem_finding mild = failing();
    mild.severity = SEVERITY_WARNING;
    (void)report(1, failing(), "severe");
    const struct problem_record *record = report(2, mild, "mild");
    assert_string_equal(record->message, "severe");
    members[1].state = MEMBER_DEAD;
    problem_table_merge(&table, NULL);
    assert_string_equal(record->message, "mild");
    problem_table_set(&table, NULL, 2, the_id, NULL, 0);
    assert_false(table.entries->is_present);
    problem_table_set(&table, NULL, 1, the_id, NULL, 0);
    assert_null(table.entries);
}

static void a_wrong_clock_does_not_move_the_start(void **state UNUSED)
{
    struct problem_finding finding = failing();
    uint64_t start_ms = finding.since_wall_ms;
    finding.since_wall_ms -= HOUR_MS;
    members[1].clock_offset_ms = -HOUR_MS;
    assert_in_range(report(1, finding, "fails")->since_wall_ms, start_ms - 1, start_ms);
}

static void long_and_hostile_texts_fit(void **state UNUSED)
{
    char subject[421] = "shop/", message[1000] = "\x1b[2J\n\xff";
    memset(subject + 5, 's', sizeof(subject) - 6);
    memset(message + 6, 'm', sizeof(message) - 7);
    struct problem_finding finding = failing();
    finding.subject = finding.backend = subject;
    finding.clients = &(struct client_sample){{1, 2, 3, 4, 5}, CLIENTS_NEEDED};
    const struct problem_record *record = report(1, finding, message);
    assert_memory_equal(record->subject, "shop/sss", 8);
    assert_memory_equal(record->message, "?[2J??mmm", 9);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, start, stop)
    const struct CMUnitTest tests[] = {
        TEST(one_client_on_all_nodes_is_one_client),
        TEST(one_member_refutes_the_clients_of_all),
        TEST(the_reports_of_a_dead_member_do_not_count),
        TEST(a_wrong_clock_does_not_move_the_start),
        TEST(long_and_hostile_texts_fit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
