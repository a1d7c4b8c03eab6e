/*
 * A sorted map from bytes to bytes that keeps its records compressed.
 *
 * Neighboring records share a page of a few kilobytes. The pages that were used last are open;
 * the others exist only as zstd frames. Reaching a record of a closed page costs some microseconds,
 * so a map suits many similar records of which few are in use at a time.
 * Thread: the owner's.
 */
#ifndef SKEIN_NODE_BASE_PACKED_MAP_H
#define SKEIN_NODE_BASE_PACKED_MAP_H

#include "node/base/defs.h"

enum { PACKED_MAP_OPEN_PAGES = 16 };

/* Starts zeroed. */
struct packed_map {
    struct packed_page **pages; /* ascending; none is empty */
    size_t page_count;
    size_t count; /* records */
    size_t hint;  /* the position of the page that was used last */
    uint64_t clock;
    struct packed_page *open[PACKED_MAP_OPEN_PAGES];
};

/* A record that a map returns is valid until the next call with that map. */
struct packed_record {
    const uint8_t *key; /* at most UINT16_MAX bytes; the order is that of memcmp, shorter first */
    size_t key_len;
    const uint8_t *value;
    size_t value_len;
};

void packed_map_deinit(struct packed_map *map);

/* Adds or replaces a record, which must not point into the map. */
void packed_map_put(struct packed_map *map, const struct packed_record *record);
void packed_map_remove(struct packed_map *map, const void *key, size_t key_len);

bool packed_map_get(struct packed_map *map, const void *key, size_t key_len,
                    struct packed_record *ret_record);
/* Finds the first record whose key is not below `key`, which must not point into the map. */
bool packed_map_seek(struct packed_map *map, const void *key, size_t key_len,
                     struct packed_record *ret_record);

#endif
