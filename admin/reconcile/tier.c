/*
 * Reads from the admin API; see the header. The watch opens before the lists, and its events wait
 * until they end, so no change is missed.
 */
#include "admin/reconcile/tier.h"

#include "node/base/capability.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "proto/compat/features.h"

enum {
    REQUEST_MS = 10000,
    SILENCE_MS = 40000, /* a node sends a heartbeat every 15 s */
    QUICK_CONNECT_MS = 1500,
    RETRY_STEP_MS = 100,
    RETRY_MAX_MS = 2000,
    RECENT_MS = 15000,
    SURVEY_AWAITED_MS = 20,
    SURVEY_IDLE_MS = 1000,
};

enum { SURVEY_MEMBERS, SURVEY_VIRTUAL_ADDRESSES, SURVEY_FIRST_KIND, SURVEY_END_OF_ROUTES = 5 };
static const char *const SURVEYED[] = {"cluster",   "virtualaddresses", "routes",
                                       "tcproutes", "udproutes",        "listeners"};

static void reader_reset(struct tier_reader *reader)
{
    transfer_end(&reader->transfer);
    MEM_FREE(reader->next_page);
    reader->position = 0;
}

void tier_discard_survey(struct tier *tier)
{
    reader_reset(&tier->survey);
    tier->surveys_done = 0;
    tier->survey_began_ms = tier->survey_ended_ms = 0;
}

void tier_close(struct tier *tier)
{
    transfer_end(&tier->watch);
    reader_reset(&tier->list);
    tier_discard_survey(tier);
    value_replace(&tier->settings, NULL);
    tier->state = TIER_DOWN;
    tier->due_ms = 0;
}

void tier_fail(struct tier *tier, const char *problem, uint64_t now)
{
    log_warn("cannot use a Skein node", "server=%s error=\"%s\"", tier->nodes[tier->current].url,
             problem);
    tier_close(tier);
    tier->failures++;
    tier->recent_failures = now - tier->failed_ms < RECENT_MS ? tier->recent_failures + 1 : 0;
    tier->failed_ms = now;
    tier->current = (tier->current + 1) % tier->node_count;
    tier->due_ms =
        now + MIN(tier->recent_failures / tier->node_count * RETRY_STEP_MS, RETRY_MAX_MS);
}

/* The items of a finished request as a new array, or NULL after the session has failed. */
static json_t *take_page(struct tier *tier, struct tier_reader *reader, const char *field,
                         uint64_t now)
{
    struct transfer *transfer = &reader->transfer;
    json_t *page = transfer->status == 200 ? transfer_json(transfer) : NULL;
    /* An older node does not know every kind. */
    json_t *items = transfer->status == 404 ? json_array() : json_incref(value_at(page, field));
    if (items == NULL) {
        tier_fail(tier, transfer_problem(transfer), now);
    } else {
        if (value_at(page, "members") != NULL) { /* a node before 0.4 does not report it */
            tier->lacks_proxy_protocol = value_at(page, "proxyProtocol") == NULL &&
                                         !version_is_older(text_at(page, "version"), "0.4.0");
        }
        set_next_page(&reader->next_page, text_at(page, "continue"));
        reader->position += reader->next_page == NULL;
        transfer_end(transfer);
    }
    json_decref(page);
    return items;
}

static bool is_listed(const struct tier *tier, const struct kind *kind)
{
    return ledger_manages(tier->ledger, kind) ||
           strcmp(kind->name, tier->namespace_ != NULL ? "Policy" : "Settings") == 0;
}

/* These two form the query parameter that limits a request to the namespace. */
static const char *scope_parameter(const struct tier *tier)
{
    return tier->namespace_ != NULL ? "&namespace=" : "";
}

static const char *scope_value(const struct tier *tier)
{
    return tier->namespace_ != NULL ? tier->namespace_ : "";
}

static void observe(struct tier *tier, json_t *object, bool exists, uint64_t now)
{
    ledger_observe(tier->ledger, object, exists, now);
    tier->hooks->observed(tier->arg, object, exists);
    if (text_at_is(object, "kind", "Settings")) {
        value_replace(&tier->settings, exists ? json_incref(object) : NULL);
    } else if (text_at_is(object, "kind", "AddressList")) { /* a refused object may name it */
        tier->list_changes++;
        tier->ledger->retry_ms = 0;
    }
}

static void request_list(struct tier *tier)
{
    struct tier_reader *list = &tier->list;
    while (kinds[list->position].name != NULL && !is_listed(tier, &kinds[list->position])) {
        list->position++;
    }
    if (kinds[list->position].name == NULL) {
        tier->state = TIER_READY;
        tier->hooks->list_end(tier->arg);
        log_info("connected to Skein", "server=%s", tier->nodes[tier->current].url);
        return;
    }
    transfer_start(&list->transfer, &tier->nodes[tier->current], "GET", NULL, REQUEST_MS,
                   "/v1/%s?limit=500%s%s%s", kinds[list->position].plural, scope_parameter(tier),
                   scope_value(tier), list->next_page != NULL ? list->next_page : "");
}

static void on_list_page(struct tier *tier, uint64_t now)
{
    json_t *items = take_page(tier, &tier->list, "items", now);
    if (items != NULL) {
        for (size_t i = 0; i < json_array_size(items); i++) {
            observe(tier, json_array_get(items, i), true, now);
        }
        json_decref(items);
        tier->due_ms = now + SILENCE_MS;
        request_list(tier);
    }
}

static void request_survey(struct tier *tier)
{
    struct tier_reader *survey = &tier->survey;
    const struct remote *node = &tier->nodes[tier->current];
    const char *name = SURVEYED[survey->position];
    if (survey->position < SURVEY_FIRST_KIND) {
        transfer_start(&survey->transfer, node, "GET", NULL, REQUEST_MS, "/v1/%s", name);
    } else {
        /* Nodes of 0.2 lack the narrow filter, so they also send every route with a warning. */
        transfer_start(&survey->transfer, node, "GET", NULL, REQUEST_MS,
                       "/v1/%s?%s=true&limit=200%s%s%s", name,
                       !version_supports(tier->ledger->oldest_version, CAPABILITY_UNADMITTED_FILTER)
                           ? "troubled"
                           : "unadmitted",
                       scope_parameter(tier), scope_value(tier),
                       survey->next_page != NULL ? survey->next_page : "");
    }
}

static void on_survey_page(struct tier *tier, uint64_t now)
{
    size_t position = tier->survey.position;
    json_t *items =
        take_page(tier, &tier->survey, position == SURVEY_MEMBERS ? "members" : "items", now);
    if (items == NULL) {
        return;
    }
    if (position == SURVEY_MEMBERS) {
        ledger_see_members(tier->ledger, items);
    }
    if (position < SURVEY_FIRST_KIND) {
        tier->hooks->surveyed(tier->arg, position == SURVEY_MEMBERS, items);
    } else {
        for (size_t i = 0; i < json_array_size(items); i++) {
            ledger_survey(tier->ledger, json_array_get(items, i), tier->surveys_started);
        }
    }
    json_decref(items);
    if (tier->survey.position <
        (tier->namespace_ != NULL ? SURVEY_END_OF_ROUTES : ARRAY_LEN(SURVEYED))) {
        request_survey(tier);
        return;
    }
    ledger_survey_end(tier->ledger, tier->surveys_started);
    tier->surveys_done = tier->surveys_started;
    tier->survey_ended_ms = now;
}

void tier_survey(struct tier *tier, bool is_awaited, uint64_t now)
{
    if (tier->state != TIER_READY || tier->survey.transfer.state != TRANSFER_IDLE) {
        return;
    }
    /* The pause grows with the cost, which bounds the share of a node's time that surveys take. */
    uint64_t cost = MIN(tier->survey_ended_ms - tier->survey_began_ms, SURVEY_IDLE_MS);
    uint64_t pause = is_awaited ? SURVEY_AWAITED_MS + 4 * cost : SURVEY_IDLE_MS + 20 * cost;
    if (now >= tier->survey_ended_ms + pause) {
        tier->surveys_started++;
        tier->survey_began_ms = now;
        tier->survey.position = tier->namespace_ != NULL ? SURVEY_FIRST_KIND : 0;
        request_survey(tier);
    }
}

static void on_event(struct tier *tier, const json_t *event, uint64_t now)
{
    tier->due_ms = now + SILENCE_MS;
    if (text_at_is(event, "type", "")) {
        tier_fail(tier, "the response is not a Skein watch", now);
    } else if (text_at_is(event, "type", "gone")) {
        tier_close(tier);
    } else if (tier->state == TIER_CONNECTING) {
        tier->state = TIER_LISTING;
        tier->hooks->list_begin(tier->arg);
        ledger_forget_observations(tier->ledger);
        request_list(tier);
    } else if (value_at(event, "object") != NULL) {
        observe(tier, value_at(event, "object"), !text_at_is(event, "type", "deleted"), now);
    }
}

void tier_step(struct tier *tier, uint64_t now)
{
    if (tier->list.transfer.state == TRANSFER_DONE) {
        on_list_page(tier, now);
    }
    if (tier->survey.transfer.state == TRANSFER_DONE) {
        on_survey_page(tier, now);
    }
    json_t *event;
    while (tier->state != TIER_LISTING && (event = transfer_line(&tier->watch)) != NULL) {
        on_event(tier, event, now);
        json_decref(event);
    }
    if (tier->watch.state == TRANSFER_DONE) {
        tier_fail(tier,
                  tier->watch.status == 200 ? "the node ended the watch"
                                            : transfer_problem(&tier->watch),
                  now);
    } else if (tier->state != TIER_DOWN && now >= tier->due_ms) {
        tier_fail(tier, "the watch is silent", now);
    }
    if (tier->state == TIER_DOWN && now >= tier->due_ms) {
        tier->state = TIER_CONNECTING;
        tier->due_ms = now + REQUEST_MS;
        transfer_start(&tier->watch, &tier->nodes[tier->current], "GET", NULL, 0, "/v1/watch%s%s",
                       tier->namespace_ != NULL ? "?namespace=" : "", scope_value(tier));
        /* Several servers may lead to one dead machine, so each first gets only a short try. */
        if (tier->failures != 0 && now - tier->failed_ms < RECENT_MS &&
            tier->recent_failures + 1 < tier->node_count) {
            curl_easy_setopt(tier->watch.easy, CURLOPT_CONNECTTIMEOUT_MS, (long)QUICK_CONNECT_MS);
        }
    }
}
