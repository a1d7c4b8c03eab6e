/*
 * Sends incidents to the webhooks, requests the heartbeat, and tests both.
 */
#include "node/control/incidents/incidents.h"

#include "gossip/net/gossip_net.h"
#include "node/base/byte_order.h"
#include "node/base/log.h"
#include "node/base/timesrc.h"
#include "node/base/url.h"
#include "node/control/cluster/facts.h"
#include "node/control/cluster/membership.h"
#include "node/control/config/settings.h"
#include "node/control/incidents/alert_body.h"
#include "node/control/incidents/alert_post.h"
#include "node/control/incidents/incidents_int.h"
#include "node/control/problems/problems.h"
#include "proto/facts.pb-c.h"
#include "proto/validate/alerts.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

#define HEARTBEAT_NAME "(heartbeat)"

enum {
    HEARTBEAT_MS = 60000,
    REFRESH_MS = 30000,
    SPREAD_MS = 900, /* peers learn of an incident before it is sent, so that its id is stable */
    TICK_SLACK_MS = 200,
    REFUSALS_MAX = 3,
    FAILURES_SHOWN = 2,
    FAILURE_SHOWN_MS = 10 * 60 * 1000, /* after the last attempt, if nothing is left to send */
    CLOCK_LEAD_MIN_MS = 5000,
    TESTS_MAX = 4,
};

struct told_incident {
    uint64_t id;
    enum incident_stage stage;
};

/* A webhook or the heartbeat. A change of its URL, credentials or format makes it a new one. */
struct receiver {
    struct receiver *prev, *next;
    struct incidents *incidents;
    uint64_t key;
    uint32_t webhook;
    char name[ALERT_NAME_MAX + 1];
    bool is_configured;
    bool reads_clock;
    struct receiver_state state;
    uint64_t failed_wall_ms; /* with state.failures: the time of the last one */
    uint64_t retry_ms;       /* no request before */
    uint64_t shown_ms;       /* the end of WebhookFailing */
    uint64_t repeat_ms;      /* of the heartbeat, or of Alertmanager's open alerts */
    uint64_t budget_ms;
    int64_t clock_lead_ms;
    bool has_corrected_clock;
    bool is_posting;
    unsigned refusals;
    struct told_incident *batch; /* of the current or the refused request */
    size_t batch_count;
};

/* ---- the list ---- */

/* The heartbeat is the last destination, in the form of a webhook. */
static bool destination_at(const Skein__Alerts *spec, size_t index, Skein__AlertWebhook *ret)
{
    if (index < spec->n_webhooks) {
        *ret = *spec->webhooks[index];
        return true;
    }
    if (index > spec->n_webhooks || spec->heartbeat == NULL) {
        return false;
    }
    skein__alert_webhook__init(ret);
    ret->name = unconst(HEARTBEAT_NAME);
    ret->url = spec->heartbeat->url;
    ret->ca = spec->heartbeat->ca;
    return true;
}

static bool is_heartbeat(const Skein__AlertWebhook *to)
{
    return strcmp(to->name, HEARTBEAT_NAME) == 0;
}

static uint64_t key_of(const Skein__AlertWebhook *to)
{
    const char *const texts[] = {to->name, to->url, to->authorization, to->ca};
    uint64_t key = (uint64_t)to->format;
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        const char *text = texts[i] != NULL ? texts[i] : "";
        key = hash_sip64(key, i, text, strlen(text));
    }
    return key;
}

static struct receiver *find_receiver(const struct incidents *incidents, uint64_t key)
{
    struct receiver *receiver = NULL;
    DL_SEARCH_SCALAR(incidents->receivers, receiver, key, key);
    return receiver;
}

static struct receiver *use_receiver(struct incidents *incidents, const Skein__AlertWebhook *to)
{
    struct receiver *receiver = find_receiver(incidents, key_of(to));
    if (receiver == NULL) {
        receiver = mem_new(sizeof(*receiver));
        receiver->incidents = incidents;
        receiver->key = key_of(to);
        receiver->webhook = webhook_key(to);
        receiver->reads_clock = to->format == SKEIN__ALERT_WEBHOOK__FORMAT__Alertmanager;
        (void)snprintf(receiver->name, sizeof(receiver->name), "%s", to->name);
        DL_APPEND(incidents->receivers, receiver);
    }
    receiver->is_configured = true;
    return receiver;
}

static void remove_receiver(struct incidents *incidents, struct receiver *receiver)
{
    DL_DELETE(incidents->receivers, receiver);
    mem_free(receiver->batch);
    mem_free(receiver);
}

void receivers_free(struct incidents *incidents)
{
    while (incidents->receivers != NULL) {
        remove_receiver(incidents, incidents->receivers);
    }
}

/* ---- the shared state ---- */

/* Peers publish a state until the next attempt, so one that this node adopts may be days old. */
static void set_state(struct receiver *receiver, struct receiver_state state,
                      uint64_t since_wall_ms)
{
    uint64_t wall_ms = incidents_wall_ms(receiver->incidents), now_ms = time_mono_ms();
    uint64_t age_ms = wall_ms - MIN(wall_ms, since_wall_ms);
    uint64_t shown_ms = (uint64_t)state.wait_ms + FAILURE_SHOWN_MS;
    receiver->state = state;
    receiver->failed_wall_ms = state.failures != 0 ? since_wall_ms : 0;
    receiver->retry_ms = now_ms + state.wait_ms - MIN(age_ms, (uint64_t)state.wait_ms);
    receiver->shown_ms = now_ms + shown_ms - MIN(age_ms, shown_ms);
    receiver->incidents->must_share = true;
}

static void adopt_state(struct receiver *receiver)
{
    const struct gossip *core = receiver->incidents->control->core;
    uint8_t key[RECEIVER_KEY_LEN];
    put_be64(key, receiver->key);
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        Skein__Facts__ReceiverFact *fact =
            fact_unpack(core, gossip_member_at(core, i)->id, FACT_INCIDENTS, key, sizeof(key),
                        &skein__facts__receiver_fact__descriptor);
        if (fact == NULL) {
            continue;
        }
        const struct receiver_state *own = &receiver->state;
        if (fact->version > own->version ||
            (fact->version == own->version && fact->sender > own->sender)) {
            uint32_t outcome = MIN(fact->outcome, (uint32_t)POST_IMPOSSIBLE);
            set_state(receiver,
                      (struct receiver_state){fact->version, fact->sender, fact->failures,
                                              fact->wait_ms, (enum post_outcome)outcome,
                                              fact->status},
                      fact->failed_ms);
        }
        message_free(&fact->base);
    }
}

static void publish_state(const struct receiver *receiver)
{
    const struct receiver_state *state = &receiver->state;
    Skein__Facts__ReceiverFact fact = SKEIN__FACTS__RECEIVER_FACT__INIT;
    fact.has_version = fact.has_sender = fact.has_failures = true;
    fact.has_wait_ms = fact.has_outcome = fact.has_status = fact.has_failed_ms = true;
    fact.version = state->version;
    fact.sender = state->sender;
    fact.failures = state->failures;
    fact.wait_ms = state->wait_ms;
    fact.outcome = state->outcome;
    fact.status = state->status;
    fact.failed_ms = receiver->failed_wall_ms;
    uint8_t key[RECEIVER_KEY_LEN], value[FACT_VALUE_MAX];
    put_be64(key, receiver->key);
    size_t len = receiver->is_configured ? skein__facts__receiver_fact__pack(&fact, value) : 0;
    int rc = gossip_fact_set(receiver->incidents->control->core, FACT_INCIDENTS, key, sizeof(key),
                             value, len, gossip_net_now());
    (void)rc; /* the next tick tries again */
}

void receivers_publish(struct incidents *incidents)
{
    struct receiver *receiver = NULL, *next = NULL;
    DL_FOREACH_SAFE (incidents->receivers, receiver, next) {
        publish_state(receiver);
        if (!receiver->is_configured && !receiver->is_posting) {
            remove_receiver(incidents, receiver);
        }
    }
}

void receivers_problems(void *self, struct findings *findings)
{
    const struct incidents *incidents = self;
    for (const struct receiver *at = incidents->receivers; at != NULL; at = at->next) {
        if (at->is_configured && at->state.failures >= FAILURES_SHOWN &&
            time_mono_ms() < at->shown_ms) {
            const struct problem_finding finding = {
                .code = PROBLEM_WebhookFailing, .kind = "Webhook", .subject = at->name};
            struct err_info text;
            findings_add(findings, &finding, "%s",
                         post_failure_text(at->state.outcome, at->state.status, &text));
        }
    }
}

/* ---- requests ---- */

static char *copy_unless_empty(const char *prefix, const char *text)
{
    return text != NULL && text[0] != '\0' ? mem_printf("%s%s", prefix, text) : NULL;
}

static void post_message(struct receiver *receiver, const Skein__AlertWebhook *to,
                         const struct alert_item *items, size_t count,
                         void (*done)(const struct alert_post *post), void *arg)
{
    struct incidents *incidents = receiver->incidents;
    const struct alert_message message = {incidents_terms(incidents).cluster, items, count,
                                          incidents_wall_ms(incidents), receiver->clock_lead_ms};
    struct alert_post *post = mem_new(sizeof(*post));
    post->done = done;
    post->arg = arg;
    post->ca = copy_unless_empty("", to->ca);
    post->authorization = copy_unless_empty("Authorization: ", to->authorization);
    post->content_type = "Content-Type: application/json";
    if (to->url != NULL) {
        post->url = receiver->reads_clock ? alertmanager_url(to->url) : mem_strdup(to->url);
    }
    if (to->format == SKEIN__ALERT_WEBHOOK__FORMAT__Alertmanager) {
        post->body = alert_body_alertmanager(&message);
    } else if (to->format == SKEIN__ALERT_WEBHOOK__FORMAT__Text) {
        post->content_type = "Content-Type: text/plain; charset=utf-8";
        post->body = alert_body_text(&message);
    } else if (to->url != NULL && url_is_same_origin(to->url, "https://chat.googleapis.com")) {
        post->body = alert_body_json(&message, true);
    } else if (!is_heartbeat(to)) {
        post->body = alert_body_json(&message, false);
        post->second_body = alert_body_json(&message, true);
    }
    if (incidents->poster == NULL) {
        incidents->poster = alert_poster_new(&incidents->control->loop);
    }
    alert_poster_send(incidents->poster, post);
}

/* Alertmanager compares `endsAt` with its own clock. Returns whether the times were wrong. */
static bool follow_clock(struct receiver *receiver, const struct alert_post *post)
{
    int64_t lead_ms = (int64_t)(post->receiver_wall_ms - incidents_wall_ms(receiver->incidents));
    if (!receiver->reads_clock || post->receiver_wall_ms == 0 ||
        llabs(lead_ms - receiver->clock_lead_ms) < CLOCK_LEAD_MIN_MS) {
        return false;
    }
    receiver->clock_lead_ms = lead_ms;
    return true;
}

static void record_batch(struct receiver *receiver, bool is_dropped)
{
    struct incidents *incidents = receiver->incidents;
    uint32_t time_s = (uint32_t)(incidents_wall_ms(incidents) / 1000);
    for (size_t i = 0; i < receiver->batch_count; i++) {
        const struct told_incident *told = &receiver->batch[i];
        struct incident_entry *entry = incident_table_find(&incidents->table, told->id);
        const struct incident_delivery delivery = {receiver->webhook, told->stage, time_s,
                                                   is_dropped};
        if (entry != NULL && incident_record(&entry->incident, delivery)) {
            incident_entry_changed(entry);
        }
    }
    incidents->table.may_have_duplicates |= receiver->batch_count != 0;
    receiver->refusals = 0;
}

static void on_posted(const struct alert_post *post)
{
    struct receiver *receiver = post->arg;
    const struct control *control = receiver->incidents->control;
    const struct post_result *result = &post->result;
    receiver->is_posting = false;
    if (control->phase == NODE_STOPPING) {
        return;
    }
    set_state(receiver,
              receiver_state_after(receiver->state, gossip_origin(control->core).node, *result),
              incidents_wall_ms(receiver->incidents));
    receiver->has_corrected_clock = follow_clock(receiver, post) && !receiver->has_corrected_clock;
    if (result->outcome != POST_ACCEPTED || receiver->has_corrected_clock) {
        receiver->repeat_ms = 0;
    } else {
        record_batch(receiver, false);
    }
    struct err_info text;
    if (result->outcome == POST_BODY_REFUSED && ++receiver->refusals == REFUSALS_MAX) {
        log_warn("a message about incidents is dropped", "webhook=%s incidents=%zu reason=\"%s\"",
                 receiver->name, receiver->batch_count,
                 post_failure_text(result->outcome, result->status, &text));
        record_batch(receiver, true);
    }
}

static bool is_in_batch(const struct receiver *receiver, uint64_t id, enum incident_stage stage)
{
    for (size_t i = 0; i < receiver->batch_count; i++) {
        if (receiver->batch[i].id == id && receiver->batch[i].stage == stage) {
            return true;
        }
    }
    return false;
}

/* What Alertmanager knows as firing is in every request, because it may have lost that. */
static bool is_firing(const Skein__AlertWebhook *to, const struct incident *incident)
{
    const struct incident_delivery *last = incident_delivery_to(incident, webhook_key(to));
    return incident->until_ms == 0 && last != NULL && last->stage != STAGE_NONE &&
           !last->is_dropped && webhook_selects(to, incident);
}

static const char *remaining_code(const struct incidents *incidents,
                                  const struct incident *incident)
{
    const struct problem_record *record =
        problems_worst_of(incidents->control->problems, incident->kind, incident->subject);
    return record != NULL ? record->code_name : NULL;
}

/* A refused message is repeated as it was, so that later incidents are not dropped with it. */
static size_t collect_items(const struct receiver *receiver, const Skein__AlertWebhook *to,
                            struct alert_item *items, size_t *ret_due)
{
    const struct incidents *incidents = receiver->incidents;
    const struct alert_terms terms = incidents_terms(incidents);
    uint64_t wall_ms = incidents_wall_ms(incidents), now_ms = time_mono_ms();
    size_t count = 0;
    for (const struct incident_entry *at = incidents->table.entries; at != NULL; at = at->hh.next) {
        const struct incident *incident = &at->incident;
        enum incident_stage stage = delivery_due(to, incident, wall_ms, &terms);
        if (stage != STAGE_NONE && now_ms >= at->known_ms + SPREAD_MS &&
            (receiver->refusals == 0 || is_in_batch(receiver, incident->id, stage))) {
            items[count++] = (struct alert_item){
                incident, stage, incident_delivery_to(incident, receiver->webhook)->stage,
                stage == STAGE_CLOSED ? remaining_code(incidents, incident) : NULL};
        }
    }
    *ret_due = count;
    for (const struct incident_entry *at = incidents->table.entries; at != NULL; at = at->hh.next) {
        if (receiver->reads_clock && is_firing(to, &at->incident) &&
            delivery_due(to, &at->incident, wall_ms, &terms) == STAGE_NONE) {
            enum incident_stage stage = (enum incident_stage)at->incident.severity;
            items[count++] = (struct alert_item){&at->incident, stage, stage, NULL};
        }
    }
    return count;
}

static void send_incidents(struct receiver *receiver, const Skein__AlertWebhook *to)
{
    struct incidents *incidents = receiver->incidents;
    struct alert_item *items = mem_array(HASH_COUNT(incidents->table.entries) + 1, sizeof(*items));
    size_t due = 0, count = collect_items(receiver, to, items, &due);
    uint64_t now_ms = time_mono_ms();
    if (due == 0) {
        receiver->refusals = 0;
    }
    bool sends = due != 0 || (count != 0 && now_ms >= receiver->repeat_ms);
    /* Alertmanager groups alerts itself, and the back-off limits the attempts after a failure. */
    if (sends && (receiver->reads_clock || receiver->state.failures != 0 ||
                  message_budget_take(&receiver->budget_ms, now_ms))) {
        receiver->batch = mem_grow(receiver->batch, due + 1, sizeof(*receiver->batch));
        receiver->batch_count = due;
        for (size_t i = 0; i < due; i++) {
            receiver->batch[i] = (struct told_incident){items[i].incident->id, items[i].stage};
        }
        receiver->repeat_ms =
            now_ms + MIN(incidents_terms(incidents).close_after_ms, (uint64_t)REFRESH_MS);
        receiver->is_posting = true;
        post_message(receiver, to, items, count, on_posted, receiver);
    }
    mem_free(items);
}

static void send_heartbeat(struct receiver *receiver, const Skein__AlertWebhook *to,
                           const Skein__AlertHeartbeat *spec)
{
    uint64_t now_ms = time_mono_ms();
    uint64_t interval_ms = duration_ms(spec->interval, HEARTBEAT_MS);
    /* The second condition holds after the interval was shortened. */
    if (now_ms + TICK_SLACK_MS >= receiver->repeat_ms ||
        receiver->repeat_ms > now_ms + interval_ms) {
        receiver->repeat_ms = now_ms + interval_ms;
        receiver->is_posting = true;
        post_message(receiver, to, NULL, 0, on_posted, receiver);
    }
}

void receivers_tick(struct incidents *incidents)
{
    const Skein__Alerts *spec = incidents_terms(incidents).spec;
    for (struct receiver *at = incidents->receivers; at != NULL; at = at->next) {
        at->is_configured = false;
    }
    Skein__AlertWebhook to;
    /* A copy that is restored in isolation must not report the production nodes as dead. */
    for (size_t i = 0; !incidents->control->settings->isolated && destination_at(spec, i, &to);
         i++) {
        struct receiver *receiver = use_receiver(incidents, &to);
        adopt_state(receiver);
        if (receiver->is_posting || time_mono_ms() < receiver->retry_ms ||
            !incidents_is_first_from(incidents, receiver->state.sender)) {
            continue;
        }
        if (is_heartbeat(&to)) {
            send_heartbeat(receiver, &to, spec->heartbeat);
        } else {
            send_incidents(receiver, &to);
        }
    }
}

/* ---- tests ---- */

struct alert_test {
    struct incidents *incidents;
    json_t *items;
    size_t pending;
    admin_json_done done;
    void *arg;
    struct tested_receiver {
        struct alert_test *test;
        uint64_t key;
        json_t *item;
    } receivers[ALERT_WEBHOOKS_MAX + 1];
};

static void on_tested(const struct alert_post *post)
{
    const struct tested_receiver *tested = post->arg;
    struct alert_test *test = tested->test;
    const struct post_result *result = &post->result;
    struct receiver *receiver = find_receiver(test->incidents, tested->key);
    struct err_info text;
    (void)json_object_set_new(tested->item, "ok", json_boolean(result->outcome == POST_ACCEPTED));
    if (result->status != 0) {
        (void)json_object_set_new(tested->item, "status", json_integer(result->status));
    }
    if (result->outcome != POST_ACCEPTED) {
        (void)json_object_set_new(
            tested->item, "error",
            json_string(post_failure_text(result->outcome, result->status, &text)));
    } else if (receiver != NULL && receiver->state.failures != 0) {
        /* The receiver works again, so the problem ends and what is pending is sent now. */
        set_state(receiver,
                  (struct receiver_state){.version = receiver->state.version + 1,
                                          .sender = receiver->state.sender},
                  0);
    }
    if (--test->pending == 0) {
        test->incidents->test_count--;
        test->done(test->arg, json_pack("{s:o}", "items", test->items));
        mem_free(test);
    }
}

int incidents_test_alerts(void *ctx, const char *webhook, admin_json_done done, void *arg,
                          struct err_info *err)
{
    const struct control *control = ctx;
    struct incidents *incidents = control->incidents;
    if (incidents->test_count == TESTS_MAX || control->phase == NODE_STOPPING) {
        return err_set(err, RC_BUSY, "this node cannot start another test now; try again");
    }
    const Skein__Alerts *spec = incidents_terms(incidents).spec;
    struct alert_test *test = mem_new(sizeof(*test));
    *test = (struct alert_test){incidents, json_array(), .done = done, .arg = arg};
    Skein__AlertWebhook to;
    for (size_t i = 0; i < ARRAY_LEN(test->receivers) && destination_at(spec, i, &to); i++) {
        if (webhook == NULL || strcmp(webhook, to.name) == 0) {
            struct receiver *receiver = use_receiver(incidents, &to);
            json_t *item = json_pack("{s:s,s:s}", "name", to.name, "node",
                                     gossip_member_at(control->core, 0)->name);
            (void)json_array_append_new(test->items, item);
            test->receivers[i] = (struct tested_receiver){test, receiver->key, item};
            test->pending++;
            post_message(receiver, &to, NULL, 0, on_tested, &test->receivers[i]);
        }
    }
    if (test->pending != 0) {
        incidents->test_count++;
        return RC_OK;
    }
    json_decref(test->items);
    mem_free(test);
    return err_set(err, RC_NOT_FOUND, "Settings.alerts has no %s",
                   webhook != NULL ? "webhook of this name" : "webhook and no heartbeat");
}
