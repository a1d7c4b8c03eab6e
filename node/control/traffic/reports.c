/*
 * Reports about objects; see the header.
 */
#include "node/control/traffic/reports.h"

#include "admin/server/problem.h"
#include "gossip/net/gossip_net.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/cluster/facts.h"
#include "node/control/status/status.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { KEY_LEN = 32, TEXT_MAX = 200 };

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
    change_mark(name);
    change_mark(CHANGE_REPORTS);
    if (json_object_get(reports->index, name) == NULL) {
        (void)json_object_set_new(reports->index, name, json_object());
    }
    json_t *members = json_object_get(reports->index, name);
    if (value_len == 0) {
        (void)json_object_del(members, status_member_id(member, id));
    } else {
        char *text = mem_strndup(value, value_len);
        (void)json_object_set_new(members, status_member_id(member, id), problem_string(text));
        mem_free(text);
    }
    if (json_object_size(members) == 0) {
        (void)json_object_del(reports->index, name);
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
