/*
 * owner_view: who counts and why not, labels in force, and when a node is settled.
 */
#include "tests/support/unit.h"

#include "node/control/cluster/owner_view.h"
#include "proto/selector.h"

enum { JOIN_MS = 30000, LOSS_MS = 30000 };

static char zone[] = "zone", rack[] = "rack", a[] = "a", b[] = "b", seven[] = "7";
static Skein__Pair zone_a, zone_b, rack_7;
static Skein__Pair *settings_labels[] = {&zone_a, &rack_7};
static Skein__Pair *object_labels[] = {&zone_b};

static int make_labels(void **state)
{
    (void)state;
    skein__pair__init(&zone_a);
    skein__pair__init(&zone_b);
    skein__pair__init(&rack_7);
    zone_a.key = zone_b.key = zone;
    rack_7.key = rack;
    zone_a.value = a;
    zone_b.value = b;
    rack_7.value = seven;
    return 0;
}

static struct node_fact settled_fact(void)
{
    return (struct node_fact){.name = "r",
                              .capacity = 2,
                              .ready = true,
                              .settled = true,
                              .labels = settings_labels,
                              .label_count = 2};
}

static struct owner_candidate member_of(uint64_t id, enum member_state state, uint64_t state_ms,
                                        const struct node_fact *fact)
{
    return (struct owner_candidate){.id = id,
                                    .name = "r",
                                    .state = state,
                                    .state_ms = state_ms,
                                    .fact = fact,
                                    .serves = fact != NULL};
}

static void a_starting_node_gets_no_traffic(void **state)
{
    (void)state;
    struct node_fact fact = settled_fact();
    struct owner_candidate two[] = {member_of(1, MEMBER_ALIVE, 0, &fact),
                                    member_of(2, MEMBER_ALIVE, 0, &fact)};
    two[1].serves = false;
    struct owner_view *view = owner_view_new(two, ARRAY_LEN(two), 1, LOSS_MS);
    assert_true(owner_view_find(view, 2)->counts);
    assert_false(owner_view_find(view, 2)->usable);
    owner_view_free(view);
}

static void who_counts(void **state)
{
    (void)state;
    struct node_fact fact = settled_fact();
    struct node_fact fresh = settled_fact();
    struct node_fact draining = settled_fact();
    struct node_fact joining = settled_fact();
    fresh.settled = false;
    draining.draining = true;
    joining.ready = false;
    const struct owner_candidate candidates[] = {
        member_of(9, MEMBER_ALIVE, 0, &fact),          member_of(1, MEMBER_SUSPECT, 90000, &fact),
        member_of(2, MEMBER_DEAD, LOSS_MS - 1, &fact), member_of(3, MEMBER_DEAD, LOSS_MS, &fact),
        member_of(4, MEMBER_LEFT, 0, &fact),           member_of(5, MEMBER_ALIVE, 0, NULL),
        member_of(6, MEMBER_ALIVE, 0, &fresh),         member_of(7, MEMBER_ALIVE, 0, &draining),
        member_of(8, MEMBER_ALIVE, 0, &joining),
    };
    struct owner_view *view = owner_view_new(candidates, ARRAY_LEN(candidates), 9, LOSS_MS);
    static const char *const why[] = {
        NULL,
        NULL,
        NULL,
        "it is dead",
        "it has left",
        "it has not reported its state yet",
        "it has not been ready for long enough",
        "it is draining",
        "it is not ready",
        NULL,
    };
    static const bool usable[] = {0, true, false, false, false, true, true, false, false, true};
    assert_int_equal(view->count, 9);
    assert_int_equal(view->counting, 3);
    for (size_t i = 0; i < view->count; i++) {
        const struct owner_member *member = &view->members[i];
        assert_int_equal(member->id, i + 1); /* in order of id */
        assert_int_equal(member->counts, why[i + 1] == NULL);
        assert_int_equal(member->usable, usable[i + 1]);
        if (why[i + 1] != NULL) {
            assert_string_equal(member->why_not, why[i + 1]);
        }
    }
    assert_true(owner_view_find(view, 9)->is_self);
    assert_int_equal(owner_view_find(view, 9)->weight, 2);
    assert_null(owner_view_find(view, 10));
    owner_view_free(view);
    owner_view_free(NULL);
}

static void labels_of_the_object_win(void **state)
{
    (void)state;
    struct node_fact fact = settled_fact();
    struct owner_candidate candidate = member_of(1, MEMBER_ALIVE, 0, &fact);
    struct owner_view *plain = owner_view_new(&candidate, 1, 1, LOSS_MS);
    assert_string_equal(labels_find(plain->members[0].labels, 2, "zone"), "a");
    candidate.labels = object_labels;
    candidate.label_count = 1;
    struct owner_view *changed = owner_view_new(&candidate, 1, 1, LOSS_MS);
    assert_int_equal(changed->members[0].label_count, 2);
    assert_string_equal(labels_find(changed->members[0].labels, 2, "zone"), "b");
    assert_string_equal(labels_find(changed->members[0].labels, 2, "rack"), "7");
    assert_true(plain->hash != changed->hash);
    assert_false(owner_view_equal(plain, changed));
    assert_true(owner_view_equal(plain, plain));
    assert_false(owner_view_equal(NULL, plain));
    owner_view_free(plain);
    owner_view_free(changed);
}

/* Who does not count changes what people see, not where hosts are. */
static void hash_is_of_those_that_count(void **state)
{
    (void)state;
    struct node_fact fact = settled_fact();
    const struct owner_candidate two[] = {member_of(1, MEMBER_ALIVE, 0, &fact),
                                          member_of(2, MEMBER_LEFT, 0, &fact)};
    struct owner_view *one = owner_view_new(two, 1, 1, LOSS_MS);
    struct owner_view *both = owner_view_new(two, 2, 1, LOSS_MS);
    assert_true(one->hash == both->hash);
    assert_false(owner_view_equal(one, both));
    owner_view_free(one);
    owner_view_free(both);
}

static void joiners_wait(void **state)
{
    (void)state;
    struct node_fact old = settled_fact();
    old.ready_wall_ms = 1000000;
    struct owner_candidate peers[] = {member_of(1, MEMBER_ALIVE, 0, NULL),
                                      member_of(2, MEMBER_ALIVE, 0, &old)};
    struct settling settling = {
        .self = 1, .join_ms = JOIN_MS, .ready_ms = 0, .ready_wall_ms = 1000000 + JOIN_MS};
    assert_false(owner_is_settled(&settling, peers, 2));
    settling.ready_ms = JOIN_MS; /* it has waited */
    assert_true(owner_is_settled(&settling, peers, 2));
    settling.ready_ms = 0;
    settling.ready_wall_ms--; /* the other is hardly older: the cluster starts */
    assert_true(owner_is_settled(&settling, peers, 2));
    settling.ready_wall_ms++;
    old.settled = false; /* it waits as well */
    assert_true(owner_is_settled(&settling, peers, 2));
    old.settled = true;
    peers[1].state = MEMBER_DEAD;
    assert_true(owner_is_settled(&settling, peers, 2));
    peers[1] = member_of(2, MEMBER_ALIVE, 0, NULL); /* it serves, and says nothing (yet) */
    assert_true(owner_is_settled(&settling, peers, 2));
    peers[1].serves = true;
    assert_false(owner_is_settled(&settling, peers, 2));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(who_counts),
        cmocka_unit_test(a_starting_node_gets_no_traffic),
        cmocka_unit_test(labels_of_the_object_win),
        cmocka_unit_test(hash_is_of_those_that_count),
        cmocka_unit_test(joiners_wait),
    };
    return cmocka_run_group_tests(tests, make_labels, NULL);
}
