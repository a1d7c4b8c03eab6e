/*
 * When findings are published and withdrawn, and how the room for them is divided.
 */
#include "node/control/module/findings.h"
#include "tests/support/unit.h"

#include <jansson.h>

static struct findings *findings;
static json_t *published; /* id -> [subject, message, severity] */
static size_t changes;
static uint64_t now_ms;

static void on_changed(void *arg UNUSED, const char *id, const struct problem_finding *finding,
                       const char *message)
{
    changes++;
    if (finding == NULL) {
        assert_int_equal(json_object_del(published, id), 0);
    } else {
        (void)json_object_set_new(
            published, id, json_pack("[s,s,i]", finding->subject, message, (int)finding->severity));
    }
}

static void next_second(void)
{
    now_ms += 1000;
    findings_commit(findings, "r1", now_ms, &(struct findings_listener){on_changed, NULL});
}

static const json_t *entry_of(enum problem_code code, const char *kind, const char *subject)
{
    char id[PROBLEM_ID_LEN + 1];
    return json_object_get(published, problem_id(code, kind, subject, id));
}

static void add(const char *subject, enum problem_severity severity, const char *message)
{
    const struct problem_finding finding = {
        .code = PROBLEM_TrafficFailing, .kind = "Route", .subject = subject, .severity = severity};
    findings_add(findings, &finding, "%s", message);
}

static const char *message_of(const char *subject)
{
    const json_t *entry = entry_of(PROBLEM_TrafficFailing, "Route", subject);
    return entry != NULL ? json_string_value(json_array_get(entry, 1)) : "";
}

static int start(void **state UNUSED)
{
    findings = findings_new();
    published = json_object();
    changes = 0;
    return 0;
}

static int stop(void **state UNUSED)
{
    findings_free(findings);
    json_decref(published);
    return 0;
}

static void a_steady_finding_is_published_once_and_ends_by_itself(void **state UNUSED)
{
    for (int i = 0; i < 100; i++) {
        add("shop/web", SEVERITY_WARNING, "steady");
        next_second();
    }
    assert_int_equal(changes, 1);
    next_second();
    assert_int_equal(json_object_size(published), 0);
}

static void new_words_wait_but_a_new_severity_does_not(void **state UNUSED)
{
    for (int i = 0; i < 60; i++) {
        char text[16];
        (void)snprintf(text, sizeof(text), "%d", i);
        add("shop/web", SEVERITY_WARNING, text);
        next_second();
    }
    assert_int_equal(changes, 6);
    add("shop/web", SEVERITY_WARNING, "first");
    add("shop/web", SEVERITY_CRITICAL, "worst");
    add("shop/web", SEVERITY_NOTICE, "last");
    next_second();
    assert_string_equal(message_of("shop/web"), "worst");
}

static void a_held_finding_outlasts_its_cause(void **state UNUSED)
{
    const struct problem_finding finding = {
        .code = PROBLEM_TrafficFailing, .kind = "Route", .subject = "shop/web", .hold_ms = 3000};
    findings_add(findings, &finding, "held");
    for (int i = 0; i < 3; i++) {
        next_second();
        assert_string_equal(message_of("shop/web"), "held");
    }
    next_second();
    assert_string_equal(message_of("shop/web"), "");
}

static void flood(int namespaces, enum problem_severity severity)
{
    for (int i = 0; i < 5000; i++) {
        char subject[32];
        (void)snprintf(subject, sizeof(subject), "t%d/r%d", i % namespaces, i);
        add(subject, severity, "flood");
    }
}

static void a_tenant_leaves_room_for_others(void **state UNUSED)
{
    flood(1, SEVERITY_CRITICAL);
    add("shop/web", SEVERITY_WARNING, "other tenant");
    next_second();
    assert_string_equal(message_of("shop/web"), "other tenant");
    assert_int_equal(json_object_size(published), NAMESPACE_FINDINGS_MAX + 2);
    assert_non_null(entry_of(PROBLEM_ProblemsOmitted, "Node", "r1"));
}

static void strangers_leave_room_for_faults_and_page_nobody(void **state UNUSED)
{
    flood(100, SEVERITY_NOTICE);
    add("t1/web", SEVERITY_WARNING, "fault");
    next_second();
    assert_string_equal(message_of("t1/web"), "fault");
    const json_t *omitted = entry_of(PROBLEM_ProblemsOmitted, "Node", "r1");
    assert_int_equal(json_integer_value(json_array_get(omitted, 2)), SEVERITY_NOTICE);
}

static void all_tenants_leave_room_for_nodes(void **state UNUSED)
{
    flood(100, SEVERITY_CRITICAL);
    const struct problem_finding down = {.code = PROBLEM_NodeDown, .kind = "Node", .subject = "r2"};
    findings_add(findings, &down, "dead");
    next_second();
    assert_non_null(entry_of(PROBLEM_NodeDown, "Node", "r2"));
    assert_int_equal(json_object_size(published), FINDINGS_MAX + 2);
    for (int i = 0; i < 11; i++) {
        next_second();
    }
    assert_int_equal(json_object_size(published), 0);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, start, stop)
    const struct CMUnitTest tests[] = {
        TEST(a_steady_finding_is_published_once_and_ends_by_itself),
        TEST(new_words_wait_but_a_new_severity_does_not),
        TEST(a_held_finding_outlasts_its_cause),
        TEST(a_tenant_leaves_room_for_others),
        TEST(strangers_leave_room_for_faults_and_page_nobody),
        TEST(all_tenants_leave_room_for_nodes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
