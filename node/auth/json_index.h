/*
 * Checks the syntax of JSON text (RFC 8259) and finds values in it without converting the others.
 *
 * Jansson refuses a whole document for one large integer, NUL escape, unpaired surrogate or deep
 * array. Issuers put such values into claims that the node never reads.
 * Thread: any. Every function accepts NULL, which stands for an absent value.
 */
#ifndef SKEIN_NODE_AUTH_JSON_INDEX_H
#define SKEIN_NODE_AUTH_JSON_INDEX_H

#include "node/base/buf.h"

/* A value or a member name. Its descendants follow it in the index. */
struct json_node {
    const char *at;
    size_t len;
    size_t count; /* of this node and its descendants */
};

/* Returns the root, or NULL unless the text is one JSON object in UTF-8. The index borrows the
 * text; the caller frees it with mem_free. */
struct json_node *json_index_new(const char *text, size_t len);

/* Tests the type by its first character: one of { [ " or n for null. */
static inline bool json_node_is(const struct json_node *node, char first)
{
    return node != NULL && node->at[0] == first;
}

/* Returns the element after `previous`, or the first one if that is NULL. */
const struct json_node *json_node_next(const struct json_node *array,
                                       const struct json_node *previous);

/* Returns the value of a member. If the name occurs twice, sets *duplicate and returns NULL. */
const struct json_node *json_node_member(const struct json_node *object, const char *name,
                                         size_t len, bool *duplicate);

/* Returns whether the node is a string with exactly this content. */
bool json_node_equals(const struct json_node *node, const char *text, size_t len);
bool json_node_is_text(const struct json_node *node, const char *text);

/* Returns false unless the node is a number within the range of a double. */
bool json_node_number(const struct json_node *node, double *ret_number);

/* Appends the content of a string, which may include NUL, or any other value as compact JSON.
 * Returns false if the string has an unpaired surrogate or the buffer is full. */
bool json_node_put(const struct json_node *node, struct buf *out);

/* Returns whether the node is an array that has this string. */
bool json_node_lists(const struct json_node *list, const char *text);

#endif
