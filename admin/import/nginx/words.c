/*
 * Reads and converts the single arguments of nginx's directives.
 */
#include "admin/import/nginx/config.h"

#include <ctype.h>
#include <stdlib.h>

static const long long SECOND_MS = 1000;
static const long long DAY_MS = 86400000;

long long ngx_milliseconds(const char *text)
{
    static const char units[] = "yMwdhms";
    static const long long seconds[] = {31536000, 2592000, 604800, 86400, 3600, 60, 1};
    long long total = *text != '\0' ? 0 : -1;
    for (size_t parts = 0; *text != '\0'; parts++, text += strspn(text, " ")) {
        size_t digits = strspn(text, "0123456789");
        if (digits == 0 || digits > 10 || parts > 8) {
            return -1;
        }
        long long number = strtoll(text, NULL, 10);
        text += digits;
        const char *unit = strchr(units, *text != '\0' ? *text : 's');
        if (after(text, "ms") != NULL) {
            total += number;
            text += 2;
        } else if (unit == NULL || number * seconds[unit - units] > UINT32_MAX) {
            return -1;
        } else {
            total += number * seconds[unit - units] * SECOND_MS;
            text += *text != '\0';
        }
    }
    return total;
}

long long ngx_bytes(const char *text)
{
    size_t digits = strspn(text, "0123456789");
    int unit = draft_index(text + digits, " k m g  K M G");
    if (digits == 0 || unit < 0 || digits > (size_t)(18 - (3 * (unit % 4)))) {
        return -1;
    }
    return strtoll(text, NULL, 10) << (10 * (unit % 4));
}

json_t *ngx_duration(long long ms)
{
    ms = MAX(MIN(ms, 24 * DAY_MS), 1);
    return ms % SECOND_MS == 0 ? json_sprintf("%llds", ms / SECOND_MS) : json_sprintf("%lldms", ms);
}

const char *ngx_option(const struct nginx_directive *directive, const char *prefix)
{
    const char *value = NULL;
    for (size_t i = 1; i < directive->words.count && value == NULL; i++) {
        value = after(WORD(directive, i), prefix);
    }
    return value;
}

bool ngx_has_word(const struct nginx_directive *directive, size_t from, const char *words)
{
    for (size_t i = from; directive != NULL && i < directive->words.count; i++) {
        if (among(WORD(directive, i), words)) {
            return true;
        }
    }
    return false;
}

const char *ngx_unescape(struct config *config, const char *text)
{
    char *result = draft_new(&config->draft, strlen(text) + 1);
    for (char *out = result; *text != '\0'; out++, text++) {
        *out = *text;
        if (*text == '%' && isxdigit((unsigned char)text[1]) && isxdigit((unsigned char)text[2]) &&
            after(text, "%00") == NULL) {
            *out = (char)strtol((const char[]){text[1], text[2], '\0'}, NULL, 16);
            text += 2;
        }
    }
    return result;
}

size_t ngx_name_length(const char *text)
{
    size_t len = 0;
    while (isalnum((unsigned char)text[len]) || text[len] == '_') {
        len++;
    }
    return len;
}

const char *nginx_scan_variable(const char **cursor, size_t *ret_len)
{
    bool braced = (*cursor)[1] == '{';
    const char *name = *cursor + 1 + braced;
    size_t len = ngx_name_length(name);
    *ret_len = !braced || name[len] == '}' ? len : 0;
    *cursor = *ret_len > 0 ? name + len + braced : *cursor;
    return name;
}
