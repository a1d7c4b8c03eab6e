/*
 * Splits a Cookie field into its pairs.
 */
#include "node/http/cookie.h"

#include <string.h>

bool cookie_next(struct template_value text, size_t *cursor, struct cookie *ret_cookie)
{
    size_t at = *cursor;
    while (at < text.len && (text.at[at] == ';' || text.at[at] == ' ' || text.at[at] == '\t')) {
        at++;
    }
    if (at == text.len) {
        return false;
    }
    const char *end = memchr(text.at + at, ';', text.len - at);
    size_t stop = end != NULL ? (size_t)(end - text.at) : text.len;
    *cursor = stop;
    while (text.at[stop - 1] == ' ' || text.at[stop - 1] == '\t') {
        stop--;
    }
    struct template_value pair = {.at = text.at + at, .len = stop - at};
    const char *equals = memchr(pair.at, '=', pair.len);
    size_t name_len = equals != NULL ? (size_t)(equals - pair.at) : 0;
    *ret_cookie = (struct cookie){
        .pair = pair,
        .name = {.at = pair.at, .len = name_len},
        .value = {.at = equals != NULL ? equals + 1 : pair.at,
                  .len = equals != NULL ? pair.len - name_len - 1 : pair.len},
    };
    return true;
}
