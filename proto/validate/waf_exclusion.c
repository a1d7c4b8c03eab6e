/*
 * Checks the rule IDs, tags and variables of a WAF exclusion against allow lists.
 */
#include "proto/validate/waf_exclusion.h"

#include <string.h>

#define ALPHANUMERIC "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

/* The parts of a request. TX is missing on purpose: it holds the settings and scores of the rules.
 */
static const struct {
    const char *name;
    bool has_keys;
} variables[] = {
    {"ARGS", true},
    {"ARGS_GET", true},
    {"ARGS_POST", true},
    {"ARGS_NAMES", true},
    {"ARGS_GET_NAMES", true},
    {"ARGS_POST_NAMES", true},
    {"FILES", true},
    {"FILES_NAMES", true},
    {"REQUEST_COOKIES", true},
    {"REQUEST_COOKIES_NAMES", true},
    {"REQUEST_HEADERS", true},
    {"REQUEST_HEADERS_NAMES", true},
    {"QUERY_STRING", false},
    {"REQUEST_BASENAME", false},
    {"REQUEST_BODY", false},
    {"REQUEST_FILENAME", false},
    {"REQUEST_LINE", false},
    {"REQUEST_URI", false},
    {"REQUEST_URI_RAW", false},
    {"XML", false},
};

/* Returns the end of the number, or NULL. */
static const char *read_id(const char *text, uint32_t *ret_id)
{
    size_t digits = strspn(text, "0123456789");
    uint64_t id = 0;
    if (digits == 0 || digits > 10 || text[0] == '0') {
        return NULL;
    }
    for (size_t i = 0; i < digits; i++) {
        id = id * 10 + (uint64_t)(text[i] - '0');
    }
    *ret_id = (uint32_t)id;
    return id <= WAF_RULE_ID_MAX ? text + digits : NULL;
}

bool waf_rule_range(const char *text, uint32_t *ret_first, uint32_t *ret_last)
{
    *ret_first = 0;
    const char *rest = read_id(text, ret_first);
    *ret_last = *ret_first;
    if (rest != NULL && *rest == '-') {
        rest = read_id(rest + 1, ret_last);
    }
    return rest != NULL && *rest == '\0' && *ret_first <= *ret_last;
}

bool waf_covers_blocking_rule(const char *text)
{
    enum { BLOCKING_RULE = 949110 };
    static const char *const tags[] = {"application-multi", "language-multi",     "platform-multi",
                                       "attack-generic",    "anomaly-evaluation", "OWASP_CRS"};
    uint32_t first, last;
    bool covers =
        waf_rule_range(text, &first, &last) && first <= BLOCKING_RULE && last >= BLOCKING_RULE;
    for (size_t i = 0; i < ARRAY_LEN(tags); i++) {
        covers = covers || strcmp(text, tags[i]) == 0;
    }
    return covers;
}

static bool consists_of(const char *text, const char *allowed)
{
    return text[0] != '\0' && text[strspn(text, allowed)] == '\0';
}

/* Slashes and quotes around a name, and asterisks, are refused because they look like patterns. */
static bool is_literal_name(const char *name)
{
    bool valid = strchr("/' ", name[0]) == NULL && strpbrk(name, "\"*|") == NULL;
    for (const char *at = name; *at != '\0'; at++) {
        valid = valid && (unsigned char)*at >= ' ' && *at != 0x7f;
    }
    return valid;
}

static int check_variable(const char *text, struct err_info *err)
{
    size_t len = strcspn(text, ":");
    for (size_t i = 0; i < ARRAY_LEN(variables); i++) {
        if (strlen(variables[i].name) != len || memcmp(variables[i].name, text, len) != 0) {
            continue;
        }
        if (text[len] != '\0' && !variables[i].has_keys) {
            return err_set(err, RC_INVALID, "%s takes no name after a colon", variables[i].name);
        }
        if (text[len] != '\0' && !is_literal_name(text + len + 1)) {
            return err_set(
                err, RC_INVALID,
                "the name after the colon must be one literal name, without patterns, quotes "
                "or control characters");
        }
        return RC_OK;
    }
    return err_set(err, RC_INVALID,
                   "expected a request variable such as ARGS:password, REQUEST_COOKIES:session, "
                   "REQUEST_HEADERS:Referer or REQUEST_BODY");
}

int waf_exclusion_check(enum waf_exclusion_part part, const char *text, struct err_info *err)
{
    uint32_t first, last;
    if (strlen(text) > WAF_EXCLUSION_TEXT_MAX) {
        return err_set(err, RC_INVALID, "is longer than %d bytes", WAF_EXCLUSION_TEXT_MAX);
    }
    if (part == WAF_EXCLUSION_RULE && !waf_rule_range(text, &first, &last)) {
        return err_set(err, RC_INVALID,
                       "expected a rule ID such as 942100, or an ascending range such as "
                       "920000-920999");
    }
    if (part == WAF_EXCLUSION_TAG && !consists_of(text, ALPHANUMERIC "_-./")) {
        return err_set(err, RC_INVALID,
                       "expected a tag such as attack-sqli, of letters, digits and _-./");
    }
    return part == WAF_EXCLUSION_VARIABLE ? check_variable(text, err) : RC_OK;
}
