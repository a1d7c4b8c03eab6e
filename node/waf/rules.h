/*
 * Finds the rule files and loads them after the base configuration.
 */
#ifndef SKEIN_NODE_WAF_RULES_H
#define SKEIN_NODE_WAF_RULES_H

#include "node/waf/engine.h"

/* Loads a folder, which becomes the working directory, or Debian's Core Rule Set if it is NULL.
 * An error names the file and line. */
MUST_CHECK int waf_rules_load(const char *folder, struct waf_engine **ret_engine,
                              struct err_info *err);

#endif
