/*
 * Reads the ModSecurity directives that a Route's `waf` can express. Pure. Thread: the owner's.
 */
#ifndef SKEIN_ADMIN_IMPORT_KUBE_INGRESS_MODSECURITY_H
#define SKEIN_ADMIN_IMPORT_KUBE_INGRESS_MODSECURITY_H

#include "node/base/defs.h"

#include <jansson.h>

#define MODSECURITY_DEFAULT_FILE "/etc/nginx/modsecurity/modsecurity.conf"

/*
 * Applies the directives to config, in which a later one overrides an earlier one. config gets
 * "waf" with fields of a Route's waf, whose bodyBytes may be too large, and the booleans "off",
 * "noBody", "hasCoreRules", "hasDefaults", "neverBlocks" and "overridesOn" (the default file
 * follows SecRuleEngine On). Returns 0, or the number of the first line that cannot be translated.
 */
size_t modsecurity_read(const char *text, json_t *config);

#endif
