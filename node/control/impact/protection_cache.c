/*
 * The rules of protection_table.c for the response cache.
 */
#include "node/control/impact/protection_rules.h"

#include <string.h>
#include <strings.h>

/* Whether `list` has a name that `other` lacks. */
static bool has_more_names(const struct field_values *list, const struct field_values *other,
                           int (*compare)(const char *, const char *))
{
    char *const *names = list->items;
    char *const *others = other->items;
    for (size_t i = 0; i < list->count; i++) {
        bool found = false;
        for (size_t j = 0; j < other->count && !found; j++) {
            found = compare(names[i], others[j]) == 0;
        }
        if (!found) {
            return true;
        }
    }
    return false;
}

#define SHARING_TEXT ", so clients could get each other's responses"

const char *rule_key_headers(const struct field_change *change)
{
    return has_more_names(&change->before, &change->after, strcasecmp)
               ? "would lose a header" SHARING_TEXT
               : NULL;
}

const char *rule_key_cookies(const struct field_change *change)
{
    return has_more_names(&change->before, &change->after, strcmp)
               ? "would lose a cookie" SHARING_TEXT
               : NULL;
}

const char *rule_ignored_headers(const struct field_change *change)
{
    return has_more_names(&change->after, &change->before, strcasecmp)
               ? "would take a header out of the key" SHARING_TEXT
               : NULL;
}

/* Unlike in rule_limit, 0 is the strictest value. */
const char *rule_cache_quota(const struct field_change *change)
{
    if (change->before.count == 0 || change->after.count == 0) {
        return change->before.count != 0 ? REMOVED_TEXT : NULL;
    }
    uint64_t before = *(const uint64_t *)change->before.items;
    uint64_t after = *(const uint64_t *)change->after.items;
    return before != 0 && after / LIMIT_FACTOR >= before ? "would grow tenfold or more" : NULL;
}
