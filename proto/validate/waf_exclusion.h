/*
 * The syntax of WAF rule exclusions. Validation and skein-waf both check it. The text is only
 * compared, and never reaches the rule parser. Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_WAF_EXCLUSION_H
#define SKEIN_PROTO_VALIDATE_WAF_EXCLUSION_H

#include "node/base/defs.h"
#include "node/base/errors.h"

enum {
    WAF_EXCLUSIONS_MAX = 32,
    WAF_EXCLUSION_RULES_MAX = 64,
    WAF_EXCLUSION_TAGS_MAX = 16,
    WAF_EXCLUSION_VARIABLES_MAX = 16,
    WAF_EXCLUSION_TEXT_MAX = 128, /* bytes of one tag or variable */
    WAF_RULE_ID_MAX = INT32_MAX,
    WAF_LEVEL_MAX = 4,
    WAF_THRESHOLD_MAX = 10000,
    WAF_BODY_BYTES_MAX = 16 << 20,
};

enum waf_exclusion_part {
    WAF_EXCLUSION_RULE,     /* "942100" or "920000-920999" */
    WAF_EXCLUSION_TAG,      /* "attack-sqli": letters, digits and "_-./" */
    WAF_EXCLUSION_VARIABLE, /* "ARGS", "ARGS:user[name]" or "ARGS:$filter" */
};

/* Returns RC_INVALID and the cause for malformed text. err may be NULL. */
MUST_CHECK int waf_exclusion_check(enum waf_exclusion_part part, const char *text,
                                   struct err_info *err);

/* Whether this rule ID, range or tag covers 949110, by which the Core Rule Set blocks. */
bool waf_covers_blocking_rule(const char *text);

/* Reads a rule ID or a range of them. Returns false for malformed text. */
bool waf_rule_range(const char *text, uint32_t *ret_first, uint32_t *ret_last);

#endif
