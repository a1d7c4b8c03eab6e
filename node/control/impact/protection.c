/*
 * Walks two specs along the rows of protection_table.c, and has the rules that fit many fields.
 */
#include "node/control/impact/protection_rules.h"

#include "node/base/cidr.h"
#include "node/base/mem.h"
#include "node/base/work_count.h"
#include "node/control/compile/admission.h"
#include "node/control/compile/compile_match.h"
#include "proto/codec/json.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

/* ---- lists and networks ---- */

bool text_list_has(struct text_list list, const char *text)
{
    work_count(list.count * (3 + strlen(text) / 32));
    for (size_t i = 0; i < list.count; i++) {
        if (strcmp(list.items[i], text) == 0) {
            return true;
        }
    }
    return false;
}

static bool lists_are_equal(struct text_list a, struct text_list b)
{
    bool are_equal = a.count == b.count;
    for (size_t i = 0; are_equal && i < a.count; i++) {
        are_equal = strcmp(a.items[i], b.items[i]) == 0;
    }
    return are_equal;
}

bool text_list_is_within(struct text_list part, struct text_list whole)
{
    for (size_t i = 0; i < part.count; i++) {
        bool is_in_place = i < whole.count && strcmp(part.items[i], whole.items[i]) == 0;
        if (!is_in_place && !text_list_has(whole, part.items[i])) {
            return false;
        }
    }
    return true;
}

struct addr network_address(const struct cidr *network)
{
    char text[INET6_ADDRSTRLEN] = "";
    struct addr addr = {0};
    (void)inet_ntop(network->len == 4 ? AF_INET : AF_INET6, network->addr, text, sizeof(text));
    return addr_parse_ip(text, strlen(text), &addr) == RC_OK ? addr : (struct addr){0};
}

void network_advance(struct cidr *network)
{
    for (int bit = network->bits - 1; bit >= 0; bit--) { /* adds 1 to the prefix */
        uint8_t mask = (uint8_t)(0x80 >> bit % 8);
        network->addr[bit / 8] ^= mask;
        if ((network->addr[bit / 8] & mask) != 0) {
            break;
        }
    }
}

enum { SET_ALLOW, SET_ALSO, SET_DENY, FILTER_SETS };
enum { STEPS_MAX = 32768 }; /* enough for any fields without address lists */

/* An empty list gives NULL. Returns false if an AddressList is missing. */
static bool compile_filter(const struct network_filter *filter, struct cidr_set **sets)
{
    const struct text_list lists[] = {filter->allow, filter->also, filter->deny};
    bool is_complete = true;
    for (size_t i = 0; i < FILTER_SETS; i++) {
        work_count(100 * lists[i].count);
        is_complete &= lists[i].count == 0 ||
                       cidr_set_compile((const char *const *)lists[i].items, lists[i].count,
                                        filter->owner, &sets[i], NULL) == RC_OK;
    }
    return is_complete;
}

static bool have_same_namespace(const char *a, const char *b)
{
    return a == b || (a != NULL && b != NULL && admission_same_namespace(a, b));
}

bool network_filter_widens(struct network_filter before, struct network_filter after)
{
    /* This needs no AddressList, which may not be stored yet. */
    if (lists_are_equal(before.allow, after.allow) &&
        (before.also.count == 0 || lists_are_equal(before.also, after.also)) &&
        lists_are_equal(before.deny, after.deny) &&
        have_same_namespace(before.owner, after.owner)) {
        return false;
    }
    struct cidr_set *old[FILTER_SETS] = {0};
    struct cidr_set *next[FILTER_SETS] = {0};
    bool widens = !compile_filter(&before, old) || !compile_filter(&after, next);
    for (size_t i = 0; !widens && i < FILTER_SETS; i++) { /* each way to fail `before` */
        struct cidr_query query = {.in = {next[SET_ALLOW], next[SET_ALSO]},
                                   .out = {next[SET_DENY]}};
        (i == SET_DENY ? query.in : query.out)[CIDR_QUERY_SETS - 1] = old[i];
        widens = old[i] != NULL && cidr_query_has_match(&query, STEPS_MAX);
    }
    for (size_t i = 0; i < FILTER_SETS; i++) {
        cidr_set_free(old[i]);
        cidr_set_free(next[i]);
    }
    return widens;
}

bool networks_grow(const struct field_change *change, struct text_list before,
                   struct text_list after)
{
    const char *const *ids = change->query->ids;
    return network_filter_widens((struct network_filter){.deny = after, .owner = ids[1]},
                                 (struct network_filter){.deny = before, .owner = ids[0]});
}

bool networks_cover_family(const char *owner, struct text_list list)
{
    char *const all[] = {unconst("0.0.0.0/0"), unconst("::/0")};
    const struct network_filter outside = {.deny = list, .owner = owner};
    return !network_filter_widens((struct network_filter){.deny = {all, 1}}, outside) ||
           !network_filter_widens((struct network_filter){.deny = {all + 1, 1}}, outside);
}

/* ---- the walk ---- */

static struct field_values values_of(const ProtobufCMessage *message, const char *name)
{
    struct field_values values = {.message = message};
    values.items = message_field_values(
        message, protobuf_c_message_descriptor_get_field_by_name(message->descriptor, name),
        &values.count);
    return values;
}

const void *field_pointer(const struct field_values *values)
{
    return values->count > 0 ? *(const void *const *)values->items : NULL;
}

static enum warning_kind warning_of(const struct field_change *change, const char *field)
{
    if (change->row->loss == LOSS_TRAFFIC) {
        return WARNING_TRAFFIC;
    }
    enum warning_kind kind = protection_warning_kind(change, field);
    bool is_list = kind == WARNING_BLOCK_LIST || kind == WARNING_ALLOW_LIST;
    if (is_list && values_of(change->after.message, field).count == 0) {
        return WARNING_ADDRESS_RULE;
    }
    return kind;
}

static void report(const struct field_change *change, const char *field, const char *words)
{
    char name[JSON_NAME_MAX];
    const ProtobufCFieldDescriptor *descriptor =
        protobuf_c_message_descriptor_get_field_by_name(change->row->type, field);
    char *path = mem_printf("%s.%s", change->path, json_field_name(descriptor, name));
    const struct field_loss lost = {change->row->loss, warning_of(change, field), path, words,
                                    field_change_is_stated(change, descriptor)};
    work_count(500);
    change->query->report(change->query->context, &lost);
    mem_free(path);
}

static bool is_compared(const struct protection_query *query, const struct protection_row *row)
{
    return !query->access_only || row->loss == LOSS_ACCESS ||
           row->type == &skein__waf__descriptor ||
           (query->is_undo && row->rule == rule_rate_limits);
}

static void compare_messages(const struct protection_query *query,
                             const struct field_change *parent, const char *path,
                             const ProtobufCMessage *before, const ProtobufCMessage *after)
{
    if (before == after) {
        return;
    }
    const ProtobufCMessageDescriptor *type = (before != NULL ? before : after)->descriptor;
    work_count(protection_row_count);
    ProtobufCMessage *defaults = NULL;
    if (before == NULL || after == NULL) {
        defaults = mem_new(type->sizeof_message);
        protobuf_c_message_init(type, defaults);
    }
    for (size_t i = 0; i < protection_row_count; i++) {
        const struct protection_row *row = &protection_rows[i];
        if (row->type != type || row->rule == NULL || !is_compared(query, row)) {
            continue;
        }
        const struct field_change change = {
            .query = query,
            .parent = parent,
            .row = row,
            .field = protobuf_c_message_descriptor_get_field_by_name(type, row->fields),
            .path = path,
            .before = values_of(before != NULL ? before : defaults, row->fields),
            .after = values_of(after != NULL ? after : defaults, row->fields),
        };
        work_count(80);
        const char *words = row->rule(&change);
        if (words != NULL) {
            report(&change, row->fields, words);
        }
    }
    mem_free(defaults);
}

void protection_descend(const struct field_change *change, const void *before, const void *after)
{
    char name[JSON_NAME_MAX];
    char path[FIELD_PATH_SIZE];
    if (before != after) {
        (void)snprintf(path, sizeof(path), "%s.%s", change->path,
                       json_field_name(change->field, name));
        compare_messages(change->query, change, path, before, after);
    }
}

/* A shallow copy of a route's spec with the values that it inherits. */
struct effective_route {
    Skein__RouteSpec spec;
    Skein__RouteLimits limits;
};

static const ProtobufCMessage *inherit(const ProtobufCMessage *message,
                                       const Skein__SettingsSpec *settings,
                                       struct effective_route *out)
{
    if (message == NULL || settings == NULL ||
        message->descriptor != &skein__route_spec__descriptor) {
        return message;
    }
    Skein__RouteSpec *spec = &out->spec;
    *spec = *(const Skein__RouteSpec *)message;
    spec->hsts = spec->hsts != NULL ? spec->hsts : settings->hsts;
    if (!spec->has_forwarded) {
        spec->has_forwarded = settings->has_forwarded;
        spec->forwarded = settings->forwarded;
    }
    out->limits =
        spec->limits != NULL ? *spec->limits : (Skein__RouteLimits)SKEIN__ROUTE_LIMITS__INIT;
    spec->limits = &out->limits;
    if (!out->limits.has_body_bytes && settings->limits != NULL) {
        out->limits.has_body_bytes = settings->limits->has_body_bytes;
        out->limits.body_bytes = settings->limits->body_bytes;
    }
    return &spec->base;
}

void protection_compare(const struct protection_query *query, const ProtobufCMessage *before,
                        const ProtobufCMessage *after)
{
    struct effective_route storage[2];
    const Skein__RouteSpec *next = (const void *)after;
    if (after != NULL && after->descriptor == &skein__route_spec__descriptor &&
        (route_action_of(next) == ROUTE_REFUSES ||
         (query->access_only && !route_serves_content(next)))) {
        return;
    }
    compare_messages(query, NULL, "spec", inherit(before, query->settings, &storage[0]),
                     inherit(after, query->settings, &storage[1]));
}

bool route_restricts_access(const Skein__RouteSpec *spec, const Skein__SettingsSpec *settings)
{
    return route_restrictions(&spec->base, settings, IGNORED_BY_MOVES) != 0;
}

bool route_lacks_restriction(const ProtobufCMessage *from, const ProtobufCMessage *to,
                             const Skein__SettingsSpec *settings)
{
    unsigned kept = route_restrictions(to, settings, 0);
    return route_restrictions(from, settings,
                              kept | IGNORED_BY_MOVES | RESTRICTS_OPTIONAL_CERTIFICATE) != 0;
}

bool route_limits_requests(const Skein__RouteSpec *spec)
{
    return (route_restrictions(&spec->base, NULL, 0) & RESTRICTS_RATE) != 0;
}

bool route_matches_all(const Skein__RouteSpec *spec)
{
    return !route_needs_matcher(spec) && compile_path_type(spec) == PATH_PREFIX &&
           (spec->path == NULL || strcmp(spec->path, "/") == 0);
}

bool route_is_default_denial(const Skein__RouteSpec *spec)
{
    return spec->respond != NULL && route_action_of(spec) == ROUTE_REFUSES &&
           route_matches_all(spec);
}

/* ---- rules ---- */

const char *rule_nested(const struct field_change *change)
{
    protection_descend(change, field_pointer(&change->before), field_pointer(&change->after));
    return NULL;
}

const char *rule_if_both(const struct field_change *change)
{
    return change->before.count > 0 && change->after.count > 0 ? rule_nested(change) : NULL;
}

const char *rule_kept(const struct field_change *change)
{
    if (change->after.count < change->before.count) {
        return change->after.count == 0 ? REMOVED_TEXT : "would lose an entry";
    }
    if (change->query->is_undo && change->before.count > 0 &&
        strcmp(change->row->fields, "crl") == 0 &&
        strcmp(field_pointer(&change->before), field_pointer(&change->after)) != 0) {
        return "would be an earlier one";
    }
    bool is_message = change->field->type == PROTOBUF_C_TYPE_MESSAGE;
    return change->before.count > 0 && is_message ? rule_nested(change) : NULL;
}

static bool is_on(const struct field_change *change, const struct field_values *values)
{
    return values->count > 0 ? *(const protobuf_c_boolean *)values->items != 0
                             : change->row->number != 0;
}

const char *rule_stays_on(const struct field_change *change)
{
    return is_on(change, &change->before) && !is_on(change, &change->after) ? "would be turned off"
                                                                            : NULL;
}

const char *rule_stays_off(const struct field_change *change)
{
    return !is_on(change, &change->before) && is_on(change, &change->after) ? "would be turned on"
                                                                            : NULL;
}

const char *rule_unchanged(const struct field_change *change)
{
    const char *words = rule_stays_on(change);
    return words != NULL ? words : rule_stays_off(change);
}

/* Counts the spaces before the value's name. A value of a newer version is the strictest. */
static size_t rank_of(const struct field_change *change, const struct field_values *values)
{
    bool is_forwarded = change->field->descriptor == &skein__forwarded_policy__descriptor;
    int unset = is_forwarded ? SKEIN__FORWARDED_POLICY__Trusted : 0;
    const ProtobufCEnumValue *value = protobuf_c_enum_descriptor_get_value(
        change->field->descriptor, values->count > 0 ? *(const int *)values->items : unset);
    size_t rank = 0;
    for (const char *at = change->row->text; value != NULL && *at != '\0';) {
        size_t len = strcspn(at, " =");
        if (strlen(value->name) == len && strncmp(at, value->name, len) == 0) {
            return rank;
        }
        rank += at[len] == ' ';
        at += len + (at[len] != '\0');
    }
    return 0;
}

const char *rule_ranked(const struct field_change *change)
{
    return rank_of(change, &change->after) > rank_of(change, &change->before) ? WEAKER_TEXT : NULL;
}

static uint64_t limit_of(const struct field_change *change, const struct field_values *values)
{
    if (values->count == 0) {
        return change->row->number;
    }
    if (change->field->type == PROTOBUF_C_TYPE_MESSAGE) {
        return ((const Skein__Duration *)field_pointer(values))->ms;
    }
    return change->field->type == PROTOBUF_C_TYPE_UINT64 ? *(const uint64_t *)values->items
                                                         : *(const uint32_t *)values->items;
}

const char *rule_limit(const struct field_change *change)
{
    uint64_t before = limit_of(change, &change->before);
    uint64_t after = limit_of(change, &change->after);
    if (before == 0 || (after != 0 && after / LIMIT_FACTOR < before)) {
        return NULL;
    }
    return after == 0 || change->after.count == 0 ? REMOVED_TEXT : "would grow tenfold or more";
}

static struct text_list list_of(struct field_values values)
{
    return (struct text_list){values.items, values.count};
}

const char *rule_allow_list(const struct field_change *change)
{
    if (change->before.count == 0 || text_list_has(list_of(change->before), "*")) {
        return NULL;
    }
    if (change->after.count == 0) {
        return REMOVED_TEXT;
    }
    return text_list_is_within(list_of(change->after), list_of(change->before))
               ? NULL
               : "would accept more";
}

static struct network_filter filter_of(const struct field_change *change,
                                       const struct field_values *values)
{
    return (struct network_filter){.allow = list_of(*values),
                                   .deny = list_of(values_of(values->message, change->row->text)),
                                   .owner = change->query->ids[values == &change->after]};
}

const char *rule_allow_nets(const struct field_change *change)
{
    struct network_filter before = filter_of(change, &change->before);
    struct network_filter after = filter_of(change, &change->after);
    if (change->row->type == &skein__route_spec__descriptor) {
        const Skein__RequestMatch *match = ((const Skein__RouteSpec *)change->after.message)->match;
        if (match != NULL) { /* other clients do not reach the route */
            after.also = (struct text_list){match->clients, match->n_clients};
        }
    }
    if (!network_filter_widens(before, after)) {
        return NULL;
    }
    /* The two lists have different kinds of warning, so neither may hide the other. */
    const struct network_filter allowed = {.allow = before.allow, .owner = before.owner};
    const struct network_filter denied = {.deny = before.deny, .owner = before.owner};
    bool allows_more = network_filter_widens(allowed, after);
    if (allows_more) {
        report(change, change->row->fields,
               after.allow.count == 0 ? REMOVED_TEXT : "would allow more addresses");
    }
    if (!allows_more || (denied.deny.count > 0 && network_filter_widens(denied, after))) {
        report(change, change->row->text,
               after.deny.count == 0 ? REMOVED_TEXT : "would no longer cover some addresses");
    }
    return NULL;
}

const char *rule_exempt_nets(const struct field_change *change)
{
    return networks_grow(change, list_of(change->before), list_of(change->after))
               ? "would cover more addresses"
               : NULL;
}

const char *rule_deny_nets(const struct field_change *change)
{
    if (!networks_grow(change, list_of(change->after), list_of(change->before))) {
        return NULL;
    }
    return change->after.count == 0 ? REMOVED_TEXT : "would no longer cover some addresses";
}

const char *rule_deny_all(const struct field_change *change)
{
    return networks_cover_family(NULL, list_of(change->after)) &&
                   !networks_cover_family(NULL, list_of(change->before))
               ? "would cover every IPv4 or IPv6 address"
               : NULL;
}
