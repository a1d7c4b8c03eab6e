/*
 * Translates the parts of a RequestMatch, for a Route's `match` and for a header edit's `when`.
 */
#include "node/proxy/api/proxy_match.h"

size_t proxy_condition_count(const Skein__RequestMatch *match)
{
    return match->n_headers + match->n_query + match->n_cookies + match->n_values;
}

static struct proxy_condition condition_of(const Skein__ValueMatch *from, enum proxy_source source)
{
    static const enum proxy_comparison comparisons[] = {
        [SKEIN__VALUE_MATCH__TYPE__Exact] = PROXY_EQUALS,
        [SKEIN__VALUE_MATCH__TYPE__Prefix] = PROXY_STARTS_WITH,
        [SKEIN__VALUE_MATCH__TYPE__Suffix] = PROXY_ENDS_WITH,
        [SKEIN__VALUE_MATCH__TYPE__Contains] = PROXY_CONTAINS,
        [SKEIN__VALUE_MATCH__TYPE__Regex] = PROXY_MATCHES_REGEX,
        [SKEIN__VALUE_MATCH__TYPE__Present] = PROXY_IS_PRESENT,
    };
    bool known = (size_t)from->type < ARRAY_LEN(comparisons);
    return (struct proxy_condition){
        .source = source,
        .comparison = known ? comparisons[from->type] : PROXY_UNKNOWN_COMPARISON,
        .name = from->name != NULL ? from->name : "",
        .value = from->value != NULL ? from->value : "",
        .ignore_case = from->ignore_case != 0,
        .invert = from->invert != 0,
    };
}

struct proxy_condition proxy_condition_at(const Skein__RequestMatch *match, size_t index)
{
    if (index < match->n_headers) {
        return condition_of(match->headers[index], PROXY_IN_HEADER);
    }
    index -= match->n_headers;
    if (index < match->n_query) {
        return condition_of(match->query[index], PROXY_IN_QUERY);
    }
    index -= match->n_query;
    return index < match->n_cookies
               ? condition_of(match->cookies[index], PROXY_IN_COOKIE)
               : condition_of(match->values[index - match->n_cookies], PROXY_IN_TEMPLATE);
}

struct proxy_path_step proxy_step_of(const Skein__Replacement *from)
{
    return (struct proxy_path_step){from->match != NULL ? from->match : "", from->replace};
}
