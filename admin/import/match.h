/*
 * What all translators need to write the conditions of a Route: regular expressions, networks and
 * the entries of `match`. Strings and lists live as long as the draft. Pure. Thread: the owner's.
 */
#ifndef SKEIN_ADMIN_IMPORT_MATCH_H
#define SKEIN_ADMIN_IMPORT_MATCH_H

#include "admin/import/draft.h"
#include "node/base/cidr.h"

#define EXPRESSION_SPECIAL "\\^$.|?*+()[]{}"

/* The length of the quotation, escape, class, repetition count or single byte at the start. */
size_t expression_token_length(const char *at);
bool expression_has_alternatives(const char *regex); /* outside of all groups */
/* Returns the literal text with which every match begins, and advances past it. */
const char *expression_prefix(struct draft *draft, const char **cursor, bool ignore_case);
const char *expression_quote(struct draft *draft, const char *text);

bool network_covers(const struct cidr *outer, const struct cidr *inner);
/* A new string. Unless `with_length` is set, a single address has no prefix length. */
json_t *network_json(const struct cidr *network, bool with_length);
/* Appends the parts of the network that none of `holes` (struct cidr) contains. The result is
 * incomplete if the draft's budget ends. */
void network_subtract(struct draft *draft, json_t *out, struct cidr network, struct list holes,
                      bool with_length);

/* Appends a condition to the list "values" or "headers", and returns it. `value` may be NULL. */
json_t *match_add_value(json_t *match, const char *list, const char *name, const char *type,
                        const char *value, bool ignore_case);
void match_add_step(json_t *paths, const char *regex,
                    const char *replace); /* replace may be NULL */

#endif
