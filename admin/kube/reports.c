/*
 * The queues of status patches and Events.
 */
#include "admin/kube/controller.h"

#include "node/base/hash.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "proto/codec/json.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    REQUEST_MS = 15000,
    RETRY_MS = 1000,
    RETRY_EACH_MS = 20,
    TURN_MS = 5,
    EVENTS_MAX = 1000,
    RESOLVED_MAX = 10000,
    EVENT_NAME_SIZE = 48,
    STANDBY_EVENT_MS = 60000,
};

void reports_init(struct reports *reports, const struct remote *api, const struct sources *sources,
                  struct kube *model)
{
    *reports = (struct reports){.api = api,
                                .sources = sources,
                                .model = model,
                                .queue = json_object(),
                                .retries = json_object(),
                                .resolved = json_object(),
                                .rivals.changes = json_object(),
                                .events = json_object()};
}

void reports_deinit(struct reports *reports)
{
    for (size_t i = 0; i < REPORT_SLOTS; i++) {
        transfer_end(&reports->slots[i].transfer);
        mem_free(reports->slots[i].id);
    }
    transfer_end(&reports->event_transfer);
    json_decref(reports->event);
    json_decref(reports->queue);
    json_decref(reports->retries);
    json_decref(reports->events);
    json_decref(reports->resolved);
    json_decref(reports->rivals.changes);
}

/* Kubernetes keeps whole seconds. */
static const char *timestamp(char out[TIME_TEXT_MAX])
{
    char precise[TIME_TEXT_MAX];
    snprintf(out, TIME_TEXT_MAX, "%.19sZ", time_format_wall(time_wall_ms(), precise));
    return out;
}

void reports_add_status(struct reports *reports, const char *id, uint64_t survey)
{
    reports->awaited_survey = survey;
    if (json_object_get(reports->queue, id) == NULL) {
        json_object_set_new(reports->queue, id, json_integer((json_int_t)survey));
    }
}

/* The name follows from the content, so a restart or another replica adds no duplicate. */
static void event_name(const json_t *involved, const char *reason, const char *message,
                       char out[EVENT_NAME_SIZE])
{
    char *content = mem_printf("%s %s %s", text_at(involved, "uid"), reason, message);
    snprintf(out, EVENT_NAME_SIZE, "skein.%016" PRIx64, hash_sip64(0, 0, content, strlen(content)));
    mem_free(content);
}

void reports_resolve(struct reports *reports, const json_t *involved, const char *reason,
                     const char *message)
{
    if (json_object_size(reports->resolved) >= RESOLVED_MAX) {
        json_object_del(reports->resolved,
                        json_object_iter_key(json_object_iter(reports->resolved)));
    }
    char name[EVENT_NAME_SIZE];
    event_name(involved, reason, message, name);
    json_object_set_new(reports->resolved, name, json_integer(reports->round));
}

void reports_add_event(struct reports *reports, json_t *involved, const char *reason,
                       const char *message, bool leads, uint64_t now)
{
    if (json_object_size(reports->events) >= EVENTS_MAX) {
        return;
    }
    char name[EVENT_NAME_SIZE], time[TIME_TEXT_MAX];
    event_name(involved, reason, message, name);
    const json_t *ended = json_object_get(reports->resolved, name);
    bool recurs = ended != NULL && json_integer_value(ended) != reports->round;
    json_object_del(reports->resolved, name);
    if (recurs && leads) { /* a standby would repeat the leader's Event when it takes over */
        size_t len = strlen(name);
        snprintf(name + len, sizeof(name) - len, ".%" PRIu64, (uint64_t)time_wall_ms() / 1000);
    }
    timestamp(time);
    involved = json_deep_copy(involved);
    if (text_at_is(involved, "namespace", "") && reports->event_namespace != NULL) {
        json_object_set_new(involved, "namespace", json_string(reports->event_namespace));
    }
    const char *scope =
        text_at_is(involved, "namespace", "") ? "default" : text_at(involved, "namespace");
    json_t *body =
        json_pack("{s:{s:s,s:s},s:o,s:s,s:s,s:s,s:{s:s},s:s,s:s,s:i}", "metadata", "name", name,
                  "namespace", scope, "involvedObject", involved, "type", "Warning", "reason",
                  reason, "message", message, "source", "component", "skein-kube", "firstTimestamp",
                  time, "lastTimestamp", time, "count", 1);
    json_object_set_new(reports->events, name,
                        json_pack("{s:o,s:I}", "body", body, "added", (json_int_t)now));
}

static bool is_transient(long status)
{
    return status == 0 || status == 401 || status == 429 || status >= 500;
}

/* Ends a finished transfer and returns its status. */
static long finish(struct reports *reports, struct transfer *transfer, const char *what,
                   uint64_t now)
{
    long status = transfer->status;
    if (status / 100 != 2 && status != 404 && status != 409) {
        reports->errors++;
        if (now - reports->logged_ms >= RETRY_MS) {
            reports->logged_ms = now;
            log_warn("cannot write to Kubernetes", "object=%s error=\"%s\"", what,
                     transfer_problem(transfer));
        }
    }
    if (is_transient(status) && status != 500) { /* a 500 may concern only this object */
        uint64_t wait_ms = transfer_throttle_ms(transfer);
        reports->paused_until_ms = MAX(reports->paused_until_ms, now + MAX(wait_ms, RETRY_MS));
    }
    transfer_end(transfer);
    return status;
}

static void finish_status(struct reports *reports, struct report_slot *slot, uint64_t now)
{
    long status = finish(reports, &slot->transfer, slot->id, now);
    if (status == 200) {
        reports->status_writes++;
        rivals_note_write(&reports->rivals, slot->id, slot->digest, now);
    }
    if (is_transient(status) || status == 403 || status == 404 || status == 409) {
        bool is_first = json_object_size(reports->retries) == 0;
        if (json_object_get(reports->retries, slot->id) == NULL) {
            reports->retry_ms = is_first ? now + RETRY_MS : reports->retry_ms + RETRY_EACH_MS;
        }
        json_object_set_new(reports->retries, slot->id, json_integer(1));
    }
    MEM_FREE(slot->id);
}

static void start_status(struct reports *reports, struct report_slot *slot, const char *id,
                         uint64_t now)
{
    char time[TIME_TEXT_MAX];
    json_t *patch = kube_model_status(reports->model, id, timestamp(time));
    if (patch == NULL) {
        return;
    }
    json_t *observed = kube_model_observed(reports->model, id);
    slot->digest = rivals_digest(observed, patch);
    if (rivals_must_yield(&reports->rivals, id, slot->digest, now)) {
        reports_add_event(reports, value_at(observed, "involved"), "StatusContended",
                          "another controller keeps rewriting the status, so Skein leaves it alone "
                          "for an hour; give them different classes, or one of them --no-status",
                          true, now);
    } else {
        char *body = json_text(patch, 0), *path = sources_path(reports->sources, id);
        slot->id = mem_strdup(id);
        transfer_start(&slot->transfer, reports->api, "PATCH", body, REQUEST_MS, "%s/status", path);
        mem_free(path);
        mem_free(body);
    }
    json_decref(observed);
    json_decref(patch);
}

static void step_events(struct reports *reports, uint64_t now)
{
    struct transfer *transfer = &reports->event_transfer;
    if (transfer->state == TRANSFER_DONE) {
        long status = finish(reports, transfer, "Event", now);
        reports->event_writes += status == 201;
        if (!is_transient(status) || status == 500) {
            value_replace(&reports->event, NULL);
        }
    }
    void *first = json_object_iter(reports->events);
    if (reports->event == NULL && first != NULL) {
        reports->event = json_incref(value_at(json_object_iter_value(first), "body"));
        json_object_del(reports->events, text_at(reports->event, "metadata.name"));
    }
    if (reports->event != NULL && transfer->state == TRANSFER_IDLE &&
        now >= reports->paused_until_ms) {
        char *body = json_text(reports->event, 0);
        transfer_start(transfer, reports->api, "POST", body, REQUEST_MS,
                       "/api/v1/namespaces/%s/events",
                       text_at(reports->event, "metadata.namespace"));
        mem_free(body);
    }
}

void reports_step(struct reports *reports, uint64_t surveys_done, uint64_t now)
{
    if (json_object_size(reports->retries) > 0 && now >= reports->retry_ms) {
        json_object_update_missing(reports->queue, reports->retries);
        value_replace(&reports->retries, json_object());
    }
    rivals_sweep(&reports->rivals, reports->queue, now);
    step_events(reports, now);
    uint64_t turn_end = time_mono_ms() + TURN_MS;
    for (struct report_slot *slot = reports->slots; slot < reports->slots + REPORT_SLOTS; slot++) {
        if (slot->transfer.state == TRANSFER_DONE) {
            finish_status(reports, slot, now);
        }
        while (slot->id == NULL && now >= reports->paused_until_ms) {
            void *first = json_object_iter(reports->queue);
            if (first == NULL ||
                (uint64_t)json_integer_value(json_object_iter_value(first)) > surveys_done) {
                break;
            }
            if (time_mono_ms() > turn_end) { /* changes to routes come first */
                curl_multi_wakeup(reports->api->multi);
                return;
            }
            start_status(reports, slot, json_object_iter_key(first), now);
            json_object_del(reports->queue, json_object_iter_key(first));
        }
    }
}

void reports_prune(struct reports *reports, uint64_t now)
{
    char time[TIME_TEXT_MAX];
    const char *key;
    json_t *value;
    void *next;
    json_object_foreach_safe(reports->queue, next, key, value)
    {
        json_t *patch = kube_model_status(reports->model, key, timestamp(time));
        if (patch == NULL) {
            json_object_del(reports->queue, key);
        }
        json_decref(patch);
    }
    json_object_foreach_safe(reports->events, next, key, value)
    {
        if (now > (uint64_t)json_integer_value(value_at(value, "added")) + STANDBY_EVENT_MS) {
            json_object_del(reports->events, key);
        }
    }
}

size_t reports_pending(const struct reports *reports)
{
    size_t count = json_object_size(reports->queue) + json_object_size(reports->retries) +
                   json_object_size(reports->events) + (reports->event != NULL);
    for (size_t i = 0; i < REPORT_SLOTS; i++) {
        count += reports->slots[i].id != NULL;
    }
    return count;
}
