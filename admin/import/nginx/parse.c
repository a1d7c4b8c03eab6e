/*
 * Splits nginx's configuration language into words, directives and blocks, by nginx's own rules,
 * and reads single arguments.
 */
#include "admin/import/nginx/syntax.h"

#include "admin/import/draft.h"
#include "admin/import/nginx/config.h"
#include "node/base/url.h"
#include "proto/codec/utf8.h"

#include <ctype.h>
#include <stdlib.h>

struct parser {
    struct draft *draft;
    const char *at;
    const char *end;
    char newline; /* CR only in a text without LF: nginx does not end a comment at a lone CR */
    struct import_place place;
    const struct nginx_source *source;
    struct nginx_syntax_error *error;
};

static bool fail(struct parser *parser, size_t line, const char *text)
{
    *parser->error = (struct nginx_syntax_error){line, text};
    return false;
}

/* Returns NUL past the end. */
static char peek(const struct parser *parser, size_t ahead)
{
    return *(ahead < (size_t)(parser->end - parser->at) ? parser->at + ahead : "");
}

static void advance(struct parser *parser, size_t count)
{
    for (; count > 0 && parser->at < parser->end; count--) {
        parser->place.line += *parser->at++ == parser->newline;
    }
}

static void skip_line(struct parser *parser)
{
    while (parser->at < parser->end && *parser->at != parser->newline) {
        parser->at++;
    }
}

static void skip_space(struct parser *parser)
{
    while (ascii_is_one_of(peek(parser, 0), " \t\r\n#")) {
        if (*parser->at == '#') {
            skip_line(parser);
        }
        advance(parser, 1);
    }
}

/* Stops at the closing quote, or at the byte that ends an unquoted word. */
static void skip_word(struct parser *parser, char quote)
{
    bool after_dollar = false;
    for (char byte = 0; (byte = peek(parser, 0)) != '\0'; advance(parser, byte == '\\' ? 2 : 1)) {
        if (byte == '{' && after_dollar) {
            continue;
        }
        if (quote != '\0' ? byte == quote : ascii_is_one_of(byte, " \t\r\n;{")) {
            return;
        }
        after_dollar = byte == '$';
    }
}

static char *unescape(struct draft *draft, const char *text, size_t len)
{
    static const char escapes[] = "\"'\\trn";
    static const char meanings[] = "\"'\\\t\r\n";
    char *word = draft_new(draft, len + 1);
    for (size_t i = 0, used = 0; i < len; i++) {
        if (text[i] == '\\' && i + 1 < len && ascii_is_one_of(text[i + 1], escapes)) {
            word[used++] = meanings[strchr(escapes, text[++i]) - escapes];
        } else {
            word[used++] = text[i];
        }
    }
    return word;
}

static bool read_word(struct parser *parser, struct list *words)
{
    size_t line = parser->place.line;
    char quote = *(ascii_is_one_of(*parser->at, "\"'") ? parser->at++ : "");
    const char *start = parser->at;
    skip_word(parser, quote);
    size_t len = (size_t)(parser->at - start);
    if (quote != '\0' && parser->at == parser->end) {
        return fail(parser, line, "the quote is not closed");
    }
    if (len > NGINX_WORD_MAX) {
        return fail(parser, line,
                    draft_printf(parser->draft, "a word is longer than %d bytes", NGINX_WORD_MAX));
    }
    if (!utf8_is_valid(start, len)) {
        return fail(parser, line, "a word is not valid UTF-8; save the file as UTF-8");
    }
    advance(parser, quote != '\0');
    if (parser->at < parser->end && !ascii_is_one_of(*parser->at, " \t\r\n;{)")) {
        return fail(parser, parser->place.line, "expected a space or \";\" after the quote");
    }
    draft_push(parser->draft, words, unescape(parser->draft, start, len));
    return true;
}

/* The length of the Lua long bracket, such as [==[, at the cursor; or 0. */
static size_t long_bracket(const struct parser *parser, char bracket)
{
    size_t len = 1;
    while (peek(parser, 0) == bracket && peek(parser, len) == '=') {
        len++;
    }
    return peek(parser, 0) == bracket && peek(parser, len) == bracket ? len + 1 : 0;
}

/* Braces in Lua's strings and comments do not count. */
static bool skip_lua(struct parser *parser, size_t line)
{
    for (size_t depth = 1; depth > 0;) {
        char byte = peek(parser, 0);
        if (byte == '\0') {
            return fail(parser, line, "the Lua block is not closed");
        }
        bool is_comment = byte == '-' && peek(parser, 1) == '-';
        advance(parser, is_comment ? 2 : 0);
        size_t bracket = long_bracket(parser, '[');
        if (bracket > 0) {
            while (parser->at < parser->end && long_bracket(parser, ']') != bracket) {
                advance(parser, 1);
            }
        } else if (is_comment) {
            skip_line(parser);
        } else if (byte == '"' || byte == '\'') {
            advance(parser, 1);
            skip_word(parser, byte);
        }
        advance(parser, MAX(bracket, (size_t)1));
        depth = depth + (byte == '{') - (byte == '}');
    }
    return true;
}

static bool read_block(struct parser *parser, struct nginx_directive *block, unsigned depth);

static bool read_directive(struct parser *parser, struct nginx_directive *directive, unsigned depth)
{
    size_t line = directive->place.line;
    for (; parser->at < parser->end && !ascii_is_one_of(*parser->at, ";{}"); skip_space(parser)) {
        if (parser->draft->budget == 0) {
            return fail(parser, line,
                        "the configuration has too many directives: it may use 256 bytes of "
                        "working memory for each of its own");
        }
        if (!read_word(parser, &directive->words)) {
            return false;
        }
    }
    const char *name = nginx_word(directive, 0);
    char ending = peek(parser, 0);
    if (directive->words.count == 0) {
        return fail(parser, line, draft_printf(parser->draft, "unexpected \"%c\"", ending));
    }
    if (ending != ';' && ending != '{') {
        return fail(parser, line,
                    draft_printf(parser->draft, "\"%.80s\" does not end with \";\"", name));
    }
    advance(parser, 1);
    directive->has_block = ending == '{';
    const char *lua = strstr(name, "_by_lua_block");
    if (directive->has_block && lua != NULL && same(lua, "_by_lua_block")) {
        return skip_lua(parser, line);
    }
    return !directive->has_block || read_block(parser, directive, depth + 1);
}

static bool read_block(struct parser *parser, struct nginx_directive *block, unsigned depth)
{
    if (depth > NGINX_DEPTH_MAX) {
        return fail(
            parser, block->place.line,
            draft_printf(parser->draft, "blocks are nested more than %d deep", NGINX_DEPTH_MAX));
    }
    for (skip_space(parser); parser->at < parser->end; skip_space(parser)) {
        if (*parser->at == '}' && depth > 0) {
            advance(parser, 1);
            return true;
        }
        struct nginx_directive *directive = draft_new(parser->draft, sizeof(*directive));
        *directive = (struct nginx_directive){.place = parser->place, .source = parser->source};
        draft_push(parser->draft, &block->children, directive);
        if (!read_directive(parser, directive, depth)) {
            return false;
        }
    }
    return depth == 0 || fail(parser, block->place.line,
                              draft_printf(parser->draft, "the block of \"%.80s\" is not closed",
                                           nginx_word(block, 0)));
}

struct nginx_directive *nginx_parse(struct draft *draft, const struct nginx_source *source,
                                    const char *file, const char *text, size_t len,
                                    struct nginx_syntax_error *ret_error)
{
    char newline = memchr(text, '\n', len) != NULL ? '\n' : '\r';
    struct parser parser = {draft, text, text + len, newline, {file, 1}, source, ret_error};
    const char *nul = memchr(text, '\0', len);
    if (nul != NULL) {
        advance(&parser, (size_t)(nul - text));
        (void)fail(&parser, parser.place.line, "the text contains a NUL byte");
        return NULL;
    }
    struct nginx_directive *root = draft_new(draft, sizeof(*root));
    *root = (struct nginx_directive){.has_block = true, .place = {file, 0}, .source = source};
    return read_block(&parser, root, 0) ? root : NULL;
}

struct nginx_directive *nginx_parse_snippet(struct draft *draft, const char *text,
                                            struct nginx_syntax_error *ret_error)
{
    return nginx_parse(draft, NULL, "snippet", text, strlen(text), ret_error);
}

/*
 * Reads and converts the single arguments of nginx's directives.
 */

static const long long SECOND_MS = 1000;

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

json_t *nginx_cache_control(const char *time)
{
    if (same(time, "epoch") || *time == '-') {
        return json_string("no-cache");
    }
    long long ms = ngx_milliseconds(same(time, "max") ? "10y" : time + (*time == '+'));
    return ms >= 0 ? json_sprintf("max-age=%lld", ms / SECOND_MS) : NULL;
}

const char *nginx_split_header(const char *text, size_t *ret_name_len)
{
    *ret_name_len = strcspn(text, ":");
    return text + *ret_name_len + strspn(text + *ret_name_len, ": ");
}

json_t *ngx_duration(long long ms)
{
    return import_duration(MAX(MIN(ms, 24LL * IMPORT_DAY_MS), 1));
}

const char *ngx_option(const struct nginx_directive *directive, const char *prefix)
{
    const char *value = NULL;
    for (size_t i = directive->words.count; i > 1 && value == NULL; i--) { /* the last one counts */
        value = after(WORD(directive, i - 1), prefix);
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
        int byte = url_escape_value(text, 3);
        if (byte > 0) {
            *out = (char)byte;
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
