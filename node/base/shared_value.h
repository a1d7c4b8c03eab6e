/*
 * Immutable values with a reference count, which many routes use but only one compiles. A value is
 * found again by its content, or by the address of its source in a frozen block, such as a Policy.
 * See docs/design/memory.md. Thread: any.
 */
#ifndef SKEIN_NODE_BASE_SHARED_VALUE_H
#define SKEIN_NODE_BASE_SHARED_VALUE_H

#include "node/base/defs.h"

/* Reading a shorter list again costs less than looking it up. */
enum { SHARED_LIST_MIN = 16 };

/* A static variable for each kind of value. */
struct shared_type {
    void (*deinit)(void *value);    /* may be NULL; must not read the value's source */
    struct shared_entry *published; /* private */
};

/* Returns zeroed memory with one reference, aligned for pointers. It is wiped when it is freed. */
void *shared_new(struct shared_type *type, size_t size);
void *shared_ref(void *value);  /* returns the value */
void shared_unref(void *value); /* NULL is accepted */

/* ---- by content ---- */

/* Returns a new reference, or NULL. */
void *shared_find(struct shared_type *type, const void *key, size_t len);

/* Lets shared_find return this new, complete value while it has references. The key is public. */
void shared_publish(void *value, const void *key, size_t len);

/* ---- by source ---- */

/* Makes a new, complete value a frozen block. */
void shared_freeze(void *block);

/* Returns the frozen block around this address, without a reference, or NULL. */
void *shared_block_of(const void *part);
bool shared_contains(const void *block, const void *part);

/* Makes a new value keep a block into which it points. Repeated calls have no effect. */
void shared_borrow(void *value, void *block);

/* Publishes a new value for exactly as long as the block around `source` exists, so the key may
 * have addresses in that block. Returns false if there is no such block, or if it is full. */
bool shared_attach(void *value, const void *source, const void *key, size_t len);

/* The same pair for a value that depends on nothing but its source. */
void *shared_find_for(struct shared_type *type, const void *source);
void shared_attach_to(void *value, const void *source);

/* Records that a check has passed for a part of a frozen block. Other parts never get a mark. */
void shared_mark(struct shared_type *check, const void *part);
bool shared_is_marked(struct shared_type *check, const void *part);

#endif
