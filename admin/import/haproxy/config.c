/*
 * Splits haproxy.cfg into sections, lines and words, and looks up settings.
 */
#include "admin/import/haproxy/config.h"

#include "proto/codec/utf8.h"

#include <ctype.h>
#include <stdlib.h>

enum { LINE_BYTES_MAX = 16384, DEFAULTS_DEPTH_MAX = 8 };

size_t hap_position(const struct line *line, size_t from, const char *words)
{
    while (line != NULL && from < line->words.count && !among(word(line, from), words)) {
        from++;
    }
    return from;
}

const char *hap_option(const struct line *line, size_t from, const char *name)
{
    return word(line, hap_position(line, from, name) + 1);
}

const char *hap_take(const struct line *line, size_t idx)
{
    if (line != NULL && line->taken != NULL && idx < line->words.count) {
        line->taken[idx] = true;
    }
    return word(line, idx);
}

const struct line *hap_take_all(const struct line *line)
{
    if (line != NULL && line->taken != NULL) {
        memset(line->taken, true, line->words.count);
    }
    return line;
}

const char *hap_take_option(const struct line *line, size_t from, const char *name)
{
    size_t at = hap_position(line, from, name);
    (void)hap_take(line, at);
    return hap_take(line, at + 1);
}

void hap_append(struct config *config, struct list *to, const struct list *from)
{
    for (size_t i = 0; from != NULL && i < from->count; i++) {
        hap_push(config, to, from->items[i]);
    }
}

struct line *hap_line(struct config *config, const struct line *origin, const char *const *words)
{
    struct line *line = hap_new(config, sizeof(*line));
    line->file = origin->file;
    line->number = origin->number;
    line->variable = origin->variable;
    for (; *words != NULL; words++) {
        hap_push(config, &line->words, unconst(*words));
    }
    return line;
}

struct section *hap_section(struct config *config, const char *kind, const char *name)
{
    return hap_find(config->named, name != NULL ? hap_printf(config, "%s %s", kind, name) : kind);
}

bool hap_mentions(struct config *config, const struct section *section, const char *text)
{
    for (const struct section *up = section; up != NULL; up = up->defaults) {
        for (size_t i = 0; i < up->lines.count; i++) {
            const struct line *line = up->lines.items[i];
            for (size_t at = 1; at < line->words.count && hap_spend(config, 1); at++) {
                if (!same(word(line, 0), "stick-table") && strstr(word(line, at), text) != NULL) {
                    return true;
                }
            }
        }
    }
    return false;
}

const char *hap_between(struct config *config, const char *text, const char *head, const char *tail)
{
    text = after(text, head);
    if (text == NULL || strlen(text) < strlen(tail)) {
        return NULL;
    }
    size_t len = strlen(text) - strlen(tail);
    return same(text + len, tail) ? hap_printf(config, "%.*s", (int)len, text) : NULL;
}

#define UNITS "us ms s m min h d"

bool hap_is_duration(const char *text)
{
    const char *suffix = text + strspn(text, "0123456789");
    return suffix != text && (*suffix == '\0' || among(suffix, UNITS));
}

json_t *hap_duration(struct config *config, const struct line *line, const char *text)
{
    static const double unit_ms[] = {0.001, 1, 1000, 60000, 60000, 3600000, 86400000};
    const char *suffix = text + strspn(text, "0123456789");
    if (!hap_is_duration(text)) {
        LOST(config, line, "\"%s\" is not a duration such as 5s", text);
        return NULL;
    }
    double ms = strtod(text, NULL) * unit_ms[*suffix == '\0' ? 1 : hap_index(suffix, UNITS)];
    if (ms <= 0 || ms > INT32_MAX) {
        return json_string("24d"); /* 0 means no limit */
    }
    return import_duration(MAX((long)ms, 1L));
}

long hap_read_ms(struct config *config, const struct line *line, const char *text)
{
    return import_milliseconds(hap_keep(config, hap_duration(config, line, text)));
}

json_t *hap_timeout(struct config *config, const struct section *section, const char *key)
{
    const struct line *line = hap_setting(section, key);
    return line != NULL ? hap_duration(config, line, word(line, 2)) : NULL;
}

struct line *hap_setting(const struct section *section, const char *key)
{
    for (; section != NULL; section = section->defaults) {
        struct line *line = hap_find(section->settings, key);
        if (line != NULL) {
            line->used = true;
            return among(word(line, 0), "no enabled") ? NULL : line;
        }
    }
    return NULL;
}

const char *hap_getenv(struct config *config, const struct line *line, const char *name)
{
    const char *value = json_string_value(json_object_get(config->environment, name));
    NOTE(config, line, "the environment variable %s is %s", name,
         value != NULL ? "replaced by its value" : "not set");
    return value;
}

bool hap_is_http(const struct section *section)
{
    return hap_applies_http(section) || (section != NULL && section->was_tcp);
}

bool hap_applies_http(const struct section *section)
{
    return same(word(hap_setting(section, "mode"), 1), "http");
}

/* Reads the escape sequence after a backslash. An unknown one keeps the backslash. */
static char unescape(const char **cursor, char quote)
{
    const char *at = *cursor;
    if (*at != '\0' && strchr(quote == '"' ? " #\\'\"$rnt" : " #\\'\"rnt", *at) != NULL) {
        (*cursor)++;
        return (char)(*at == 'r' ? '\r' : *at == 'n' ? '\n' : *at == 't' ? '\t' : *at);
    }
    if (*at == 'x' && isxdigit((unsigned char)at[1]) && isxdigit((unsigned char)at[2])) {
        *cursor += 3;
        return (char)strtol((char[]){at[1], at[2], '\0'}, NULL, 16);
    }
    return '\\';
}

/* Reads NAME, {NAME} or {NAME-default} after a dollar sign. An unset variable stays as it is. */
static const char *expand(struct config *config, struct line *line, const char **cursor)
{
    bool braced = **cursor == '{';
    const char *start = *cursor + braced;
    const char *end = start;
    while (isalnum((unsigned char)*end) || *end == '_') {
        end++;
    }
    if (!braced && (end == start || isdigit((unsigned char)*start))) {
        return "$";
    }
    const char *name = hap_printf(config, "%.*s", (int)(end - start), start);
    if (*name == '\0') { /* such as ${.LINE}, which only HAProxy knows */
        line->variable = true;
        return "$";
    }
    const char *value = hap_getenv(config, line, name);
    if (braced && *end == '-') {
        size_t len = strcspn(++end, "}");
        value = value != NULL ? value : hap_printf(config, "%.*s", (int)len, end);
        end += len;
    }
    if (value == NULL || (braced && *end != '}')) {
        line->variable = true;
        return "$";
    }
    *cursor = end + braced;
    return value;
}

/* HAProxy expands variables in an address even without quotes. */
static bool expects_address(const struct line *line)
{
    return hap_index(word(line, 0), "bind server server-template") + 1 == (int)line->words.count &&
           line->words.count > 0;
}

static bool split_words(struct config *config, struct line *line, const char *at)
{
    char start[LINE_BYTES_MAX + 1];
    for (at += strspn(at, " \t"); *at != '\0' && *at != '#'; at += strspn(at, " \t")) {
        char *out = start;
        char quote = '\0';
        while (*at != '\0' && (quote != '\0' || strchr(" \t#", *at) == NULL)) {
            char byte = *at++;
            if (byte == quote) {
                quote = '\0';
            } else if (quote == '\0' && (byte == '"' || byte == '\'')) {
                quote = byte;
            } else if (byte == '\\' && quote != '\'') {
                bool is_hex = *at == 'x';
                *out = unescape(&at, quote);
                if (is_hex && (*out == '\0' || (*out == '\\' && at[-1] == '\\'))) {
                    LOST(config, line, "\\x needs two hexadecimal digits other than 00");
                    return false;
                }
                out++;
            } else if (byte == '$' && (quote == '"' || expects_address(line))) {
                const char *value = expand(config, line, &at);
                if ((size_t)(out - start) + strlen(value) + strlen(at) > LINE_BYTES_MAX) {
                    LOST(config, line, "with its variables, the line has more than %d bytes",
                         LINE_BYTES_MAX);
                    return false;
                }
                out = stpcpy(out, value);
            } else {
                *out++ = byte;
            }
        }
        *out = '\0';
        if (quote != '\0' || !utf8_is_valid(start, strlen(start))) {
            LOST(config, line, "%s",
                 quote != '\0' ? "a quote is not closed" : "the line is not UTF-8");
            return false;
        }
        if (strstr(start, "\xc2\xa0") != NULL) {
            LOST(config, line, "the line has a no-break space; replace it with a space");
            return false;
        }
        hap_push(config, &line->words, hap_printf(config, "%s", start));
    }
    return true;
}

/* Versions before 1.6 accept an address after the name of a frontend. */
static bool is_valid_head(const struct line *line)
{
    size_t count = line->words.count;
    if (!among(word(line, 0), "frontend listen backend")) {
        return true;
    }
    return count == 2 || (count == 4 && same(word(line, 2), "from")) ||
           (count == 3 && !same(word(line, 0), "backend") && strchr(word(line, 2), ':') != NULL);
}

/* Rewrites obsolete spellings, so that the translators see only the current ones. */
static void modernize(struct config *config, struct line *line)
{
    static const char *const spellings[][3] = {{"contimeout", "timeout", "connect"},
                                               {"clitimeout", "timeout", "client"},
                                               {"srvtimeout", "timeout", "server"},
                                               {"redispatch", "option", "redispatch"},
                                               {"redisp", "option", "redispatch"}};
    if (same(word(line, 0), "default")) { /* restores the built-in value, which is off */
        line->words.items[0] = unconst("no");
    }
    size_t at = same(word(line, 0), "timeout");
    for (size_t i = 0; i < ARRAY_LEN(spellings); i++) {
        if (same(word(line, at), spellings[i][0])) {
            struct list words = {0};
            hap_push(config, &words, unconst(spellings[i][1]));
            hap_push(config, &words, unconst(spellings[i][2]));
            for (size_t j = at + 1; j < line->words.count; j++) {
                hap_push(config, &words, line->words.items[j]);
            }
            line->words = words;
            return;
        }
    }
}

static void change_environment(struct config *config, struct line *line)
{
    const char *keyword = word(line, 0);
    if (line->variable) {
        return;
    }
    if (among(keyword, "setenv presetenv") && line->words.count == 3) {
        line->used = true;
        if (*keyword == 's' || json_object_get(config->environment, word(line, 1)) == NULL) {
            put(config->environment, word(line, 1), json_string(word(line, 2)));
        }
    } else if (among(keyword, "unsetenv resetenv")) {
        line->used = true;
        json_t *kept = *keyword == 'r' ? hap_keep(config, json_object()) : config->environment;
        for (size_t i = 1; i < line->words.count; i++) {
            if (*keyword == 'r') {
                put(kept, hap_take(line, i),
                    json_incref(json_object_get(config->environment, word(line, i))));
            } else {
                (void)json_object_del(kept, hap_take(line, i));
            }
        }
        config->environment = kept;
    }
}

/* `defaults` maps names to defaults sections, and "" to the latest one. */
static bool open_section(struct config *config, struct line *line, json_t *defaults)
{
    struct section *section = hap_new(config, sizeof(*section));
    section->head = line;
    section->settings = hap_keep(config, json_object());
    section->acls = hap_keep(config, json_object());
    section->emitted = hap_keep(config, json_object());
    hap_push(config, &config->sections, section);
    const char *parent = hap_option(line, 1, "from");
    bool is_defaults = same(word(line, 0), "defaults");
    if (!is_valid_head(line)) {
        LOST(config, line, "expected \"%s NAME\" or \"%s NAME from DEFAULTS\"", word(line, 0),
             word(line, 0));
        return false;
    }
    if (*parent != '\0' || !is_defaults) {
        section->defaults = hap_find(defaults, parent);
    }
    size_t depth = 0;
    for (const struct section *up = section->defaults; up != NULL; up = up->defaults) {
        depth++;
    }
    if ((*parent != '\0' && depth == 0) || depth > DEFAULTS_DEPTH_MAX) {
        LOST(config, line, "defaults \"%s\" is undefined or more than %d levels deep", parent,
             DEFAULTS_DEPTH_MAX);
        return false;
    }
    if (is_defaults) {
        draft_map_set(defaults, "", section);
        draft_map_set(defaults, word(line, 1), section);
    } else if (among(word(line, 0), "backend listen")) {
        if (hap_find(config->backends, word(line, 1)) != NULL) {
            LOST(config, line, "backend %s is defined twice", word(line, 1));
            return false;
        }
        draft_map_set(config->backends, word(line, 1), section);
    } else if (hap_section(config, word(line, 0), word(line, 1)) == NULL) {
        draft_map_set(config->named, hap_printf(config, "%s %s", word(line, 0), word(line, 1)),
                      section);
        draft_map_set(config->named, word(line, 0), section);
    }
    return true;
}

static bool add_line(struct config *config, struct line *line, json_t *defaults)
{
    modernize(config, line);
    line->taken = hap_new(config, line->words.count);
    const char *keyword = word(line, 0);
    if (among(keyword, "global defaults frontend backend listen userlist peers resolvers mailers "
                       "cache program ring http-errors fcgi-app log-forward crt-store traces acme "
                       "log-profile")) {
        return open_section(config, line, defaults);
    }
    if (*keyword == '{' || *keyword == '<') {
        LOST(config, line, "%s: render the template before the import", keyword);
        return false;
    }
    struct section *section =
        config->sections.count > 0 ? config->sections.items[config->sections.count - 1] : NULL;
    if (section == NULL || section->head->file != line->file) {
        LOST(config, line, "%s is outside of any section", keyword);
        return false;
    }
    hap_push(config, &section->lines, line);
    if (same(keyword, "acl")) {
        hap_push(config, hap_group(config, section->acls, word(line, 1)), line);
        return true;
    }
    change_environment(config, line);
    size_t first = same(keyword, "no");
    draft_map_set(section->settings, same(keyword, "enabled") ? "disabled" : word(line, first),
                  line);
    draft_map_set(section->settings,
                  hap_printf(config, "%s %s", word(line, first), word(line, first + 1)), line);
    return true;
}

void hap_read_environment(struct config *config)
{
    for (char *const *entry = config->inputs.environment; entry != NULL && *entry != NULL;
         entry++) {
        char *value = hap_printf(config, "%s", *entry);
        const char *name = strsep(&value, "=");
        put(config->environment, name, json_string(value));
    }
}

bool hap_parse(struct config *config, const struct haproxy_source *source, json_t *defaults)
{
    const char *text = source->text;
    size_t len = source->len;
    struct conditionals blocks = {0};
    for (size_t at = 0, number = 1; at < len && config->draft.budget > 0; number++) {
        size_t end = at;
        while (end < len && text[end] != '\n' && text[end] != '\r') {
            end++;
        }
        struct line *line = hap_new(config, sizeof(*line));
        line->file = source->file;
        line->number = number;
        if (end - at > LINE_BYTES_MAX || memchr(text + at, '\0', end - at) != NULL) {
            LOST(config, line, "the line has a NUL byte or more than %d bytes", LINE_BYTES_MAX);
            return false;
        }
        char *copy = memcpy(hap_new(config, end - at + 1), text + at, end - at);
        bool is_directive = copy[strspn(copy, " \t")] == '.';
        if ((is_directive || hap_is_active(&blocks)) && !split_words(config, line, copy)) {
            return false;
        }
        if (line->words.count > 0 && !(is_directive ? hap_apply_directive(config, &blocks, line)
                                                    : add_line(config, line, defaults))) {
            return false;
        }
        at = end + 1 + (end + 1 < len && text[end] == '\r' && text[end + 1] == '\n');
    }
    if (blocks.depth > 0) {
        LOST(config, blocks.blocks[blocks.depth - 1].start, ".if has no .endif");
    }
    return blocks.depth == 0;
}

/*
 * Evaluates the conditions that depend only on the environment. Those on HAProxy's version or build
 * are errors.
 */

struct expression {
    struct config *config;
    const struct line *line;
    const char *at;
    size_t depth;
    const char *error;
};

static bool take(struct expression *expr, const char *token)
{
    expr->at += strspn(expr->at, " \t");
    const char *rest = after(expr->at, token);
    expr->at = rest != NULL ? rest : expr->at;
    return rest != NULL;
}

static bool fail(struct expression *expr, const char *error)
{
    expr->error = expr->error != NULL ? expr->error : error;
    return false;
}

/* `needed` is false if the result cannot change that of the whole condition. */
static bool read_predicate(struct expression *expr, bool needed)
{
    size_t len = strcspn(expr->at, " \t()&|");
    const char *name = hap_printf(expr->config, "%.*s", (int)len, expr->at);
    expr->at += len;
    if (hap_number(name) >= 0) {
        return hap_number(name) != 0;
    }
    len = strcspn(expr->at, ")");
    bool is_call = *expr->at == '(' && expr->at[len] == ')';
    char *second = hap_printf(expr->config, "%.*s", is_call ? (int)len - 1 : 0, expr->at + is_call);
    expr->at += is_call ? len + 1 : 0;
    if (expr->line->variable && (strchr(name, '$') != NULL || strchr(second, '$') != NULL)) {
        return needed && fail(expr, "it uses an unset environment variable");
    }
    const char *first = strsep(&second, ",");
    if (!is_call || strpbrk(first, "\"'\\") != NULL ||
        (second != NULL && strpbrk(second, ",\"'\\") != NULL)) {
        return fail(expr, "it is not a valid condition");
    }
    if (among(name, "streq strneq strstr") && second != NULL) {
        return same(name, "strstr") ? strstr(first, second) != NULL
                                    : same(first, second) == same(name, "streq");
    }
    if (same(name, "defined") && second == NULL) {
        bool defined = json_object_get(expr->config->environment, first) != NULL;
        if (defined || after(first, "HAPROXY_") == NULL) {
            NOTE(expr->config, expr->line, "the environment variable %s is %s", first,
                 defined ? "set" : "not set");
            return defined;
        }
    }
    if (same(name, "feature") && same(first, "OPENSSL") && second == NULL) {
        NOTE(expr->config, expr->line, "the import assumes that HAProxy was built with TLS");
        return true;
    }
    return needed && fail(expr, "it depends on how HAProxy was built or started");
}

static bool read_any(struct expression *expr, bool needed);

static bool read_term(struct expression *expr, bool needed)
{
    bool negated = false;
    while (take(expr, "!")) {
        negated = !negated;
    }
    if (!take(expr, "(")) {
        return read_predicate(expr, needed) != negated;
    }
    if (++expr->depth > CONDITIONAL_DEPTH_MAX) {
        return fail(expr, "its parentheses are nested too deeply");
    }
    bool value = read_any(expr, needed);
    expr->depth--;
    return take(expr, ")") ? value != negated : fail(expr, "a parenthesis is not closed");
}

static bool read_any(struct expression *expr, bool needed)
{
    bool any = false;
    do {
        bool all = true;
        do {
            all &= read_term(expr, needed && !any && all);
        } while (expr->error == NULL && take(expr, "&&"));
        any |= all;
    } while (expr->error == NULL && take(expr, "||"));
    return any;
}

static bool evaluate(struct config *config, const struct line *line, bool *ret_value)
{
    const char *text = "";
    for (size_t i = 1; i < line->words.count && config->draft.budget > 0; i++) {
        text = hap_printf(config, "%s%s ", text, word(line, i));
    }
    struct expression expr = {.config = config, .line = line, .at = text};
    *ret_value = text[strspn(text, " ")] != '\0' && read_any(&expr, true);
    if (expr.at[strspn(expr.at, " \t")] != '\0') {
        (void)fail(&expr, "it is not a valid condition");
    }
    if (expr.error != NULL) {
        LOST(config, line, "%s cannot be evaluated: %s; resolve the block before the import",
             word(line, 0), expr.error);
    }
    return expr.error == NULL;
}

bool hap_apply_directive(struct config *config, struct conditionals *state, const struct line *line)
{
    const char *name = word(line, 0);
    if (same(name, ".if") && state->depth < CONDITIONAL_DEPTH_MAX) {
        bool outer = hap_is_active(state);
        state->blocks[state->depth].start = line;
        state->blocks[state->depth].decided = !outer;
        state->blocks[state->depth++].has_else = false;
    } else if (same(name, ".endif") && state->depth > 0) {
        state->depth--;
        return true;
    } else if (among(name, ".diag .notice .warning") ||
               (same(name, ".alert") && !hap_is_active(state))) {
        return true;
    } else if (!among(name, ".elif .else") || state->depth == 0 ||
               state->blocks[state->depth - 1].has_else) {
        LOST(config, line, "%s %s", name,
             same(name, ".alert") ? "keeps HAProxy from starting"
                                  : "is unknown, misplaced or more than 32 levels deep");
        return false;
    }
    size_t top = state->depth - 1;
    bool value = !state->blocks[top].decided;
    state->blocks[top].has_else = same(name, ".else");
    if (value && !same(name, ".else") && !evaluate(config, line, &value)) {
        return false;
    }
    state->blocks[top].active = value;
    state->blocks[top].decided |= value;
    return true;
}
