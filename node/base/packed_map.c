/*
 * Pages of sorted records, opened and closed on demand.
 */
#include "node/base/packed_map.h"

#include "node/base/check.h"
#include "node/base/mem.h"

#include <string.h>
#include <zstd.h>

enum {
    PAGE_BYTES = 4096,
    HEADER_BYTES = 6, /* of a record: the lengths of its key and its value */
    COMPRESSION_LEVEL = 1,
};

struct packed_page {
    uint8_t *plain; /* the records; NULL while the page is closed */
    uint8_t *frame; /* NULL if `plain` has changed since it was compressed */
    uint64_t used;  /* the map's clock at the last use */
    uint32_t plain_len;
    uint32_t plain_size;
    uint32_t frame_len;
    uint32_t last; /* the offset of the record that was found last, or 0 */
    uint16_t bound_len;
    uint8_t bound[]; /* its keys are not below this, unless it is the first page */
};

/* A position in an open page. */
struct packed_place {
    size_t index;
    struct packed_page *page;
    size_t offset; /* of the first record that is not below the key, or plain_len */
    bool is_equal;
};

/* All maps of a thread share these, since a context is larger than many maps. */
static _Thread_local ZSTD_CCtx *compressor;
static _Thread_local ZSTD_DCtx *decompressor;

static int compare_keys(const void *left, size_t left_len, const void *right, size_t right_len)
{
    size_t len = MIN(left_len, right_len);
    int order = len != 0 ? memcmp(left, right, len) : 0;
    return order != 0 ? order : (left_len > right_len) - (left_len < right_len);
}

static struct packed_record record_at(const struct packed_page *page, size_t offset)
{
    uint16_t key_len = 0;
    uint32_t value_len = 0;
    const uint8_t *at = page->plain + offset;
    memcpy(&key_len, at, sizeof(key_len));
    memcpy(&value_len, at + sizeof(key_len), sizeof(value_len));
    return (struct packed_record){at + HEADER_BYTES, key_len, at + HEADER_BYTES + key_len,
                                  value_len};
}

static size_t record_bytes(struct packed_record record)
{
    return HEADER_BYTES + record.key_len + record.value_len;
}

/* ---- opening and closing ---- */

static void page_close(struct packed_page *page)
{
    if (page->frame == NULL) {
        compressor = compressor != NULL ? compressor : ZSTD_createCCtx();
        size_t capacity = ZSTD_compressBound(page->plain_len);
        uint8_t *frame = mem_grow(NULL, capacity, 1);
        ASSERT(compressor != NULL);
        size_t len = ZSTD_compressCCtx(compressor, frame, capacity, page->plain, page->plain_len,
                                       COMPRESSION_LEVEL);
        ASSERT(ZSTD_isError(len) == 0); /* only if memory runs out */
        page->frame = mem_dup(frame, len);
        page->frame_len = (uint32_t)len;
        mem_free(frame);
    }
    MEM_FREE(page->plain);
}

/* Lists a page as open, in place of the one that was used least recently. */
static void list_open(struct packed_map *map, struct packed_page *page)
{
    size_t oldest = 0;
    for (size_t i = 1; i < PACKED_MAP_OPEN_PAGES && map->open[oldest] != NULL; i++) {
        if (map->open[i] == NULL || map->open[i]->used < map->open[oldest]->used) {
            oldest = i;
        }
    }
    if (map->open[oldest] != NULL) {
        page_close(map->open[oldest]);
    }
    map->open[oldest] = page;
}

static struct packed_page *page_open(struct packed_map *map, size_t index)
{
    struct packed_page *page = map->pages[index];
    if (page->plain == NULL) {
        list_open(map, page);
        decompressor = decompressor != NULL ? decompressor : ZSTD_createDCtx();
        page->plain_size = MAX(page->plain_len, (uint32_t)PAGE_BYTES);
        page->plain = mem_grow(NULL, page->plain_size, 1);
        ASSERT(decompressor != NULL);
        size_t len = ZSTD_decompressDCtx(decompressor, page->plain, page->plain_len, page->frame,
                                         page->frame_len);
        ASSERT(len == page->plain_len);
    }
    page->used = ++map->clock;
    map->hint = index;
    return page;
}

/* Replaces `old_len` bytes of an open page by a gap of `new_len` bytes, and returns the gap. */
static uint8_t *page_splice(struct packed_page *page, size_t offset, size_t old_len, size_t new_len)
{
    size_t len = page->plain_len - old_len + new_len;
    if (len > page->plain_size) {
        page->plain_size = (uint32_t)MAX(len, MIN(2 * len, (size_t)PAGE_BYTES));
        page->plain = mem_grow(page->plain, page->plain_size, 1);
    }
    memmove(page->plain + offset + new_len, page->plain + offset + old_len,
            page->plain_len - offset - old_len);
    page->plain_len = (uint32_t)len;
    page->last = 0;
    MEM_FREE(page->frame);
    return page->plain + offset;
}

/* ---- the list of pages ---- */

/* The new page is open and empty. */
static struct packed_page *page_add(struct packed_map *map, size_t index, const void *bound,
                                    size_t bound_len)
{
    struct packed_page *page = mem_new(sizeof(*page) + bound_len);
    memcpy(page->bound, bound, bound_len);
    page->bound_len = (uint16_t)bound_len;
    page->used = ++map->clock;
    list_open(map, page);
    if ((map->page_count & (map->page_count - 1)) == 0) {
        map->pages = mem_grow(map->pages, 2 * map->page_count + 1, sizeof(*map->pages));
    }
    memmove(&map->pages[index + 1], &map->pages[index],
            (map->page_count++ - index) * sizeof(*map->pages));
    map->pages[index] = page;
    return page;
}

static void page_remove(struct packed_map *map, size_t index)
{
    struct packed_page *page = map->pages[index];
    for (size_t i = 0; i < PACKED_MAP_OPEN_PAGES; i++) {
        map->open[i] = map->open[i] != page ? map->open[i] : NULL;
    }
    memmove(&map->pages[index], &map->pages[index + 1],
            (--map->page_count - index) * sizeof(*map->pages));
    mem_free(page->plain);
    mem_free(page->frame);
    mem_free(page);
}

/* Moves the records from `offset` on to the end of another page. */
static void page_move(struct packed_page *from, size_t offset, struct packed_page *to)
{
    size_t len = from->plain_len - offset;
    memcpy(page_splice(to, to->plain_len, 0, len), from->plain + offset, len);
    (void)page_splice(from, offset, len, 0);
}

/* Splits an open page at the record that reaches the offset `at`, unless it has only one. */
static void page_split(struct packed_map *map, size_t index, size_t at)
{
    struct packed_page *page = map->pages[index];
    size_t offset = record_bytes(record_at(page, 0));
    if (offset == page->plain_len) {
        return;
    }
    while (offset < at && offset + record_bytes(record_at(page, offset)) < page->plain_len) {
        offset += record_bytes(record_at(page, offset));
    }
    struct packed_record first = record_at(page, offset);
    page_move(page, offset, page_add(map, index + 1, first.key, first.key_len));
}

/* Joins a page and the next one if they are small. */
static bool page_join(struct packed_map *map, size_t index)
{
    if (index + 1 >= map->page_count ||
        map->pages[index]->plain_len + map->pages[index + 1]->plain_len > PAGE_BYTES * 3 / 4) {
        return false;
    }
    struct packed_page *next = page_open(map, index + 1);
    page_move(next, 0, page_open(map, index));
    page_remove(map, index + 1);
    return true;
}

/* ---- records ---- */

static bool starts_above(const struct packed_map *map, size_t index, const void *key, size_t len)
{
    return index >= map->page_count ||
           (index != 0 &&
            compare_keys(map->pages[index]->bound, map->pages[index]->bound_len, key, len) > 0);
}

/* The map has a page. */
static struct packed_place locate(struct packed_map *map, const void *key, size_t len)
{
    size_t low = map->hint;
    if (starts_above(map, low, key, len) || !starts_above(map, low + 1, key, len)) {
        low = 0;
        for (size_t high = map->page_count; high - low > 1;) {
            size_t middle = low + (high - low) / 2;
            *(starts_above(map, middle, key, len) ? &high : &low) = middle;
        }
    }
    struct packed_page *page = page_open(map, low);
    struct packed_place place = {.index = low, .page = page};
    struct packed_record record = record_at(page, page->last);
    place.offset = compare_keys(record.key, record.key_len, key, len) <= 0 ? page->last : 0;
    for (; place.offset < page->plain_len; place.offset += record_bytes(record)) {
        record = record_at(page, place.offset);
        page->last = (uint32_t)place.offset;
        int order = compare_keys(record.key, record.key_len, key, len);
        if (order >= 0) {
            place.is_equal = order == 0;
            break;
        }
    }
    return place;
}

void packed_map_put(struct packed_map *map, const struct packed_record *record)
{
    ASSERT(record->key_len <= UINT16_MAX);
    struct packed_place place = map->page_count != 0
                                    ? locate(map, record->key, record->key_len)
                                    : (struct packed_place){.page = page_add(map, 0, "", 0)};
    struct packed_page *page = place.page;
    bool appends = place.offset == page->plain_len && place.index + 1 == map->page_count;
    size_t old_len = place.is_equal ? record_bytes(record_at(page, place.offset)) : 0;
    uint8_t *at = page_splice(page, place.offset, old_len, record_bytes(*record));
    const uint16_t key_len = (uint16_t)record->key_len;
    const uint32_t value_len = (uint32_t)record->value_len;
    memcpy(at, &key_len, sizeof(key_len));
    memcpy(at + sizeof(key_len), &value_len, sizeof(value_len));
    memcpy(at + HEADER_BYTES, record->key, key_len);
    if (value_len != 0) {
        memcpy(at + HEADER_BYTES + key_len, record->value, value_len);
    }
    page->last = (uint32_t)place.offset;
    map->count += place.is_equal ? 0 : 1;
    if (page->plain_len > PAGE_BYTES) { /* ascending keys leave full pages behind */
        page_split(map, place.index, appends ? place.offset : page->plain_len / 2);
    }
}

void packed_map_remove(struct packed_map *map, const void *key, size_t key_len)
{
    struct packed_place place =
        map->page_count != 0 ? locate(map, key, key_len) : (struct packed_place){0};
    if (!place.is_equal) {
        return;
    }
    map->count--;
    (void)page_splice(place.page, place.offset, record_bytes(record_at(place.page, place.offset)),
                      0);
    if (place.page->plain_len == 0) {
        page_remove(map, place.index);
    } else if (!page_join(map, place.index) && place.index != 0) {
        (void)page_join(map, place.index - 1);
    }
}

bool packed_map_get(struct packed_map *map, const void *key, size_t key_len,
                    struct packed_record *ret_record)
{
    struct packed_place place =
        map->page_count != 0 ? locate(map, key, key_len) : (struct packed_place){0};
    if (place.is_equal) {
        *ret_record = record_at(place.page, place.offset);
    }
    return place.is_equal;
}

bool packed_map_seek(struct packed_map *map, const void *key, size_t key_len,
                     struct packed_record *ret_record)
{
    if (map->page_count == 0) {
        return false;
    }
    struct packed_place place = locate(map, key, key_len);
    if (place.offset < place.page->plain_len) {
        *ret_record = record_at(place.page, place.offset);
    } else if (place.index + 1 < map->page_count) {
        *ret_record = record_at(page_open(map, place.index + 1), 0);
    } else {
        return false;
    }
    return true;
}

void packed_map_deinit(struct packed_map *map)
{
    while (map->page_count != 0) {
        page_remove(map, map->page_count - 1);
    }
    mem_free(map->pages);
    *map = (struct packed_map){0};
}
