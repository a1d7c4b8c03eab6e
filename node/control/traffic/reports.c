/*
 * Reports about objects; see the header.
 */
#include "node/control/traffic/reports.h"

#include "admin/server/problem.h"
#include "gossip/net/gossip_net.h"
#include "node/base/capability.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/cluster/facts.h"
#include "node/control/cluster/membership.h"
#include "node/control/status/status.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { KEY_LEN = 32, TEXT_MAX = 200, WITHDRAWAL_DELAY_MS = 5000 };

void reports_init(struct reports *reports, struct gossip *core)
{
    *reports = (struct reports){.core = core, .index = json_object(), .withdrawn = json_object()};
}

void reports_deinit(struct reports *reports)
{
    json_decref(reports->index);
    json_decref(reports->withdrawn);
}

static void key_of(const char *subject, char key[KEY_LEN + 1])
{
    uint64_t hash[2];
    hash_sip128(0, 0, subject, strlen(subject), hash);
    (void)snprintf(key, KEY_LEN + 1, "%016" PRIx64 "%016" PRIx64, hash[0], hash[1]);
}

uint32_t reports_slot(const char *subject)
{
    char key[KEY_LEN + 1];
    key_of(subject, key);
    return change_slot(key);
}

/* Takes the reference to `value`. NULL removes the entry. */
static void set_entry(json_t *table, const char *name, const char *id, json_t *value)
{
    json_t *members = json_object_get(table, name);
    if (value == NULL) {
        if (json_object_del(members, id) == 0 && json_object_size(members) == 0) {
            (void)json_object_del(table, name);
        }
        return;
    }
    if (members == NULL) {
        (void)json_object_set_new(table, name, json_object()); /* fails unless `name` is UTF-8 */
    }
    (void)json_object_set_new(json_object_get(table, name), id, value);
}

static void set_report(const struct reports *reports, const char *name, const char *id,
                       json_t *text)
{
    change_mark(name);
    change_mark(CHANGE_REPORTS);
    set_entry(reports->index, name, id, text);
}

/* Version 0.2 withdraws a port's health reports as soon as it loses the port, which can be before
 * the next owner has read them. Later versions wait by themselves. */
static bool withdraws_early(const struct reports *reports, uint64_t id)
{
    const struct gossip_member *member = member_with_id(reports->core, id);
    return member != NULL && version_lacks(member->version, CAPABILITY_HEALTH_HANDOVER);
}

void reports_heard(void *arg, uint64_t member, uint16_t topic, const void *key, size_t key_len,
                   const void *value, size_t value_len)
{
    (void)topic;
    const struct reports *reports = arg;
    char id[MEMBER_ID_TEXT_MAX];
    char name[KEY_LEN + 1] = "";
    if (key_len != KEY_LEN) {
        return;
    }
    memcpy(name, key, KEY_LEN);
    (void)status_member_id(member, id);
    if (value_len == 0 && withdraws_early(reports, member)) {
        uint64_t due_ms = gossip_net_now().mono_ms + WITHDRAWAL_DELAY_MS;
        set_entry(reports->withdrawn, name, id, json_integer((json_int_t)due_ms));
        return;
    }
    char *text = value_len != 0 ? mem_strndup(value, value_len) : NULL;
    set_report(reports, name, id, text != NULL ? problem_string(text) : NULL);
    set_entry(reports->withdrawn, name, id, NULL);
    mem_free(text);
}

void reports_expire(struct reports *reports, uint64_t now_ms)
{
    const char *name, *id;
    json_t *members, *due;
    void *next_name, *next_id;
    json_object_foreach_safe(reports->withdrawn, next_name, name, members)
    {
        json_object_foreach_safe(members, next_id, id, due)
        {
            if ((uint64_t)json_integer_value(due) <= now_ms) {
                set_report(reports, name, id, NULL);
                (void)json_object_del(members, id);
            }
        }
        if (json_object_size(members) == 0) {
            (void)json_object_del(reports->withdrawn, name);
        }
    }
}

bool reports_publish(struct reports *reports, const char *subject, const char *text)
{
    char key[KEY_LEN + 1];
    key_of(subject, key);
    return gossip_fact_set(reports->core, FACT_REPORTS, key, KEY_LEN, text, strnlen(text, TEXT_MAX),
                           gossip_net_now()) == RC_OK;
}

static void insert_sorted(json_t *names, const char *name)
{
    size_t at = json_array_size(names);
    while (at > 0 && strverscmp(json_string_value(json_array_get(names, at - 1)), name) > 0) {
        at--;
    }
    (void)json_array_insert_new(names, at, problem_string(name));
}

json_t *reports_about(const struct reports *reports, const char *subject)
{
    if (json_object_size(reports->index) == 0) {
        return NULL;
    }
    char key[KEY_LEN + 1];
    key_of(subject, key);
    const json_t *members = json_object_get(reports->index, key);
    json_t *found = NULL;
    for (size_t i = 0; members != NULL && i < gossip_member_count(reports->core); i++) {
        const struct gossip_member *member = gossip_member_at(reports->core, i);
        char id[MEMBER_ID_TEXT_MAX];
        const char *text =
            json_string_value(json_object_get(members, status_member_id(member->id, id)));
        if (text == NULL || !status_is_running(member)) {
            continue;
        }
        found = found != NULL ? found : json_object();
        if (json_object_get(found, text) == NULL) {
            (void)json_object_set_new(found, text, json_array());
        }
        insert_sorted(json_object_get(found, text), member->name);
    }
    return found;
}
