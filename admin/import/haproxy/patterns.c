/*
 * Builds the regular expressions that compare a whole value as an ACL compares its parts.
 */
#include "admin/import/haproxy/rules.h"

#include "node/base/regex.h"

enum { COMPILE_WORK = 1024 };

int hap_matches(struct config *config, const char *pattern, const char *text)
{
    struct regex *regex =
        pattern != NULL && hap_spend(config, COMPILE_WORK) ? regex_new(pattern, false, NULL) : NULL;
    struct regex_scratch *scratch = NULL;
    enum match_result result =
        regex_match(regex, draft_padded(&config->draft, text), strlen(text), &scratch);
    regex_scratch_free(scratch);
    regex_free(regex);
    return result == MATCH_UNDECIDED ? -1 : result == MATCH_YES;
}

int hap_group_count(struct config *config, const char *regex)
{
    struct regex *compiled = hap_spend(config, COMPILE_WORK) ? regex_new(regex, false, NULL) : NULL;
    int count = compiled != NULL ? (int)regex_group_count(compiled) : -1;
    regex_free(compiled);
    return count;
}

bool hap_in_ranges(const json_t *ranges, json_int_t number)
{
    for (size_t i = 0; i < json_array_size(ranges); i += 2) {
        if (json_integer_value(json_array_get(ranges, i)) <= number &&
            number <= json_integer_value(json_array_get(ranges, i + 1))) {
            return true;
        }
    }
    return false;
}

const char *hap_numbers_from(struct config *config, long number)
{
    const char *digits = hap_printf(config, "%ld", number);
    int len = (int)strlen(digits);
    const char *regex = hap_printf(config, "%s|[1-9]\\d{%d,}", digits, len);
    for (int i = 0; i < len; i++) {
        if (digits[i] != '9') {
            regex = hap_printf(config, "%s|%.*s[%c-9]\\d{%d}", regex, i, digits, digits[i] + 1,
                               len - i - 1);
        }
    }
    return hap_printf(config, "^0*(?:%s)$", regex);
}

const char *hap_anywhere(struct config *config, const char *regex)
{
    if (expression_has_alternatives(regex) || strstr(regex, "\\Q") != NULL) {
        return hap_printf(config, ".*?(?:%s%s).*", regex,
                          strstr(regex, "\\Q") != NULL ? "\\E" : "");
    }
    const char *last = regex;
    for (const char *at = regex; *at != '\0'; at += expression_token_length(at)) {
        last = at;
    }
    bool starts = *regex == '^';
    bool ends = *last == '$' || (*last == ')' && last - regex >= 3 && same(last - 3, "(.*)"));
    return hap_printf(config, "%s%.*s%s", starts ? "" : ".*?",
                      (int)strlen(regex + starts) - (*last == '$'), regex + starts,
                      ends ? "" : ".*");
}

const char *hap_regex_prefix(struct config *config, const char *regex, const char **rest)
{
    bool anchored = *regex == '^' && !expression_has_alternatives(regex);
    *rest = regex + anchored;
    return anchored ? expression_prefix(&config->draft, rest, false) : "";
}

/*
 * Makes an expression work on one element of a comma-separated list. With `crosses`, only its
 * anchors change, so it still matches commas. Returns NULL if it has no such form.
 */
static const char *for_element(struct config *config, const char *regex, bool crosses)
{
    static const char *const contextual[] = {"(?=", "(?!", "(?<", "(?>", "*+", "++", "?+", "}+"};
    for (size_t i = 0; crosses && i < ARRAY_LEN(contextual); i++) {
        if (strstr(regex, contextual[i]) != NULL) {
            return NULL;
        }
    }
    char *result = hap_new(config, 20 * strlen(regex) + 1);
    char *out = result;
    for (const char *at = regex; *at != '\0' && config->draft.budget > 0;
         at += expression_token_length(at)) {
        const char *token = hap_printf(config, "%.*s", (int)expression_token_length(at), at);
        if (after(at, "\\Q") != NULL || among(token, "\\G \\K \\p \\P \\c") ||
            after(at, "(*") != NULL || after(at, "(?^") != NULL) {
            return NULL;
        }
        if (among(token, "^ \\A")) {
            token = "(?<![^,])\\s*+";
        } else if (among(token, "$ \\Z \\z")) {
            token = "(?=\\s*(?:,|$))";
        } else if (!crosses && same(token, ".")) {
            token = "[^,]";
        } else if (!crosses && (among(token, ", \\, \\S \\W \\D \\H \\V \\N \\C") ||
                                (*token == '[' && hap_matches(config, token, ",") != 0))) {
            token = hap_printf(config, "(?:(?!,)%s)", token);
        }
        out = stpcpy(out, token);
    }
    return result;
}

/* The comparison of a literal value, where `any` stands for any other text. */
static const char *literal_of(struct config *config, const struct test *test, const char *any)
{
    enum comparison comparison = test->comparison;
    return hap_printf(config, "%s%s%s", comparison == EQUALS || comparison == BEGINS ? "" : any,
                      hap_quote(config, test->value),
                      comparison == EQUALS || comparison == ENDS ? "" : any);
}

static const char *elements_before(struct config *config, const struct test *test)
{
    if (test->bound == AT_MOST) { /* such a header has no quotes */
        return test->occurrence > 0
                   ? hap_printf(config, "(?!.*\")(?:[^,]*,\\s*){%d}", test->occurrence - 1)
                   : "(?!.*\")(?:.*,\\s*)?";
    }
    /* An open quote in one line of a header must not hide the elements of the next. */
    if (test->occurrence > 1) {
        return hap_printf(config, "(?:" ELEMENT "{%d}%s)", test->occurrence - 1,
                          test->bound == AT_LEAST ? "|(?=.*\").*,\\s*" : "");
    }
    return test->occurrence == 1 ? "" : test->bound == AT_LEAST ? "(?:.*,\\s*)?" : ELEMENT "*";
}

static const char *header_pattern(struct config *config, const struct test *test)
{
    const char *head = elements_before(config, test);
    const char *tail = test->occurrence < 0 ? "" : "(?:\\s*,.*)?";
    if (test->comparison != REGEX) {
        bool spans = strchr(test->value, ',') != NULL && test->bound != AT_LEAST;
        if (spans && strchr(test->value, '"') == NULL) {
            /* Only a quoted string can contain the comma. */
            return test->comparison == CONTAINS && test->occurrence == 0
                       ? hap_printf(config, "%s[^\",]*+(?:" QUOTED "[^\",]*+)*\"[^\"]*%s.*", head,
                                    hap_quote(config, test->value))
                       : "(?!)";
        }
        const char *any = test->bound == AT_LEAST && test->occurrence == 0 ? ".*"
                          : test->bound == AT_MOST                         ? "[^,]*"
                                                   : "(?:[^\",]|" QUOTED ")*(?:\"[^\"]*)?";
        if (test->comparison == ENDS && test->bound == UNBOUND &&
            strchr(test->value, '"') == NULL) {
            /* An element ends inside quotes only if they are never closed. */
            any = hap_printf(config, "(?:[^\",]|" QUOTED ")*(?:\"[^\"]*(?=%s$))?",
                             hap_quote(config, test->value));
        }
        return hap_printf(config, "%s%s%s", head, literal_of(config, test, any), tail);
    }
    const char *exact = for_element(config, test->value, false);
    const char *loose = test->bound == AT_LEAST ? for_element(config, test->value, true) : exact;
    if (exact == NULL || loose == NULL) {
        return NULL;
    }
    /* The blanks around an element are not part of it. An anchor needs to see the comma, though. */
    bool trims = test->bound != AT_LEAST;
    bool anchored = strchr(test->value, '^') != NULL || strstr(test->value, "\\A") != NULL;
    bool may_be_empty = !trims || hap_matches(config, test->value, "") != 0;
    exact = hap_printf(config, "%s%s[^,]*?(?:%s)%s[^,]*%s", head, trims && !anchored ? "\\s*+" : "",
                       exact, may_be_empty ? "" : "(?!(?<=\\s)\\s*(?:,|$))", tail);
    return test->bound == AT_LEAST && strpbrk(test->value, ".,[\\") != NULL
               ? hap_printf(config, "(?|%s|(?=.*\").*?(?:%s).*)", exact, loose)
               : exact;
}

const char *hap_pattern(struct config *config, const struct test *test)
{
    const char *pattern = NULL;
    if (test->subject == HEADER && !test->whole) {
        pattern = header_pattern(config, test);
    } else if (test->comparison == REGEX) {
        pattern = hap_anywhere(config, test->value);
    } else {
        pattern = literal_of(config, test, ".*");
    }
    /* Skein joins the lines of a header with commas, so the test may hold for any part. */
    if (test->subject == HEADER && test->whole && !test->by_line && test->bound == AT_LEAST) {
        const char *loose = test->comparison == REGEX ? for_element(config, test->value, true) : "";
        pattern = loose == NULL    ? NULL
                  : *loose != '\0' ? hap_printf(config, ".*?(?:%s).*", loose)
                                   : hap_printf(config, "(?:.*,\\s*)?%s(?:,.*)?", pattern);
    }
    return pattern != NULL && test->ignore_case ? hap_printf(config, "(?i)%s", pattern) : pattern;
}
