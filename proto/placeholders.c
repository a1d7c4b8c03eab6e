/*
 * Recognizes text that stands for a secret: a variable that was not replaced, a reference to a
 * secret manager, or an example. Every pattern is narrow enough that a generated secret does not
 * match by chance.
 */
#include "proto/secrets.h"

#include "node/base/htpasswd.h"
#include "node/base/mem.h"
#include "node/base/shared_value.h"
#include "node/base/user_text.h"
#include "proto/header_secrets.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#define UPPER_NAME "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"
#define NAME       UPPER_NAME "abcdefghijklmnopqrstuvwxyz"
#define WORDS      NAME " .:/#|-"

/* Earlier manuals showed these: the hash of an API key, and that of a password. */
#define EXAMPLE_KEY_HASH      "8d025856f3a14f10aa22039315a7d3666a3eedb4ff8251ba230f0fd7d1493d04"
#define EXAMPLE_PASSWORD_HASH "$2y$05$Fj7JMLy2UpbbhPKJxoTcLOI1OTCj8SGJkfkIdPI9cf3z.MJd4YKzC"

static bool is_enclosed(const char *text, const char *opening, const char *inner,
                        const char *closing)
{
    if (strncmp(text, opening, strlen(opening)) != 0) {
        return false;
    }
    text += strlen(opening);
    size_t len = strspn(text, inner);
    return len > 0 && strcmp(text + len, closing) == 0;
}

/* ${NAME}, ${NAME:-default}, ${{ name }} or {{ name }}, anywhere in the text. */
static bool contains_template(const char *text)
{
    for (const char *at = text; (at = strchr(at, '{')) != NULL; at++) {
        size_t len = strspn(at + 1, NAME ".");
        const char *end = at + 1 + len;
        if (at > text && at[-1] == '$' && len > 0 && (len > 2 || at == text + 1) &&
            (*end == '}' || (*end == ':' && strchr(end, '}') != NULL))) {
            return true;
        }
    }
    const char *braces = strstr(text, "{{");
    return braces != NULL && strstr(braces, "}}") != NULL;
}

static bool is_variable(const char *text)
{
    /* "$ecret1" may be a password, but "$SECRET" and "$db_password" are not. */
    return contains_template(text) || is_enclosed(text, "$", UPPER_NAME, "") ||
           (is_enclosed(text, "$", NAME, "") && strchr(text, '_') != NULL) ||
           is_enclosed(text, "$env:", NAME, "") || is_enclosed(text, "$(", WORDS, ")") ||
           is_enclosed(text, "%", NAME, "%") || is_enclosed(text, "<", WORDS, ">") ||
           is_enclosed(text, "#{", WORDS, "}#") || is_enclosed(text, "@", UPPER_NAME, "@");
}

static bool is_reference(const char *text)
{
    static const char *const prefixes[] = {
        "op://",    "vault:",    "ref+vault:", "ref+awssecrets:",         "ref+sops:",
        "ENC[",     "fromEnv:",  "fromFile:",  "$ANSIBLE_VAULT;",         "@Microsoft.KeyVault(",
        "{fromEnv", "{fromFile", "sm://",      "arn:aws:secretsmanager:",
    };
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++) {
        if (strncmp(text, prefixes[i], strlen(prefixes[i])) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_example(const char *text)
{
    static const char *const exact[] = {"SECRET",   "TOKEN",          "PASSWORD",
                                        "(hidden)", EXAMPLE_KEY_HASH, EXAMPLE_PASSWORD_HASH};
    /* These ignore case and punctuation. The last two are the examples of jwt.io. */
    static const char *const beginnings[] = {
        "changeme",    "changeit", "changethis",      "replaceme",        "replacethis",
        "placeholder", "redacted", "fromtheprovider", "your256bitsecret", "astringsecretatleast"};
    char letters[24] = "";
    for (size_t i = 0, len = 0; text[i] != '\0' && len + 1 < sizeof(letters); i++) {
        if (isalnum((unsigned char)text[i])) {
            letters[len++] = (char)tolower((unsigned char)text[i]);
        }
    }
    bool found = false;
    for (size_t i = 0; i < ARRAY_LEN(exact); i++) {
        found |= strcmp(text, exact[i]) == 0;
    }
    for (size_t i = 0; i < ARRAY_LEN(beginnings); i++) {
        found |= strncmp(letters, beginnings[i], strlen(beginnings[i])) == 0;
    }
    mem_wipe(letters, sizeof(letters));
    return found;
}

static bool is_placeholder(const char *start, size_t len)
{
    static const char *const labels[] = {HTPASSWD_PLAIN, "Bearer ", "Bearer%20", "Basic "};
    char *copy = user_text_trimmed(start, len);
    const char *text = copy;
    for (size_t i = 0; i < ARRAY_LEN(labels); i++) {
        text += strncasecmp(text, labels[i], strlen(labels[i])) == 0 ? strlen(labels[i]) : 0;
    }
    bool found = is_variable(text) || is_reference(text) || is_example(text);
    mem_wipe(copy, strlen(copy));
    mem_free(copy);
    return found;
}

bool secret_next_placeholder(const ProtobufCFieldDescriptor *field, const char **at,
                             size_t *ret_len)
{
    if (header_secret_is_hidden(field, *at)) {
        return false;
    }
    bool is_users = strcmp(field->name, "users") == 0;
    bool is_headers = strcmp(field->name, "headers") == 0;
    const char *ends = is_users ? "\r\n" : (is_headers ? "," : "");
    for (*at += *ret_len; *(*at += strspn(*at, ends)) != '\0'; *at += *ret_len) {
        *ret_len = strcspn(*at, ends);
        const char *value = *at;
        if (is_users || is_headers) {
            value = memchr(*at, is_users ? ':' : '=', *ret_len);
            if (value++ == NULL || (is_users && (*at)[strspn(*at, " \t")] == '#')) {
                continue;
            }
        }
        if (is_placeholder(value, *ret_len - (size_t)(value - *at))) {
            return true;
        }
    }
    return false;
}

static void warn_of_placeholder(struct secret_visitor *visitor,
                                const ProtobufCFieldDescriptor *field, const char *secret)
{
    size_t len = 0;
    if (visitor->arg == NULL && header_secret_is_hidden(field, secret)) {
        visitor->arg = mem_printf("%s is missing, so the header is removed; exports omit secrets",
                                  visitor->where.path);
    } else if (visitor->arg == NULL && secret_next_placeholder(field, &secret, &len)) {
        visitor->arg = mem_printf("%s looks like a placeholder or a published example, which "
                                  "anyone can guess; replace it with a real secret",
                                  visitor->where.path);
    }
}

char *secrets_placeholder_warning(const ProtobufCMessage *spec)
{
    static struct shared_type without_placeholders;
    Skein__RouteSpec route = SKEIN__ROUTE_SPEC__INIT;
    if (spec != NULL && spec->descriptor == route.base.descriptor) {
        route = *(const Skein__RouteSpec *)spec;
        spec = &route.base;
    }
    if (shared_is_marked(&without_placeholders, route.auth)) {
        route.auth = NULL;
    }
    struct secret_visitor visitor = {.visit = warn_of_placeholder};
    secrets_visit(spec, &visitor);
    if (visitor.arg == NULL && route.auth != NULL) {
        shared_mark(&without_placeholders, route.auth);
    }
    return visitor.arg;
}
