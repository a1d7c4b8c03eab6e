/*
 * The decisions about incidents in virtual time, their limits, and the bodies of their messages.
 */
#include "tests/support/unit.h"

#include "node/control/incidents/alert_body.h"
#include "node/control/incidents/incident_rules.h"
#include "node/control/incidents/incident_table.h"
#include "proto/codec/json_path.h"

static const uint64_t today_ms = UINT64_C(1800000000000);

static struct incident incident_of(uint64_t id, const char *subject, uint64_t until_ms)
{
    struct incident incident = {.id = id,
                                .problem = id,
                                .severity = SEVERITY_WARNING,
                                .since_ms = today_ms,
                                .until_ms = until_ms,
                                .code = "EndpointDown",
                                .kind = "Endpoint",
                                .message = "it fails its health check"};
    (void)snprintf(incident.subject, sizeof(incident.subject), "%s", subject);
    return incident;
}

static Skein__AlertWebhook webhook_of(const char *name, Skein__AlertWebhook__Format format)
{
    Skein__AlertWebhook webhook = SKEIN__ALERT_WEBHOOK__INIT;
    webhook.name = unconst(name);
    webhook.format = format;
    return webhook;
}

static void tell(struct incident *incident, const Skein__AlertWebhook *webhook,
                 enum incident_stage stage, uint64_t wall_ms)
{
    assert_true(incident_record(
        incident, (struct incident_delivery){webhook_key(webhook), stage, wall_ms / 1000, false}));
}

/* ---- timers ---- */

/* The incidents in an hour of a problem that is present for `on_s` of every `period_s`. */
static unsigned count_incidents(unsigned on_s, unsigned period_s, enum problem_severity severity,
                                bool is_covered)
{
    const struct alert_terms terms = alert_terms_of(NULL);
    struct problem_timer timer = {0};
    unsigned count = 0;
    bool is_open = false;
    for (unsigned second = 0; second < 3600; second++) {
        problem_timer_advance(&timer, second % period_s < on_s ? severity : SEVERITY_NONE,
                              is_covered, 1000, &terms);
        count += !is_open && timer.warning_credit_ms >= terms.open_after_ms;
        is_open |= timer.warning_credit_ms >= terms.open_after_ms;
        if (timer.absent_ms >= terms.close_after_ms) {
            is_open = false;
            timer = (struct problem_timer){0};
        }
    }
    return count;
}

static void flapping_gives_one_incident_and_blips_none(void **state UNUSED)
{
    assert_int_equal(count_incidents(30, 3600, SEVERITY_WARNING, false), 1);
    assert_int_equal(count_incidents(29, 3600, SEVERITY_CRITICAL, false), 0);
    assert_int_equal(count_incidents(10, 20, SEVERITY_CRITICAL, false), 1);
    assert_int_equal(count_incidents(5, 20, SEVERITY_CRITICAL, false), 1);
    assert_int_equal(count_incidents(5, 30, SEVERITY_CRITICAL, false), 0);
    assert_int_equal(count_incidents(20, 90, SEVERITY_CRITICAL, false), 0);
    assert_int_equal(count_incidents(60, 1200, SEVERITY_WARNING, false), 3);
    assert_int_equal(count_incidents(1, 1, SEVERITY_NOTICE, false), 0);
    assert_int_equal(count_incidents(1, 1, SEVERITY_CRITICAL, true), 0);
}

static void covered_problem_is_present_and_notice_is_not(void **state UNUSED)
{
    const struct alert_terms terms = alert_terms_of(NULL);
    struct problem_timer timer = {0};
    problem_timer_advance(&timer, SEVERITY_NOTICE, false, 5000, &terms);
    assert_int_equal(timer.absent_ms, 5000);
    problem_timer_advance(&timer, SEVERITY_WARNING, true, 5000, &terms);
    assert_int_equal(timer.absent_ms, 0);
    problem_timer_advance(&timer, SEVERITY_WARNING, false, 60000, &terms);
    problem_timer_advance(&timer, SEVERITY_CRITICAL, false, 5000, &terms);
    assert_int_equal(timer.critical_credit_ms, 5000);
}

/* ---- deliveries ---- */

static void each_stage_is_due_once(void **state UNUSED)
{
    const struct alert_terms terms = alert_terms_of(NULL);
    Skein__AlertWebhook chat = webhook_of("chat", SKEIN__ALERT_WEBHOOK__FORMAT__Json);
    Skein__AlertWebhook pager = webhook_of("pager", SKEIN__ALERT_WEBHOOK__FORMAT__Json);
    pager.severity = SKEIN__ALERT_WEBHOOK__SEVERITY__Critical;
    struct incident incident = incident_of(1, "shop/a", 0);
    assert_false(webhook_selects(&pager, &incident));
    tell(&incident, &chat, STAGE_NONE, 0);
    for (enum incident_stage stage = STAGE_WARNING; stage <= STAGE_CLOSED; stage++) {
        incident.severity = stage == STAGE_WARNING ? SEVERITY_WARNING : SEVERITY_CRITICAL;
        incident.until_ms = stage == STAGE_CLOSED ? today_ms : 0;
        assert_int_equal(delivery_due(&chat, &incident, today_ms, &terms), stage);
        tell(&incident, &chat, stage, today_ms);
        assert_int_equal(delivery_state_of(&chat, &incident, today_ms), DELIVERY_SENT);
    }
    assert_true(webhook_selects(&pager, &incident));
    assert_int_equal(delivery_state_of(&pager, &incident, today_ms), DELIVERY_NONE);
}

static void receiver_that_was_away_is_told(void **state UNUSED)
{
    const struct alert_terms terms = alert_terms_of(NULL);
    Skein__AlertWebhook manager = webhook_of("am", SKEIN__ALERT_WEBHOOK__FORMAT__Alertmanager);
    struct incident incident = incident_of(1, "r1", today_ms + 60000);
    tell(&incident, &manager, STAGE_NONE, 0);
    assert_int_equal(delivery_state_of(&manager, &incident, today_ms + UINT64_C(25) * 3600 * 1000),
                     DELIVERY_DROPPED);
    struct receiver_state receiver = {0};
    uint64_t now_ms = today_ms;
    for (; now_ms < today_ms + 600000; now_ms += receiver.wait_ms) {
        receiver = receiver_state_after(receiver, 7, (struct post_result){POST_UNREACHABLE, 0, 0});
        assert_int_equal(receiver.sender, 8);
    }
    assert_in_range(receiver.failures, 20, 25);
    assert_int_equal(delivery_due(&manager, &incident, now_ms, &terms), STAGE_WARNING);
    tell(&incident, &manager, STAGE_WARNING, now_ms);
    assert_int_equal(delivery_due(&manager, &incident, now_ms + 59000, &terms), STAGE_NONE);
    assert_int_equal(delivery_due(&manager, &incident, now_ms + 60000, &terms), STAGE_CLOSED);

    const struct post_result busy = {POST_BAD_STATUS, 429, UINT64_MAX}, accepted = {0};
    assert_int_equal(receiver_state_after(receiver, 7, busy).wait_ms, 3600000);
    receiver = receiver_state_after(receiver, 7, accepted);
    assert_true(receiver.sender == 7 && receiver.failures == 0 && receiver.wait_ms == 0);
    assert_int_equal(receiver_state_after(receiver, 7, accepted).version, receiver.version);
}

static void messages_are_limited_per_minute(void **state UNUSED)
{
    uint64_t budget_ms = 0;
    unsigned counts[2] = {0};
    for (uint64_t second = 0; second < 120; second++) {
        counts[second / 60] += message_budget_take(&budget_ms, 1000000 + (second * 1000));
    }
    assert_int_equal(counts[0], 9);
    assert_int_equal(counts[1], 4);
}

/* ---- the table ---- */

static struct incident_entry *add(struct incident_table *table, struct incident incident)
{
    return incident_table_merge(table, &incident, 0);
}

static void one_namespace_cannot_evict_the_others(void **state UNUSED)
{
    struct incident_table table = {0};
    for (uint64_t id = 1; id <= 3000; id++) {
        (void)add(&table, incident_of(id, id <= 100 ? "quiet/a" : "noisy/a", today_ms + id));
        incident_table_trim(&table);
    }
    assert_int_equal(HASH_COUNT(table.entries), 100 + NAMESPACE_INCIDENTS_MAX);
    for (uint64_t id = 3001; id <= 5000; id++) {
        char subject[] = {(char)('a' + (id % 5)), '/', 'x', '\0'};
        struct incident_entry *entry = add(&table, incident_of(id, subject, today_ms + id));
        incident_table_trim(&table);
        incident_table_place(&table, entry);
        assert_ptr_equal(table.slots[entry->slot], entry);
    }
    assert_int_equal(HASH_COUNT(table.entries), INCIDENTS_MAX);
    for (uint64_t id = 1; id <= 100; id++) {
        assert_non_null(incident_table_find(&table, id));
    }
    incident_table_clear(&table);
}

static void open_incidents_leave_room_for_those_of_nodes(void **state UNUSED)
{
    struct incident_table table = {0};
    for (uint64_t id = 0; id < 2000; id++) {
        char subject[] = {(char)('a' + (id / 500)), '/', 'x', '\0'};
        struct incident incident = incident_of(id + 1, subject, 0);
        if (incident_table_has_room(&table, &incident)) {
            (void)add(&table, incident);
        }
    }
    assert_int_equal(HASH_COUNT(table.entries), 3 * NAMESPACE_INCIDENTS_MAX);
    const struct incident node = incident_of(5000, "r1", 0);
    assert_true(incident_table_has_room(&table, &node));
    incident_table_clear(&table);
}

static void lost_write_is_written_again(void **state UNUSED)
{
    struct incident_table table = {0};
    const struct incident open = incident_of(5, "r1", 0), other = incident_of(1005, "r2", 0);
    const struct incident closed = incident_of(5, "r1", today_ms + 1);
    incident_table_load(&table, 5, &closed, 0);
    struct incident_entry *entry = incident_table_find(&table, 5);
    assert_true(entry->is_saved);
    incident_table_load(&table, 5, &open, 0);
    assert_true(!entry->is_saved && !incident_is_open(&entry->incident));
    incident_table_load(&table, 5, &other, 0);
    incident_table_place(&table, entry);
    assert_true(!entry->is_saved && entry->slot == 6);
    incident_table_clear(&table);
}

static void older_duplicate_takes_the_place_of_the_younger(void **state UNUSED)
{
    const struct alert_terms terms = alert_terms_of(NULL);
    Skein__AlertWebhook chat = webhook_of("chat", SKEIN__ALERT_WEBHOOK__FORMAT__Json);
    Skein__AlertWebhook manager = webhook_of("am", SKEIN__ALERT_WEBHOOK__FORMAT__Alertmanager);
    struct incident_table table = {0};
    struct incident *younger = &add(&table, incident_of(1, "r1", 0))->incident;
    struct incident *older = &add(&table, incident_of(2, "r1", 0))->incident;
    struct incident *earlier = &add(&table, incident_of(3, "r1", today_ms - 1))->incident;
    younger->problem = earlier->problem = older->problem;
    younger->since_ms++;
    younger->message[0] = 'z';
    earlier->since_ms -= 1000;
    tell(younger, &chat, STAGE_WARNING, 0);
    tell(younger, &manager, STAGE_WARNING, 0);
    incident_table_join_duplicates(&table);
    assert_true(younger->is_duplicate && incident_is_open(older) && !earlier->is_duplicate);
    assert_string_equal(older->message, earlier->message);
    assert_int_equal(delivery_state_of(&chat, older, today_ms), DELIVERY_SENT);
    assert_int_equal(delivery_due(&chat, younger, today_ms, &terms), STAGE_NONE);
    assert_int_equal(delivery_due(&manager, younger, today_ms, &terms), STAGE_CLOSED);
    incident_table_clear(&table);
}

/* ---- bodies ---- */

static json_t *parse(char *text)
{
    json_t *value = json_loads(text, 0, NULL);
    assert_non_null(value);
    mem_free(text);
    return value;
}

static void storm_is_one_message_that_counts_the_rest(void **state UNUSED)
{
    struct incident warning = incident_of(1, "shop/a", 0), critical = incident_of(2, "r1", 0);
    critical.severity = SEVERITY_CRITICAL;
    (void)snprintf(critical.message, sizeof(critical.message), "@here <!channel> ` [a](b)\\");
    struct alert_item items[500];
    for (size_t i = 0; i < ARRAY_LEN(items); i++) {
        items[i] = (struct alert_item){&warning, STAGE_WARNING, STAGE_NONE, NULL};
    }
    items[499] = (struct alert_item){&critical, STAGE_CRITICAL, STAGE_NONE, NULL};
    json_t *body =
        parse(alert_body_json(&(struct alert_message){"edge", items, 500, today_ms, 0}, false));
    const char *text = text_at(body, "content");
    const char *first =
        "[edge] Critical EndpointDown: `Endpoint r1: (at)here (!channel) ' [a] (b)/`\n";
    assert_memory_equal(text, first, strlen(first));
    assert_true(strlen(text) <= ALERT_TEXT_MAX && text_at_is(body, "text", text));
    assert_non_null(strstr(text, "Not shown: 0 critical, 475 warning, 0 resolved."));
    assert_int_equal(json_array_size(value_at(body, "incidents")), 50);
    assert_int_equal(integer_at(body, "omitted"), 450);
    json_decref(body);
}

static void one_namespace_cannot_fill_a_message(void **state UNUSED)
{
    struct incident noisy = incident_of(1, "noisy/a", 0), node = incident_of(2, "r1", 0);
    struct incident bank = incident_of(3, "bank/a", 0), shop = incident_of(4, "shop/a", 0);
    struct alert_item items[63];
    for (size_t i = 0; i < ARRAY_LEN(items); i++) {
        items[i] = (struct alert_item){&noisy, STAGE_CRITICAL, STAGE_NONE, NULL};
    }
    items[60] = (struct alert_item){&shop, STAGE_WARNING, STAGE_NONE, NULL};
    items[61].incident = &bank;
    items[62].incident = &node;
    json_t *body =
        parse(alert_body_json(&(struct alert_message){"edge", items, 63, today_ms, 0}, false));
    const char *const subjects[] = {"r1", "noisy/a", "bank/a", "shop/a"};
    const char *const namespaces[] = {"", "noisy", "bank", "shop"};
    for (size_t i = 0; i < ARRAY_LEN(subjects); i++) {
        assert_non_null(strstr(text_at(body, "text"), subjects[i]));
        assert_string_equal(
            text_at(json_array_get(value_at(body, "incidents"), i), "subject.namespace"),
            namespaces[i]);
    }
    json_decref(body);
}

static void a_few_incidents_have_their_remedies(void **state UNUSED)
{
    struct incident incident = incident_of(1, "shop/a", 0);
    struct alert_item items[5];
    for (size_t i = 0; i < ARRAY_LEN(items); i++) {
        items[i] = (struct alert_item){&incident, STAGE_WARNING, STAGE_NONE, NULL};
    }
    char remedy[PROBLEM_REMEDY_MAX];
    (void)incident_remedy(&incident, remedy);
    for (size_t count = 1; count <= ARRAY_LEN(items); count++) {
        char *text = alert_body_text(&(struct alert_message){"edge", items, count, today_ms, 0});
        assert_int_equal(strstr(text, remedy) != NULL, count < ARRAY_LEN(items));
        mem_free(text);
    }
}

static void a_users_text_makes_no_link(void **state UNUSED)
{
    struct incident incident = {
        .code = "ObjectWarning",
        .kind = "Route",
        .subject = "shop/web",
        .message = "see [x](https://192.0.2.1/a) or www.example.com,\n@here 10.0.0.1:80."};
    const struct alert_item item = {.incident = &incident, .stage = STAGE_WARNING};
    const struct alert_message message = {"edge", &item, 1, today_ms, 0};
    char *bodies[] = {alert_body_text(&message), alert_body_alertmanager(&message)};
    for (size_t i = 0; i < ARRAY_LEN(bodies); i++) {
        assert_non_null(strstr(bodies[i], "see [x] (https[:]//192[.]0[.]2[.]1/a) or "
                                          "www[.]example[.]com, (at)here 10.0.0.1:80."));
        assert_null(strstr(bodies[i], "://"));
        mem_free(bodies[i]);
    }
}

static void remedy_has_only_harmless_names(void **state UNUSED)
{
    static const char *const cases[][2] = {
        {"default/10.0.0.1:80", "endpoint app/10.0.0.1:80`."},
        {"shop/[::1]:80", "endpoint 'app/[::1]:80' -n shop`."},
        {"shop/unix:/run/a.sock", "endpoint app/unix:/run/a.sock -n shop`."},
        {"shop/unix:/run/$(a)@here", "endpoint BACKEND/ADDRESS`."},
    };
    char text[PROBLEM_REMEDY_MAX];
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        (void)problem_remedy(PROBLEM_EndpointHanging, "Endpoint", cases[i][0], "app", text);
        assert_non_null(strstr(text, cases[i][1]));
    }
    (void)problem_remedy(PROBLEM_NodeStopped, "Node", "r2", "", text);
    assert_non_null(strstr(text, "`skeinctl drain r2` or `skeinctl forget r2`"));
    (void)problem_remedy(PROBLEM_ObjectWarning, "Route", "shop/web", "", text);
    assert_non_null(strstr(text, "`skeinctl describe Route web -n shop`"));
    (void)problem_remedy(PROBLEM_ObjectImpaired, "VirtualAddress", "public", "", text);
    assert_non_null(strstr(text, "`skeinctl describe VirtualAddress public`"));
}

static void rise_ends_the_warning_in_alertmanager(void **state UNUSED)
{
    struct incident incident = incident_of(1, "r1", 0);
    incident.severity = SEVERITY_CRITICAL;
    const struct alert_item item = {&incident, STAGE_CRITICAL, STAGE_WARNING, NULL};
    json_t *alerts = parse(
        alert_body_alertmanager(&(struct alert_message){"edge", &item, 1, today_ms, -3600000}));
    const json_t *ended = json_array_get(alerts, 0), *firing = json_array_get(alerts, 1);
    assert_string_equal(text_at(ended, "labels.severity"), "warning");
    assert_string_equal(text_at(ended, "startsAt"), "2027-01-15T06:59:50.000Z");
    assert_string_equal(text_at(ended, "endsAt"), "2027-01-15T06:59:50.000Z");
    assert_string_equal(text_at(firing, "labels.severity"), "critical");
    assert_string_equal(text_at(firing, "endsAt"), "2027-01-15T08:00:00.000Z");
    assert_null(value_at(firing, "labels.namespace"));
    json_decref(alerts);

    const char *const urls[] = {"http://a/b?c", "http://a/b/?c", "http://a/b/api/v2/alerts?c"};
    for (size_t i = 0; i < ARRAY_LEN(urls); i++) {
        char *url = alertmanager_url(urls[i]);
        assert_string_equal(url, "http://a/b/api/v2/alerts?c");
        mem_free(url);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(flapping_gives_one_incident_and_blips_none),
        cmocka_unit_test(covered_problem_is_present_and_notice_is_not),
        cmocka_unit_test(each_stage_is_due_once),
        cmocka_unit_test(receiver_that_was_away_is_told),
        cmocka_unit_test(messages_are_limited_per_minute),
        cmocka_unit_test(one_namespace_cannot_evict_the_others),
        cmocka_unit_test(open_incidents_leave_room_for_those_of_nodes),
        cmocka_unit_test(lost_write_is_written_again),
        cmocka_unit_test(older_duplicate_takes_the_place_of_the_younger),
        cmocka_unit_test(storm_is_one_message_that_counts_the_rest),
        cmocka_unit_test(one_namespace_cannot_fill_a_message),
        cmocka_unit_test(a_few_incidents_have_their_remedies),
        cmocka_unit_test(a_users_text_makes_no_link),
        cmocka_unit_test(remedy_has_only_harmless_names),
        cmocka_unit_test(rise_ends_the_warning_in_alertmanager),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
