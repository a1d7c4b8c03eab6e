/*
 * Reads nginx's configuration language into a tree of directives. Pure. Thread: the owner's.
 */
#ifndef SKEIN_ADMIN_IMPORT_NGINX_SYNTAX_H
#define SKEIN_ADMIN_IMPORT_NGINX_SYNTAX_H

#include "admin/import/draft.h"
#include "admin/import/nginx/nginx.h"
#include "node/base/buf.h"

enum {
    NGINX_WORD_MAX = 4096, /* bytes, as in nginx */
    NGINX_DEPTH_MAX = 32,  /* of blocks */
    NGINX_INCLUDE_DEPTH_MAX = 16,
    NGINX_INCLUDES_MAX = 100000, /* a file counts each time that it is included */
    NGINX_WORK_PER_BYTE = 256,   /* what an included file adds to the draft's budget */
};

/* Words are valid UTF-8. A directive has at least one, which may be empty; a root has none. */
struct nginx_directive {
    struct list words;    /* the name and the arguments, without quotes and escapes */
    struct list children; /* the directives of its block */
    bool has_block;
    struct import_place place;
    const struct nginx_source *source; /* NULL in a snippet */
};

/* Returns "" past the last word, and for a NULL directive. */
static inline const char *nginx_word(const struct nginx_directive *directive, size_t idx)
{
    return directive != NULL && idx < directive->words.count ? directive->words.items[idx] : "";
}

struct nginx_syntax_error {
    size_t line;
    const char *text; /* lives as long as the draft */
};

/*
 * parse.c: returns a root whose children are the directives of the text, or NULL and an error.
 * Includes and environment variables stay as they are. A *_by_lua_block has no children.
 */
struct nginx_directive *nginx_parse(struct draft *draft, const struct nginx_source *source,
                                    const char *file, const char *text, size_t len,
                                    struct nginx_syntax_error *ret_error);

/* The same for a text without a source, such as an annotation of an Ingress. */
struct nginx_directive *nginx_parse_snippet(struct draft *draft, const char *text,
                                            struct nginx_syntax_error *ret_error);

/*
 * load.c: parses the sources, fills in the environment and replaces each include by its
 * directives. Returns the main context, in which fragments are part of one http or stream block.
 * Returns NULL after it has recorded an error.
 */
struct nginx_directive *nginx_load(struct import *import, struct draft *draft,
                                   const struct nginx_source *sources, size_t count);

/* Returns the text of a file that a directive names, such as a certificate, or NULL.
 * A note says where it was found, or why it was not. */
const char *nginx_read_file(struct import *import, struct draft *draft,
                            const struct nginx_directive *directive, const char *path);

/* pattern.c: returns an expression that matches the whole subjects in which nginx finds `text`,
 * with the same groups, or NULL if `text` is invalid. `lines`: a subject can contain a line feed.
 */
const char *nginx_whole_pattern(struct draft *draft, const char *text, bool ignore_case,
                                bool lines);

/* networks.c: the network of an allow or deny as a new string, or NULL if it is invalid. The result
 * is JSON's null if the rule can match no client. */
json_t *nginx_rule_network(const struct nginx_directive *directive);

/* parse.c: advances past $name or ${name} and returns the name. Its length is 0 if it is invalid.
 */
const char *nginx_scan_variable(const char **cursor, size_t *ret_len);

/* parse.c: both return -1 for an invalid text. */
long long ngx_milliseconds(const char *text);
long long ngx_bytes(const char *text);
/* parse.c: the Cache-Control for the time of `expires` as a new string, or NULL. */
json_t *nginx_cache_control(const char *time);
/* parse.c: divides the "Name: value" or "Name" of more_set_headers. Returns the value. */
const char *nginx_split_header(const char *text, size_t *ret_name_len);

/* The syntax of a field, and the parts that it can express. */
enum form { AS_CONSTANT, AS_TEST, AS_HEADER, AS_URL, AS_LOCATION, AS_PATH };

/* What surrounds a snippet. */
struct nginx_snippet {
    /* Runs first for each variable, with its name in lower case. Returns its value, or NULL. */
    const char *(*variable)(const void *ctx, const char *name);
    const void *ctx;
    bool is_literal;      /* those values are plain text instead of templates */
    const char *built_in; /* the variables of nginx that are allowed; NAME_ allows a family */
};

/* snippet.c: both return a new reference, or NULL if any part cannot be translated. */
json_t *nginx_snippet_text(const struct nginx_snippet *snippet, const char *text, enum form form);
/*
 * Returns the part of a Route's spec that a return, rewrite, if or location stands for. "target"
 * and "flag" are those of a rewrite that does not redirect, and "beatsRegex" marks ^~. The caller
 * must have checked the directives of a block against its allow list; a block can have one return
 * or rewrite.
 */
json_t *nginx_snippet_rule(const struct nginx_snippet *snippet,
                           const struct nginx_directive *directive);

/* ---- envsubst.c ---- */

/*
 * Fills in the environment variables of a template, as the official nginx image does at its start.
 * Pure. Thread: the owner's.
 */

/* Shared by all files of one configuration. */
struct envsubst {
    struct import *import;
    struct draft *draft;
    json_t *defined; /* keys: the variables that the configuration defines */
    json_t *filled;  /* keys: the variables that were replaced */
};

/* Appends the filled text to `out`. Returns false if it does not fit. */
bool envsubst_fill(struct envsubst *subst, char *const *environment, const char *file,
                   const char *text, size_t len, struct buf *out);

/* After the last file: records an error for each variable in the tree that has no value. */
void envsubst_check(struct envsubst *subst, const struct nginx_directive *block);

/* ---- cache_options.c ---- */

/*
 * Turns the proxy_cache_* directives of a location into a Route's `cache`, for nginx.conf and for
 * the snippets of ingress-nginx. The caller evaluates the variables. Pure. Thread: the owner's.
 */

/* Skein never stores a response for which this value of proxy_no_cache holds. */
#define NGINX_SETS_COOKIE "$upstream_http_set_cookie"

#define NGINX_STATUS_NOTE "the header %s is left out: Skein reports hits in Cache-Status"

struct nginx_cache {
    struct draft *draft;
    struct list blocks;  /* from the innermost; each maps a name to the list of its directives */
    json_t *key_headers; /* an array, or NULL */
    bool key_has_query;
    bool key_has_cookie;
    void (*note)(void *ctx, enum import_kind kind, const struct nginx_directive *at,
                 const char *text);
    void *ctx;
};

/* The directives of the innermost block that has any of this name, and the last of them. */
struct list nginx_cache_settings(const struct nginx_cache *cache, const char *name);
const struct nginx_directive *nginx_cache_setting(const struct nginx_cache *cache,
                                                  const char *name);

/* Reports why the route gets no cache. Returns false. */
bool nginx_cache_omit(const struct nginx_cache *cache, const struct nginx_directive *at,
                      const char *cause);

/*
 * Makes the key cover one variable of proxy_cache_key, given as Skein's %{...} or, if Skein has no
 * equal one, as nginx's $name. Returns false if no key can.
 */
bool nginx_cache_add_to_key(struct nginx_cache *cache, const char *variable);

/* Returns the field, which the draft keeps, or NULL. Reports what differs from nginx. */
json_t *nginx_cache_spec(const struct nginx_cache *cache, const char *zone);

#endif
