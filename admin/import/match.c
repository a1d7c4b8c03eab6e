/*
 * Regular expressions, networks and conditions for all translators; see the header.
 */
#include "admin/import/match.h"

#include <arpa/inet.h>
#include <ctype.h>

size_t expression_token_length(const char *at)
{
    if (after(at, "\\Q") != NULL) {
        const char *end = strstr(at, "\\E");
        return end != NULL ? (size_t)(end - at) + 2 : strlen(at);
    }
    if (*at == '\\') {
        return at[1] != '\0' ? 2 : 1;
    }
    if (*at == '{') {
        size_t len = 1 + strspn(at + 1, "0123456789,");
        return at[len] == '}' && isdigit((unsigned char)at[1]) ? len + 1 : 1;
    }
    if (*at != '[') {
        return 1;
    }
    size_t len = 1 + (at[1] == '^');
    for (len += at[len] == ']'; at[len] != '\0' && at[len] != ']'; len++) {
        const char *end = after(at + len, "[:") != NULL ? strstr(at + len, ":]") : NULL;
        len = end != NULL ? (size_t)(end - at) + 1 : len + (at[len] == '\\' && at[len + 1] != '\0');
    }
    return len + (at[len] != '\0');
}

bool expression_has_alternatives(const char *regex)
{
    int depth = 0;
    for (const char *at = regex; *at != '\0'; at += expression_token_length(at)) {
        depth += (*at == '(') - (*at == ')');
        if (*at == '|' && depth <= 0) {
            return true;
        }
    }
    return false;
}

const char *expression_prefix(struct draft *draft, const char **cursor, bool ignore_case)
{
    char *prefix = draft_new(draft, strlen(*cursor) + 1);
    const char *at = *cursor;
    size_t len = 0;
    while (*at != '\0' && strchr(".[()|^$*+?{", *at) == NULL) {
        size_t width = *at == '\\' ? 2 : 1;
        unsigned char byte = (unsigned char)at[width - 1];
        if ((isalnum(byte) && (width == 2 || (ignore_case && isalpha(byte)))) || byte == '\0' ||
            (at[width] != '\0' && strchr("*+?{", at[width]) != NULL)) {
            break;
        }
        prefix[len++] = (char)byte;
        at += width;
    }
    *cursor = at;
    return prefix;
}

const char *expression_quote(struct draft *draft, const char *text)
{
    char *quoted = draft_new(draft, 2 * strlen(text) + 1);
    for (char *out = quoted; *text != '\0'; *out++ = *text++) {
        if (strchr(EXPRESSION_SPECIAL, *text) != NULL) {
            *out++ = '\\';
        }
    }
    return quoted;
}

bool network_covers(const struct cidr *outer, const struct cidr *inner)
{
    return outer->len == inner->len && outer->bits <= inner->bits &&
           cidr_has(outer, inner->addr, inner->len);
}

json_t *network_json(const struct cidr *network, bool with_length)
{
    char text[INET6_ADDRSTRLEN] = "";
    (void)inet_ntop(network->len == 4 ? AF_INET : AF_INET6, network->addr, text, sizeof(text));
    return !with_length && network->bits == network->len * 8
               ? json_string(text)
               : json_sprintf("%s/%d", text, network->bits);
}

/* Recurses at most once per address bit. */
void network_subtract(struct draft *draft, json_t *out, struct cidr network, struct list holes,
                      bool with_length)
{
    struct list inside = {0};
    (void)draft_spend(draft, 64 + holes.count);
    for (size_t i = 0; i < holes.count; i++) {
        if (network_covers(holes.items[i], &network)) {
            return;
        }
        if (network_covers(&network, holes.items[i])) {
            draft_push(draft, &inside, holes.items[i]);
        }
    }
    if (inside.count == 0) {
        (void)json_array_append_new(out, network_json(&network, with_length));
    } else if (draft->budget > 0) {
        uint8_t bit = network.bits++;
        network_subtract(draft, out, network, inside, with_length);
        network.addr[bit / 8] |= (uint8_t)(0x80 >> (bit % 8));
        network_subtract(draft, out, network, inside, with_length);
    }
}

json_t *match_add_value(json_t *match, const char *list, const char *name, const char *type,
                        const char *value, bool ignore_case)
{
    json_t *condition = json_pack("{ss ss}", "name", name, "type", type);
    put(condition, "value", json_string(value));
    put(condition, "ignoreCase", ignore_case ? json_true() : NULL);
    (void)json_array_append_new(draft_array(match, list), condition);
    return condition;
}

void match_add_step(json_t *paths, const char *regex, const char *replace)
{
    (void)json_array_append_new(paths, json_pack("{ss ss*}", "match", regex, "replace", replace));
}
