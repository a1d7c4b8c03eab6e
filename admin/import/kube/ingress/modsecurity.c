/*
 * Parses a modsecurity-snippet of ingress-nginx. Custom rules have no translation.
 */
#include "admin/import/kube/ingress/ingress.h"

#include "node/base/mem.h"
#include "proto/validate/waf_exclusion.h"

#include <strings.h>

enum { RECOMMENDED_BODY_BYTES = 13107200 }; /* SecRequestBodyLimit of the default file */

/* Logs, scratch space, responses, and limits that the inspection of whole bodies makes needless. */
static const char harmless_directives[] =
    "SecAudit* SecDebugLog* SecStatusEngine SecTmpDir SecDataDir SecPcreMatchLimit* "
    "SecResponseBody* SecRequestBodyNoFilesLimit SecRequestBodyInMemoryLimit SecUnicodeMapFile";
static const char harmless_actions[] =
    "id:* phase:1 pass log nolog auditlog noauditlog t:none t:lowercase "
    "ctl:requestBodyProcessor=JSON "
    "ctl:requestBodyProcessor=XML setvar:tx.outbound_anomaly_score_threshold=*";

static bool is(const char *text, const char *word)
{
    return strcasecmp(text, word) == 0;
}

static bool matches(const char *patterns, const char *text)
{
    /* kube_is_listed compares the two sides of an equals sign separately. */
    char *name = mem_strndup(text, strcspn(text, "="));
    bool found =
        kube_is_listed(patterns, name, text[strlen(name)] != '\0' ? text + strlen(name) + 1 : "");
    mem_free(name);
    return found;
}

/* Returns the words of the line at *cursor, or NULL if a quote stays open. A backslash continues
 * the line, and nginx removes one before a quote. */
static json_t *read_words(const char **cursor, size_t *line, char *scratch)
{
    json_t *words = json_array();
    const char *at = *cursor + strspn(*cursor, " \t\r");
    at += *at == '#' ? strcspn(at, "\n") : 0;
    bool quoted = false;
    for (size_t len = 0;; at++) {
        at += at[0] == '\\' && (at[1] == '"' || at[1] == '\'');
        bool ends = *at == '\0' || *at == '\n';
        if (at[0] == '\\' && at[1 + (at[1] == '\r')] == '\n') {
            at += 1 + (at[1] == '\r');
            ++*line;
        } else if (*at == '"') {
            quoted = !quoted;
        } else if (!ends && (quoted || strchr(" \t\r", *at) == NULL)) {
            scratch[len] = *at;
            len += *at != '\''; /* single quotes only wrap the value of an action */
        } else if (len != 0) {
            (void)json_array_append_new(words, json_stringn_nocheck(scratch, len));
            len = 0;
        }
        if (ends) {
            break;
        }
    }
    *cursor = at + (*at == '\n');
    if (quoted) {
        json_decref(words);
    }
    return quoted ? NULL : words;
}

static bool set_number(json_t *config, const char *path, const char *text, uint64_t max)
{
    uint64_t number = 0;
    bool valid = count_parse(text, &number) && number != 0;
    kube_set(config, path, valid ? json_integer((json_int_t)MIN(number, max)) : NULL);
    return valid;
}

/* Only a SecAction may set a variable, because a SecRule does so for some requests. */
static bool read_actions(const char *text, bool is_unconditional, json_t *config)
{
    json_t *actions = kube_split(text, ", \t");
    bool known = true;
    KUBE_EACH(action, actions)
    {
        const char *name = text_of(action);
        if (is_unconditional &&
            matches("setvar:tx.paranoia_level=[1-4] setvar:tx.blocking_paranoia_level=[1-4]",
                    name)) {
            known &= set_number(config, "waf.level", strchr(name, '=') + 1, WAF_LEVEL_MAX);
        } else if (is_unconditional &&
                   matches("setvar:tx.inbound_anomaly_score_threshold=?*", name)) {
            known &= set_number(config, "waf.threshold", strchr(name, '=') + 1, WAF_THRESHOLD_MAX);
        } else {
            known &= matches(harmless_actions, name);
        }
    }
    json_decref(actions);
    return known;
}

/* Adds a rule or tag to the last exclusion if that has the same variables, and room. */
static bool exclude(json_t *config, bool is_tag, const char *text, json_t *variables)
{
    const char *list = is_tag ? "tags" : "rules";
    json_t *exclusions = value_at(config, "waf.exclusions");
    json_t *last = json_array_get(exclusions, json_array_size(exclusions) - 1);
    json_t *others = value_at(last, "variables");
    if (last == NULL || (others != variables && json_equal(others, variables) == 0) ||
        json_array_size(value_at(last, list)) >=
            (is_tag ? WAF_EXCLUSION_TAGS_MAX : WAF_EXCLUSION_RULES_MAX)) {
        last = json_pack("{sO*}", "variables", variables);
        kube_append(config, "waf.exclusions", last);
    }
    kube_append(last, list, json_string_nocheck(text));
    kube_set(config, "neverBlocks",
             variables == NULL && waf_covers_blocking_rule(text) ? json_true() : NULL);
    return waf_exclusion_check(is_tag ? WAF_EXCLUSION_TAG : WAF_EXCLUSION_RULE, text, NULL) ==
           RC_OK;
}

static bool remove_rules(const json_t *words, bool is_tag, json_t *config)
{
    bool valid = true;
    for (size_t i = 1; i < json_array_size(words); i++) {
        json_t *items = kube_split(text_of(json_array_get(words, i)), is_tag ? "" : " \t");
        KUBE_EACH(item, items)
        {
            valid &= exclude(config, is_tag, text_of(item), NULL);
        }
        json_decref(items);
    }
    return valid;
}

/* A target without "!" adds to the rule, which makes it a custom one. */
static bool remove_targets(const char *rule, bool is_tag, const char *text, json_t *config)
{
    json_t *targets = kube_split(text, "|,");
    json_t *variables = json_array();
    bool valid = json_array_size(targets) != 0;
    KUBE_EACH(target, targets)
    {
        valid = valid && *text_of(target) == '!' && strpbrk(text_of(target), " ';\\%") == NULL &&
                waf_exclusion_check(WAF_EXCLUSION_VARIABLE, text_of(target) + 1, NULL) == RC_OK &&
                json_array_append_new(variables, json_string(text_of(target) + 1)) == 0;
    }
    valid = valid && exclude(config, is_tag, rule, variables);
    json_decref(targets);
    json_decref(variables);
    return valid;
}

static bool read_setting(const char *name, const char *value, json_t *config)
{
    if (is(name, "SecRuleEngine") && matches("On Off DetectionOnly", value)) {
        kube_set(config, "off", json_boolean(is(value, "Off")));
        kube_set_text(config, "waf.mode", is(value, "On") ? "Block" : "Detect");
    } else if (is(name, "SecRequestBodyAccess") && matches("On Off", value)) {
        kube_set(config, "noBody", json_boolean(is(value, "Off")));
    } else if (is(name, "SecRequestBodyLimitAction") && matches("Reject ProcessPartial", value)) {
        kube_set_text(config, "waf.oversize", is(value, "Reject") ? "Reject" : "Partial");
    } else if (is(name, "SecRequestBodyLimit")) {
        return set_number(config, "waf.bodyBytes", value, INT32_MAX);
    } else if (is(name, "SecAction")) {
        return read_actions(value, true, config);
    } else if (is(name, "Include") && text_is(value, MODSECURITY_DEFAULT_FILE)) {
        kube_set(config, "hasDefaults", json_true());
        kube_set(config, "overridesOn",
                 text_at_is(config, "waf.mode", "Block") ? json_true() : NULL);
        kube_set(config, "waf.bodyBytes", json_integer(RECOMMENDED_BODY_BYTES));
        return read_setting("SecRuleEngine", "DetectionOnly", config) &&
               read_setting("SecRequestBodyAccess", "On", config) &&
               read_setting("SecRequestBodyLimitAction", "Reject", config);
    } else if (is(name, "Include") &&
               text_is(value, "/etc/nginx/owasp-modsecurity-crs/nginx-modsecurity.conf")) {
        kube_set(config, "hasCoreRules", json_true());
    } else {
        return false;
    }
    return true;
}

static bool read_directive(const json_t *words, json_t *config)
{
    size_t count = json_array_size(words);
    const char *name = text_of(json_array_get(words, 0));
    const char *first = text_of(json_array_get(words, 1));
    const char *last = text_of(json_array_get(words, count - 1));
    if (count == 0 || matches(harmless_directives, name)) {
        return true;
    }
    if (is(name, "SecRuleRemoveById") || is(name, "SecRuleRemoveByTag")) {
        return count > 1 && remove_rules(words, is(name, "SecRuleRemoveByTag"), config);
    }
    if (is(name, "SecRuleUpdateTargetById") || is(name, "SecRuleUpdateTargetByTag")) {
        return count == 3 &&
               remove_targets(first, is(name, "SecRuleUpdateTargetByTag"), last, config);
    }
    if (is(name,
           "SecRule")) { /* only the usual choice of a body parser, which skein-waf makes too */
        return count == 4 && is(first, "REQUEST_HEADERS:Content-Type") &&
               strstr(last, "ctl:requestBodyProcessor=") != NULL &&
               read_actions(last, false, config);
    }
    return count == 2 && read_setting(name, first, config);
}

size_t modsecurity_read(const char *text, json_t *config)
{
    char *scratch = mem_new(strlen(text) + 1);
    size_t failed = 0;
    for (size_t line = 1; *text != '\0' && failed == 0; line++) {
        size_t first = line;
        const char *start = text;
        json_t *words = read_words(&text, &line, scratch);
        /* This would end the string into which ingress-nginx pastes the snippet. */
        bool escapes = memmem(start, (size_t)(text - start), "';", 2) != NULL;
        failed = words != NULL && !escapes && read_directive(words, config) ? 0 : first;
        json_decref(words);
    }
    mem_free(scratch);
    return failed;
}
