/*
 * What the files that translate ACLs and rules share.
 *
 * rules.c compiles lines into rules, with acl.c for the conditions, and responses.c, rewrites.c,
 * headers.c, legacy.c and lookups.c for the actions. routes.c then runs the rules symbolically:
 * effects.c says what the rules so far did to the request, and match.c writes the conditions of
 * each route. policy.c checks what reads the request outside of conditions.
 */
#ifndef SKEIN_ADMIN_IMPORT_HAPROXY_RULES_H
#define SKEIN_ADMIN_IMPORT_HAPROXY_RULES_H

#include "admin/import/haproxy/config.h"

/* rules.c: the position of the word that names a line's action. */
size_t hap_verb_position(const struct line *line);

/* samples.c */

/* A fetch or converter. A sample expression is a list of calls that starts with the fetch. */
struct call {
    const char *name;
    struct list args;
};

/* Literal text, or a sample expression with its source text. */
struct piece {
    const char *text;
    struct list calls;
};

static inline const char *call_arg(const struct call *call, size_t idx)
{
    return idx < call->args.count ? call->args.items[idx] : "";
}

/* Returns no calls if the expression is malformed. Synonyms of a fetch get one name. */
struct list hap_sample(struct config *config, const char *text);
/* Splits a log format into pieces. Returns NULL if it is malformed. */
struct list *hap_pieces(struct config *config, const char *format);
bool hap_removes_port(const struct call *call); /* a converter for the Host header */
/* The variable that a var() or capture.req.hdr() fetch reads, or NULL. */
const char *hap_variable_of(struct config *config, const struct call *fetch);
/* Sets the name and format of a rule whose line sets a variable that some rule reads. */
bool hap_read_assignment(struct config *config, struct rule *rule);
/* The only format that the section, or else the file, assigns to the variable; or NULL. */
const char *hap_definition(struct config *config, const struct section *section, const char *name);
/* A short text that is the same for equal lists of networks or ranges. */
const char *hap_networks_key(struct config *config, const json_t *list);

/* patterns.c */
#define QUOTED "\"(?:\\\\.|[^\"\\\\])*+\""
/* An element of a header with its comma. A comma inside double quotes does not end it. */
#define ELEMENT "(?:(?:[^\",]++|" QUOTED ")*+,\\s*)"
/* An expression for a whole text in which `regex` is found. */
const char *hap_anywhere(struct config *config, const char *regex);
const char *hap_numbers_from(struct config *config, long number); /* an expression for them */
/* The text with which every match of the expression starts. *rest is what follows it. */
const char *hap_regex_prefix(struct config *config, const char *regex, const char **rest);
/* An expression for the whole value that the test reads, or NULL if there is none. */
const char *hap_pattern(struct config *config, const struct test *test);
/* Whether the whole text matches; -1 if the expression is invalid or too costly. */
int hap_matches(struct config *config, const char *pattern, const char *text);
int hap_group_count(struct config *config, const char *regex); /* -1 if it is invalid */

/* acl.c: hap_condition for a rule of any phase, which may come from a defaults section. */
struct list hap_rule_condition(struct config *config, const struct section *section,
                               const struct rule *rule, struct line *line, size_t at);
struct list hap_both(struct config *config, struct list left, struct list right);

/* acl_tests.c: reads FETCH FLAGS PATTERNS between two words, and appends the alternatives. */
struct acl {
    struct config *config;
    const struct section *section;
    const struct line *line;
    bool response;    /* it is evaluated when the request has been sent */
    bool from_server; /* and only for a server's response */
    struct list *any;
};
const char *hap_read_acl(const struct acl *acl, size_t at, size_t end); /* what is unsupported */
void hap_add_alternative(struct config *config, struct list *any, struct test test);

/* acl_names.c: why HAProxy would refuse a line's ACLs or set-var, even if nothing uses them. */
const char *hap_sample_error(struct config *config, const struct line *line);

/* headers.c */
/* Reads set-src, and takes the trusted networks out of its condition. Returns an error or NULL. */
const char *hap_read_source(struct config *config, struct rule *rule, const struct line *line,
                            size_t end, struct list *any);
/* The http-request lines that `option forwarded` equals, or NULL if there are none. */
struct list *hap_forwarded_lines(struct config *config, const struct section *section,
                                 const struct line *line);

/* cache.c */
bool hap_read_cache_rule(struct config *config, struct rule *rule); /* false for another action */
/* Whether a test of the response holds for all that the cache would store anyway. */
bool hap_cache_implies(const struct test *test);
/* Reports an ACL that tells hits from misses. */
void hap_report_cache_test(struct config *config, const struct line *line);

static inline bool hap_is_cache_rule(const struct rule *rule)
{
    return rule->action == USE_CACHE || rule->action == STORE_IN_CACHE;
}

/* access.c: makes the approximated tests of access rules err to the closed side. */
void hap_bound_access(struct config *config, struct section *section);
bool hap_may_refuse(const struct rule *rule); /* itself, or through its backend */

/*
 * These read the action in the words from `at`, its verb, to `end` into the rule. They return why
 * it is not supported, or NULL.
 */
const char *hap_read_redirect(struct config *config, struct rule *rule, const struct line *line,
                              size_t at, size_t end);
const char *hap_read_return(struct config *config, const struct section *section, struct rule *rule,
                            const struct line *line, size_t end);
const char *hap_read_header(struct config *config, struct rule *rule, const struct line *line,
                            size_t end);
const char *hap_read_rewrite(struct config *config, struct rule *rule, const struct line *line,
                             size_t end);

/* headers.c: moves a response edit's tests on the status or on its own header into the edit. */
void hap_absorb_response_tests(struct config *config, struct rule *rule);

/* header_patterns.c: the names and patterns of `del-header NAME -m METHOD`; NULL if unsupported. */
struct list *hap_header_patterns(struct config *config, const struct line *line);

/* responses.c */
/* Reads an error file, which is a whole HTTP response. Returns false if it has no status line. */
bool hap_parse_response(struct config *config, json_t *spec, const struct line *line,
                        const char *text);
/* The errorPages entry for the rule's response, or NULL if its body is not fixed. */
json_t *hap_page_of(struct config *config, const struct rule *rule);

/* rewrites.c */
/* Makes the rule change the path as a regsub converter does, between two replacement texts. */
const char *hap_read_regsub(struct config *config, struct rule *rule, const struct piece *piece,
                            const char *before, const char *behind);
/* Turns \1 into $1. NULL if the format has a sample or refers to the whole match. */
const char *hap_replacement(struct config *config, const char *format);

/* legacy.c: the http-request or http-response line that a req* or rsp* line equals, or NULL. */
struct line *hap_modernize(struct config *config, const struct line *line);

/* lookups.c: one result of a computed backend name or a map, and the ACL that selects it. */
struct choice {
    struct line *action;
    struct line *condition; /* starts with "if"; NULL for all other requests */
    bool suffices;          /* it implies the line's own condition */
};
/* Returns NULL if the line has no lookup, or none that is supported. */
struct list *hap_choices(struct config *config, const struct section *section,
                         const struct line *line, size_t end);
/* Reads a map converter's file as lists of a key and a value, in the order of the lookup. */
struct list *hap_map_entries(struct config *config, const struct line *line,
                             const struct call *converter, const char **method);

/* effects.c */

/* A request after some rules. A variable's `text` is NULL if its value is unknown. */
struct view {
    struct config *config;
    const struct entry *entry;
    const struct section *backend;
    const char *host; /* the Host header, if it is known */
    const struct rule *const *effects;
    size_t count;
    bool response;
};

/* The empty result of a format whose only sample has no value. */
extern const char hap_absent[];

/* The template that a log format equals for the request. NULL if none does; *cause says why. */
const char *hap_render(const struct view *view, const struct line *line, const char *format,
                       const char **cause);
/* The text of a template without variables, else NULL. */
const char *hap_constant(struct config *config, const char *template);
/* Whether the test holds for a known text, disregarding its negation; -1 if that is open. */
int hap_evaluate(struct config *config, const struct test *test, const char *text);
/* The clientAddress that a set-src has given the request, or NULL. */
json_t *hap_client_address(const struct view *view);
/* The last edit of a request header, or NULL. */
const struct rule *hap_last_edit(const struct view *view, const char *header);
/* An equal test on the request as it was received. */
struct test *hap_resolve(const struct view *view, const struct line *line, struct test *test);

/* Stands in a rendered text for the path after its rewrites. */
#define REWRITTEN_PATH "%{rewritten}"
/* Stands for the query with its question mark, if the request has one. */
#define KEPT_QUERY "%{keptQuery}"

/* policy.c: the policies and hashes of Skein read the request as it was received. */
bool hap_sees(const struct test *test, const struct line *line); /* it has run before the test */
struct test hap_resolve_policy(const struct view *view, struct test test);
/* Reports a backend whose hash reads something that the rules changed, and returns false. */
bool hap_check_hash(const struct view *view, const struct section *backend);

/* Gives a route that has its conditions the key that the Backend cannot name itself. */
void hap_put_hash_key(json_t *spec, const struct section *backend);

/* cache.c: sets the cache if the effects include a cache-use and its cache-store. */
void hap_put_cache(const struct view *view, json_t *spec);

/* match.c */
/* Sets a route's conditions. Returns the replacement that yields the rewritten path, or NULL. */
const char *hap_put_match(const struct view *view, json_t *spec, struct test *const *tests,
                          size_t count, bool rewrites);
/* Adds the edits, or only those of a local response. Reports one that fails, and returns false. */
bool hap_put_effects(const struct view *view, json_t *spec, bool local);

/* networks.c */
/* Completes a test that has its networks. The line gives their AddressList its name. */
struct test hap_source_test(struct config *config, const struct line *line, struct test test);
/* A reference to the AddressList of a test's networks, which it emits; or else the networks. */
json_t *hap_listed(struct config *config, json_t *networks);
json_t *hap_intersection(struct config *config, json_t *left, json_t *right); /* NULL left: all */

/* when.c: the caller needs to know whether this effect has happened. */
void hap_depend_on(struct config *config, const struct rule *effect);

static inline struct rule *hap_copy_rule(struct config *config, const struct rule *rule)
{
    return memcpy(hap_new(config, sizeof(*rule)), rule, sizeof(*rule));
}

/* Turns the rules that depend on credentials or on a counter into policies of routes. */

/* limits.c: reads an ACL such as `sc_http_req_rate(0) gt 10` for hap_read_policy. */
bool hap_read_counter(struct config *config, const struct line *line, size_t at, size_t end,
                      struct test *test);

/* limits.c: completes the rules that test a counter, with the rule that tracks it and its table.
 * Call it once, when the section has all its rules. */
void hap_resolve_limits(struct config *config, struct section *section);

/* policy.c: replaces *policies, which may be NULL, by a copy that has the rule's policy. Clients in
 * `exempt`, which may be NULL, do not reach the rule. Returns false if the policy does not fit. */
bool hap_apply_policy(struct config *config, json_t **policies, const struct rule *rule,
                      const struct test *test, json_t *exempt);

#endif
