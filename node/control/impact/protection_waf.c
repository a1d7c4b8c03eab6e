/*
 * The rules of protection_table.c for a Route's `waf`.
 */
#include "node/control/impact/protection_rules.h"

#include "proto/validate/route_waf.h"
#include "proto/validate/validate.h"
#include "proto/validate/waf_exclusion.h"

#include <string.h>

#define LIST(message, field) ((struct text_list){(message)->field, (message)->n_##field})

/* A WAF that only detects has no protection to lose, and one that stops blocking loses all. */
const char *rule_waf(const struct field_change *change)
{
    const Skein__Waf *after = field_pointer(&change->after);
    if (!waf_blocks(field_pointer(&change->before))) {
        return NULL;
    }
    return after != NULL && !waf_blocks(after) ? "would only detect, and no longer block"
                                               : rule_kept(change);
}

static uint64_t number_of(const struct field_change *change, const struct field_values *values)
{
    return values->count > 0 ? *(const uint32_t *)values->items : change->row->number;
}

const char *rule_not_lower(const struct field_change *change)
{
    return number_of(change, &change->after) < number_of(change, &change->before) ? "would be lower"
                                                                                  : NULL;
}

const char *rule_not_higher(const struct field_change *change)
{
    return number_of(change, &change->after) > number_of(change, &change->before)
               ? "would be higher"
               : NULL;
}

/* With Reject, a lower limit refuses more. With Partial, it inspects less. */
const char *rule_waf_body(const struct field_change *change)
{
    const Skein__Waf *after = change->after.message;
    return after->oversize == SKEIN__WAF__OVERSIZE__Partial ? rule_not_lower(change) : NULL;
}

const char *rule_waf_streams(const struct field_change *change)
{
    const Skein__Waf *before = change->before.message;
    const Skein__Waf *after = change->after.message;
    return text_list_is_within(LIST(after, stream_types), LIST(before, stream_types))
               ? NULL
               : "would leave more bodies uninspected";
}

static bool is_unparsed(const Skein__Waf *waf, const char *type)
{
    for (size_t i = 0; i < waf->n_allow_content_types; i++) {
        const Skein__WafContentType *item = waf->allow_content_types[i];
        if (item->type != NULL && strcmp(item->type, type) == 0) {
            return item->parser == SKEIN__WAF_CONTENT_TYPE__PARSER__None;
        }
    }
    return false;
}

const char *rule_waf_parsers(const struct field_change *change)
{
    const Skein__Waf *after = change->after.message;
    for (size_t i = 0; i < after->n_allow_content_types; i++) {
        const char *type = after->allow_content_types[i]->type;
        if (type != NULL && is_unparsed(after, type) &&
            !is_unparsed(change->before.message, type)) {
            return "would leave more bodies uninspected";
        }
    }
    return NULL;
}

/* Whether `wide` applies to every path and variable of `narrow`. */
static bool has_scope_of(const Skein__WafExclusion *wide, const Skein__WafExclusion *narrow)
{
    char outer[PATH_MAX_BYTES + 1], inner[PATH_MAX_BYTES + 1];
    if (wide->n_variables != 0 &&
        (narrow->n_variables == 0 ||
         !text_list_is_within(LIST(narrow, variables), LIST(wide, variables)))) {
        return false;
    }
    if (wide->path == NULL || narrow->path == NULL) {
        return wide->path == NULL;
    }
    if (path_canonical(wide->path, false, outer, NULL) != RC_OK ||
        path_canonical(narrow->path, false, inner, NULL) != RC_OK) {
        return false;
    }
    size_t len = strlen(outer);
    return strncmp(inner, outer, len) == 0 && (len == 1 || inner[len] == '\0' || inner[len] == '/');
}

static bool has_rules(const Skein__WafExclusion *exclusion, const char *range)
{
    uint32_t first, last, from, to;
    bool found = false;
    for (size_t i = 0; i < exclusion->n_rules && !found; i++) {
        found = waf_rule_range(range, &first, &last) &&
                waf_rule_range(exclusion->rules[i], &from, &to) && from <= first && last <= to;
    }
    return found;
}

static bool is_excluded(const Skein__Waf *waf, const Skein__WafExclusion *exclusion)
{
    bool covered[WAF_EXCLUSION_RULES_MAX + WAF_EXCLUSION_TAGS_MAX] = {false};
    size_t count = MIN(exclusion->n_rules + exclusion->n_tags, ARRAY_LEN(covered));
    for (size_t i = 0; i < waf->n_exclusions; i++) {
        const Skein__WafExclusion *old = waf->exclusions[i];
        bool applies = has_scope_of(old, exclusion);
        for (size_t j = 0; applies && j < count; j++) {
            covered[j] =
                covered[j] ||
                (j < exclusion->n_rules
                     ? has_rules(old, exclusion->rules[j])
                     : text_list_has(LIST(old, tags), exclusion->tags[j - exclusion->n_rules]));
        }
    }
    return memchr(covered, false, count) == NULL;
}

const char *rule_waf_exclusions(const struct field_change *change)
{
    const Skein__Waf *after = change->after.message;
    for (size_t i = 0; i < after->n_exclusions; i++) {
        if (!is_excluded(change->before.message, after->exclusions[i])) {
            return "would exclude more";
        }
    }
    return NULL;
}
