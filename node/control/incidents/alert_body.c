/*
 * Writes incidents as text, as JSON for chat tools and programs, and as Alertmanager's alerts.
 */
#include "node/control/incidents/alert_body.h"

#include "node/base/buf.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "proto/codec/json_path.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

enum {
    BODY_BYTES_MAX = 8 << 20,
    RECORDS_MAX = 50,
    REMEDIES_MAX = 4,            /* a text with more incidents has no remedies */
    COUNTS_BYTES = 128,          /* the line that counts the rest */
    FIRING_MS = 3600 * 1000,     /* how long an alert lasts without being repeated */
    TEST_FIRING_MS = 120 * 1000, /* longer than Alertmanager's default group_wait */
    CLOCK_MARGIN_MS = 10000,
};

/* ---- the order of items ---- */

enum item_rank {
    RANK_FIRST_CRITICAL, /* the first of its namespace, or any without a namespace */
    RANK_FIRST_WARNING,  /* the first of a namespace that has no critical one */
    RANK_CRITICAL,
    RANK_WARNING,
    RANK_CLOSED,
};

struct ranked_item {
    const struct alert_item *item;
    enum item_rank rank;
    size_t turn; /* 0 without a namespace, else its number among those of its namespace */
};

static int compare_ranked(const void *left, const void *right)
{
    const struct ranked_item *a = left, *b = right;
    if (a->rank != b->rank) {
        return a->rank < b->rank ? -1 : 1;
    }
    if (a->turn != b->turn) {
        return a->turn < b->turn ? -1 : 1;
    }
    return (a->item > b->item) - (a->item < b->item);
}

/* Only the first items fit a message, so namespaces take turns. Free the result with mem_free. */
static struct ranked_item *rank_items(const struct alert_message *message)
{
    static const enum incident_stage stages[] = {STAGE_CRITICAL, STAGE_WARNING, STAGE_CLOSED};
    static const enum item_rank first[] = {RANK_FIRST_CRITICAL, RANK_FIRST_WARNING, RANK_CLOSED};
    static const enum item_rank further[] = {RANK_CRITICAL, RANK_WARNING, RANK_CLOSED};
    struct ranked_item *ranked = mem_array(message->count + 1, sizeof(*ranked));
    json_t *turns = json_object(); /* by namespace */
    for (size_t i = 0; i < ARRAY_LEN(stages) * message->count; i++) {
        const struct alert_item *item = &message->items[i % message->count];
        size_t stage = i / message->count, len = incident_namespace_len(item->incident);
        if (item->stage != stages[stage]) {
            continue;
        }
        const char *subject = item->incident->subject;
        json_int_t turn = json_integer_value(json_object_getn(turns, subject, len)) + 1;
        (void)json_object_setn_new_nocheck(turns, subject, len, json_integer(turn));
        bool is_first = turn == 1 || (len == 0 && item->stage == STAGE_CRITICAL);
        ranked[i % message->count] = (struct ranked_item){
            item, is_first ? first[stage] : further[stage], len != 0 ? (size_t)turn : 0};
    }
    json_decref(turns);
    qsort(ranked, message->count, sizeof(*ranked), compare_ranked);
    return ranked;
}

static char *take_json(json_t *value)
{
    size_t len = json_dumpb(value, NULL, 0, JSON_COMPACT);
    char *text = mem_new(len + 1);
    (void)json_dumpb(value, text, len, JSON_COMPACT);
    json_decref(value);
    return text;
}

/* Replaces the characters that make mentions and links, or that could end a code span. */
static void put_inert(struct buf *out, const char *text)
{
    static const char active[] = "<>`\\\r\n";
    static const char inert[] = "()'/  ";
    for (; *text != '\0'; text++) {
        const char *found = strchr(active, *text);
        if (*text == '@' || (*text == '(' && out->len != 0 && out->data[out->len - 1] == ']')) {
            (void)buf_puts(out, *text == '@' ? "(at)" : " (");
        } else {
            (void)buf_put(out, found != NULL ? &inert[found - active] : text, 1);
        }
    }
}

/* Outside a code span, receivers turn URLs and even bare domains into links. */
static void put_unlinked(struct buf *out, const char *text)
{
    struct buf inert;
    buf_init(&inert, BODY_BYTES_MAX);
    put_inert(&inert, text);
    bool is_url = false;
    for (size_t i = 0; i < inert.len; i++) {
        const unsigned char *at = (const unsigned char *)inert.data + i;
        bool starts_url = strncmp(inert.data + i, "://", 3) == 0;
        is_url = starts_url || (is_url && *at != ' ');
        bool is_in_domain = *at == '.' && (is_url || isalpha(at[1]) || at[1] > 0x7f);
        (void)buf_printf(out, starts_url || is_in_domain ? "[%c]" : "%c", *at);
    }
    buf_deinit(&inert);
}

/* The subject is a valid name or address. The message may quote whatever a user has written. */
static void put_summary(struct buf *out, const struct incident *incident, bool is_quoted)
{
    const char *const parts[] = {incident->kind, " ", incident->subject, ": "};
    for (size_t i = 0; i < ARRAY_LEN(parts); i++) {
        put_inert(out, parts[i]);
    }
    if (is_quoted) {
        put_inert(out, incident->message);
    } else {
        put_unlinked(out, incident->message);
    }
}

static void put_remaining(struct buf *out, const char *code)
{
    if (code != NULL) {
        (void)buf_puts(out, "; it still has the problem ");
        put_inert(out, code);
    }
}

/* ---- text ---- */

static void put_line(struct buf *out, const struct alert_message *message,
                     const struct alert_item *item, const char *quote, bool has_remedy)
{
    const struct incident *incident = item->incident;
    (void)buf_printf(out, "%s[%s] %s ", out->len != 0 ? "\n" : "", message->cluster,
                     item->stage == STAGE_CLOSED ? "Resolved"
                                                 : problem_severity_name(incident->severity));
    put_inert(out, incident->code);
    (void)buf_printf(out, ": %s", quote);
    put_summary(out, incident, quote[0] != '\0');
    (void)buf_puts(out, quote);
    if (item->stage == STAGE_CLOSED) {
        char since[TIME_TEXT_MAX], until[TIME_TEXT_MAX];
        (void)buf_printf(out, " (%.19sZ to %.19sZ)", time_format_wall(incident->since_ms, since),
                         time_format_wall(incident->until_ms, until));
        put_remaining(out, item->remaining);
    } else if (has_remedy) {
        char remedy[PROBLEM_REMEDY_MAX];
        (void)buf_printf(out, "\n%s", incident_remedy(incident, remedy));
    }
}

/* A remedy never takes the place of an incident. */
static bool remedies_fit(const struct alert_message *message, const char *quote)
{
    if (message->count > REMEDIES_MAX) {
        return false;
    }
    struct buf out;
    buf_init(&out, BODY_BYTES_MAX);
    for (size_t i = 0; i < message->count; i++) {
        put_line(&out, message, &message->items[i], quote, true);
    }
    bool fits = out.len <= ALERT_TEXT_MAX - COUNTS_BYTES;
    buf_deinit(&out);
    return fits;
}

/* Chat tools apply no markup between two backticks. */
static char *write_text(const struct alert_message *message, const char *quote)
{
    struct buf out;
    buf_init(&out, BODY_BYTES_MAX);
    size_t left_out[STAGE_CLOSED + 1] = {0};
    bool is_full = false, has_remedies = remedies_fit(message, quote);
    struct ranked_item *ranked = rank_items(message);
    for (size_t i = 0; i < message->count; i++) {
        const struct alert_item *item = ranked[i].item;
        size_t len = out.len;
        put_line(&out, message, item, quote, has_remedies);
        is_full |= out.len > ALERT_TEXT_MAX - COUNTS_BYTES;
        if (is_full) {
            out.data[out.len = len] = '\0';
            left_out[item->stage]++;
        }
    }
    mem_free(ranked);
    if (is_full) {
        (void)buf_printf(&out,
                         "\nNot shown: %zu critical, %zu warning, %zu resolved. "
                         "Run %sskeinctl incidents%s.",
                         left_out[STAGE_CRITICAL], left_out[STAGE_WARNING], left_out[STAGE_CLOSED],
                         quote, quote);
    }
    if (message->count == 0) {
        (void)buf_printf(&out, "[%s] Test: this webhook receives the cluster's incidents.",
                         message->cluster);
    }
    size_t len = 0;
    return buf_take(&out, &len);
}

char *alert_body_text(const struct alert_message *message)
{
    return write_text(message, "");
}

/* ---- JSON ---- */

char *alert_body_json(const struct alert_message *message, bool is_bare)
{
    char *text = write_text(message, "`");
    json_t *body = json_pack("{s:s}", "text", text);
    if (!is_bare) {
        json_t *records = json_array();
        struct ranked_item *ranked = rank_items(message);
        for (size_t i = 0; i < MIN(message->count, (size_t)RECORDS_MAX); i++) {
            (void)json_array_append_new(records, incident_show(ranked[i].item->incident));
        }
        mem_free(ranked);
        json_int_t omitted = (json_int_t)(message->count - json_array_size(records));
        (void)json_object_update_new(body, json_pack("{s:s,s:{s:[]},s:s,s:o,s:I}", "content", text,
                                                     "allowed_mentions", "parse", "cluster",
                                                     message->cluster, "incidents", records,
                                                     "omitted", omitted));
    }
    mem_free(text);
    return take_json(body);
}

/* ---- Alertmanager ---- */

static json_t *alert_of(const struct alert_message *message, const struct incident *incident,
                        enum problem_severity severity, uint64_t ends_ms, const char *remaining)
{
    json_t *shown = incident_show(incident);
    struct buf summary;
    buf_init(&summary, BODY_BYTES_MAX);
    put_summary(&summary, incident, false);
    put_remaining(&summary, remaining);
    char starts[TIME_TEXT_MAX], ends[TIME_TEXT_MAX];
    uint64_t lead_ms = (uint64_t)message->clock_lead_ms;
    uint64_t starts_ms = MIN(incident->since_ms, MIN(ends_ms, message->wall_ms));
    json_t *alert = json_pack(
        "{s:{s:s,s:s,s:s,s:s,s:s*,s:s},s:{s:s,s:s,s:s,s:s},s:s,s:s}", "labels", "alertname",
        incident->code, "severity", severity == SEVERITY_CRITICAL ? "critical" : "warning",
        "cluster", message->cluster, "kind", incident->kind, "namespace",
        text_at_or(shown, "subject.namespace", NULL), "name", text_at(shown, "subject.name"),
        "annotations", "summary", summary.data, "description", text_at(shown, "remedy"), "incident",
        text_at(shown, "id"), "nodes", incident->nodes, "startsAt",
        time_format_wall(starts_ms + lead_ms, starts), "endsAt",
        time_format_wall(ends_ms + lead_ms, ends));
    buf_deinit(&summary);
    json_decref(shown);
    return alert;
}

char *alert_body_alertmanager(const struct alert_message *message)
{
    json_t *ended = json_array();
    json_t *firing = json_array();
    uint64_t past_ms = message->wall_ms - CLOCK_MARGIN_MS;
    for (size_t i = 0; i < message->count; i++) {
        const struct alert_item *item = &message->items[i];
        const struct incident *incident = item->incident;
        if (item->told == STAGE_WARNING && incident->severity == SEVERITY_CRITICAL) {
            /* The severity is a label, so the warning is another alert. */
            (void)json_array_append_new(
                ended, alert_of(message, incident, SEVERITY_WARNING, past_ms, NULL));
        }
        bool ends = item->stage == STAGE_CLOSED;
        uint64_t ends_ms = ends ? MIN(incident->until_ms, past_ms) : message->wall_ms + FIRING_MS;
        (void)json_array_append_new(
            ends ? ended : firing,
            alert_of(message, incident, incident->severity, ends_ms, item->remaining));
    }
    if (message->count == 0) {
        const struct incident test = {.since_ms = message->wall_ms,
                                      .code = "SkeinTest",
                                      .kind = "Settings",
                                      .subject = "default",
                                      .message = "this webhook receives the cluster's incidents"};
        json_t *alert =
            alert_of(message, &test, SEVERITY_WARNING, message->wall_ms + TEST_FIRING_MS, NULL);
        (void)json_object_del(json_object_get(alert, "annotations"), "description");
        (void)json_array_append_new(firing, alert);
    }
    /* Two incidents of one problem have the same labels, and the later alert wins. */
    (void)json_array_extend(ended, firing);
    json_decref(firing);
    return take_json(ended);
}

char *alertmanager_url(const char *url)
{
    static const char path[] = "/api/v2/alerts";
    const char *query = url + strcspn(url, "?");
    size_t len = (size_t)(query - url);
    while (len > 0 && url[len - 1] == '/') {
        len--;
    }
    bool has_path = len > strlen(path) && memcmp(url + len - strlen(path), path, strlen(path)) == 0;
    return mem_printf("%.*s%s%s", (int)len, url, has_path ? "" : path, query);
}
