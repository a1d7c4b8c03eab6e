/*
 * The memory, work limit and small utilities of one translation of a text format.
 *
 * Everything that these functions return lives until draft_release. Thread: the owner's.
 */
#ifndef SKEIN_ADMIN_IMPORT_DRAFT_H
#define SKEIN_ADMIN_IMPORT_DRAFT_H

#include "node/base/defs.h"

#include <jansson.h>
#include <string.h>

struct list {
    void **items;
    size_t count;
};

struct draft {
    json_t *values;
    void *blocks;
    size_t budget; /* remaining work; the translation stops at 0 */
};

void draft_init(struct draft *draft, size_t input_bytes);
void draft_release(struct draft *draft);

/* Returns whether any budget is left. The functions below spend what they allocate. */
bool draft_spend(struct draft *draft, size_t work);

void *draft_new(struct draft *draft, size_t size); /* zeroed */
char *draft_printf(struct draft *draft, const char *fmt, ...) PRINTF_LIKE(2, 3);
json_t *draft_keep(struct draft *draft, json_t *value); /* takes the reference */
void draft_push(struct draft *draft, struct list *list, void *item);

const char *draft_dump(struct draft *draft, const json_t *value); /* compact JSON; "" for NULL */
/* A new object with the members that these space-separated keys name, in that order. */
json_t *draft_pick(struct draft *draft, const json_t *object, const char *keys);
/* Whether both have the same value, or none, at each of the space-separated paths. */
bool draft_same_fields(struct draft *draft, const json_t *one, const json_t *other,
                       const char *paths);

/* A map is a JSON object whose values are pointers. */
void draft_map_set(json_t *map, const char *key, const void *item);
void *draft_find(const json_t *map, const char *key);

/* These create the member if it is absent. */
struct list *draft_group(struct draft *draft, json_t *map, const char *key);
json_t *draft_object(json_t *parent, const char *key);
json_t *draft_array(json_t *parent, const char *key);

int draft_index(const char *text, const char *words); /* among space-separated words, or -1 */
long draft_number(const char *text);                  /* or -1 */

bool draft_is_listed(const char *name, const char *patterns); /* space-separated shell patterns */
/* These three change the text in place. draft_replace replaces each of the bytes. */
char *draft_to_lower(char *text);
char *draft_replace(char *text, const char *bytes, char with);
char *draft_trim(char *text, const char *blanks);
/* Doubles each byte of `doubled`, so that a template or replacement takes the text literally. */
const char *draft_escape(struct draft *draft, const char *text, const char *doubled);

/* Copies a subject of regex_match. PCRE2's machine code reads whole vectors around its end. */
const char *draft_padded(struct draft *draft, const char *text);

/* Returns the PEM blocks whose label ends with `label`, such as "PRIVATE KEY-". */
const char *draft_pem_blocks(struct draft *draft, const char *text, const char *label);

/*
 * Short names for the string and JSON operations that the translators of text formats use most.
 */

static inline bool same(const char *left, const char *right)
{
    return strcmp(left, right) == 0;
}

/* What follows the prefix, or NULL. */
static inline const char *after(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

/* Takes the reference. A NULL value sets nothing. */
static inline void put(json_t *object, const char *key, json_t *value)
{
    (void)json_object_set_new(object, key, value);
}

/* Whether the text is one of the space-separated words. */
static inline bool among(const char *text, const char *words)
{
    return draft_index(text, words) >= 0;
}

#endif
