/*
 * uthash with our memory and our hash: its own default falls through cases, which our warnings
 * refuse, and SipHash keeps tables flat whatever names operators choose. Include this instead of
 * <uthash.h>.
 *
 * The key is fixed, so that a simulation replays; tables that clients can fill have their own
 * (node/proxy/route/hosts.h).
 */
#ifndef SKEIN_NODE_BASE_HASHTABLE_H
#define SKEIN_NODE_BASE_HASHTABLE_H

#include "node/base/hash.h"
#include "node/base/mem.h"

#define uthash_malloc(size)    mem_new(size)
#define uthash_free(ptr, size) mem_free(ptr)

#define HASH_FUNCTION(keyptr, keylen, hashv)                                                       \
    ((hashv) = (unsigned)hash_sip64(0x736b65696eU, 0x7461626c65U, (keyptr), (keylen)))

#include <uthash.h>

/* Empties a table whose handle is named hh, and then passes each of its items to free_item. */
#define HASH_FREE_ALL(head, free_item)                                                             \
    do {                                                                                           \
        __typeof__(head) item_ = (head);                                                           \
        HASH_CLEAR(hh, head);                                                                      \
        while (item_ != NULL) {                                                                    \
            void *next_ = item_->hh.next;                                                          \
            free_item(item_);                                                                      \
            item_ = next_;                                                                         \
        }                                                                                          \
    } while (0)

#endif
