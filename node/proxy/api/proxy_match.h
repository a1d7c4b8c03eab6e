/*
 * What a rule requires of a request besides its host and path. The data plane copies everything.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_MATCH_H
#define SKEIN_NODE_PROXY_API_PROXY_MATCH_H

#include "node/proxy/api/proxy_policy.h"

/* In order of precedence. */
enum proxy_source { PROXY_IN_HEADER = 0, PROXY_IN_QUERY, PROXY_IN_COOKIE, PROXY_IN_TEMPLATE };
enum { PROXY_SOURCES = PROXY_IN_TEMPLATE + 1 };

enum path_form { PATH_FORM_NORMALIZED = 0, PATH_FORM_RAW, PATH_FORM_DECODED };

enum proxy_comparison {
    PROXY_EQUALS = 0,
    PROXY_STARTS_WITH,
    PROXY_ENDS_WITH,
    PROXY_CONTAINS,
    PROXY_MATCHES_REGEX,
    PROXY_IS_PRESENT,
    PROXY_UNKNOWN_COMPARISON, /* of a newer version; fails closed */
};

struct proxy_condition {
    enum proxy_source source;
    enum proxy_comparison comparison;
    const char *name;
    const char *value; /* never NULL */
    bool ignore_case;
    bool invert;
};

struct proxy_path_step {
    const char *match;
    const char *replace; /* NULL: the path stays as it is */
};

struct proxy_match {
    enum path_form path_form;
    const struct proxy_path_step *steps;
    size_t step_count;
    const Skein__ClientAddress *client_address; /* NULL: Settings identify the client */
    struct proxy_texts clients;                 /* networks; empty: any */
    struct proxy_texts methods;                 /* empty: any */
    bool exact_methods;                         /* compared with case */
    const struct proxy_condition *conditions;
    size_t condition_count;
    uint32_t priority;
    bool outranks_conditions; /* it wins against all other conditions on the same path */
    uint64_t claim_hlc;       /* the oldest claim wins a tie */
};

/* The conditions on headers, query, cookies and values, in this order. They borrow their texts. */
size_t proxy_condition_count(const Skein__RequestMatch *match);
struct proxy_condition proxy_condition_at(const Skein__RequestMatch *match, size_t index);
struct proxy_path_step proxy_step_of(const Skein__Replacement *from);

#endif
