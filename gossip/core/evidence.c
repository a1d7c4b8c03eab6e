/*
 * The pages of deletion records; see evidence.h.
 */
#include "gossip/core/evidence.h"

#include "gossip/core/row_table.h"
#include "node/base/hash.h"
#include "node/base/mem.h"

enum { GROUP_PAGES = 512, WORD_NUMBER = 0, WORD_HORIZON = 1, HEAD_WORDS = 2 };

/* Part of the protocol and of the stored form. */
static const uint64_t record_key = 0x64656c6574696f6eU;

void evidence_init(struct evidence *evidence)
{
    *evidence = (struct evidence){
        .group_pages = GROUP_PAGES,
        .page_records = (GOSSIP_PAGE_WORDS_MAX - HEAD_WORDS) / 2,
    };
}

size_t evidence_page_count(const struct evidence *evidence)
{
    return evidence->pages != NULL ? (size_t)EVIDENCE_GROUPS * evidence->group_pages : 0;
}

void evidence_deinit(struct evidence *evidence)
{
    for (size_t i = 0; i < evidence_page_count(evidence); i++) {
        mem_free(evidence->pages[i].words);
    }
    MEM_FREE(evidence->pages);
}

/* ---- one page ---- */

static uint64_t key_of(const struct row *row)
{
    return hash_sip64(record_key, row->kind, row->id, row->id_len);
}

static size_t number_of(const struct evidence *evidence, enum evidence_group group,
                        const struct row *row)
{
    return (size_t)group * evidence->group_pages +
           row_key_hash(row->kind, row->id, row->id_len) % evidence->group_pages;
}

static struct evidence_page *page_get(struct evidence *evidence, size_t number)
{
    if (evidence->pages == NULL) {
        evidence->pages =
            mem_array((size_t)EVIDENCE_GROUPS * evidence->group_pages, sizeof(*evidence->pages));
    }
    struct evidence_page *page = &evidence->pages[number];
    if (page->words == NULL) {
        page->words = mem_array(HEAD_WORDS, sizeof(*page->words));
        page->words[WORD_NUMBER] = number;
        page->count = HEAD_WORDS;
    }
    return page;
}

/* Returns true if the word has changed. */
static bool raise_word(uint64_t *word, uint64_t value)
{
    bool is_higher = value > *word;
    *word = MAX(*word, value);
    return is_higher;
}

/* The word with the time of the key's record, or NULL. */
static uint64_t *find_time(const struct evidence_page *page, uint64_t key)
{
    for (size_t i = HEAD_WORDS; i < page->count; i += 2) {
        if (page->words[i] == key) {
            return &page->words[i + 1];
        }
    }
    return NULL;
}

/* Returns true if the page has changed. */
static bool page_add(const struct evidence *evidence, struct evidence_page *page, uint64_t key,
                     uint64_t hlc)
{
    uint64_t *time = find_time(page, key);
    if (time != NULL) {
        return raise_word(time, hlc);
    }
    size_t size = HEAD_WORDS + 2 * (size_t)evidence->page_records;
    if (page->count == HEAD_WORDS) { /* growing in steps would fragment the heap */
        page->words = mem_grow(page->words, size, sizeof(*page->words));
    }
    uint64_t *words = page->words;
    size_t at = page->count;
    if (at < size) {
        page->count += 2;
    } else {
        at = HEAD_WORDS;
        for (size_t i = at; i < size; i += 2) {
            at = words[i + 1] < words[at + 1] ? i : at;
        }
        if (hlc <= words[at + 1]) {
            return raise_word(&words[WORD_HORIZON], hlc);
        }
        (void)raise_word(&words[WORD_HORIZON], words[at + 1]);
    }
    words[at] = key;
    words[at + 1] = hlc;
    return true;
}

static void mark_dirty_if(struct evidence *evidence, struct evidence_page *page, bool changed)
{
    page->dirty = page->dirty || changed;
    evidence->dirty = evidence->dirty || changed;
}

/* ---- records ---- */

void evidence_add(struct evidence *evidence, enum evidence_group group, const struct row *row)
{
    struct evidence_page *page = page_get(evidence, number_of(evidence, group, row));
    mark_dirty_if(evidence, page, page_add(evidence, page, key_of(row), row->hlc));
}

void evidence_raise_horizon(struct evidence *evidence, enum evidence_group group, uint64_t hlc)
{
    for (size_t i = 0; hlc != 0 && i < evidence->group_pages; i++) {
        struct evidence_page *page = page_get(evidence, (size_t)group * evidence->group_pages + i);
        mark_dirty_if(evidence, page, raise_word(&page->words[WORD_HORIZON], hlc));
    }
}

uint64_t evidence_deleted_at(const struct evidence *evidence, enum evidence_group group,
                             const struct row *row)
{
    if (evidence->pages == NULL) {
        return 0;
    }
    const uint64_t *time =
        find_time(&evidence->pages[number_of(evidence, group, row)], key_of(row));
    return time != NULL ? *time : 0;
}

enum evidence_verdict evidence_check(const struct evidence *evidence, enum evidence_group group,
                                     const struct row *row)
{
    if (row->hlc <= evidence_deleted_at(evidence, group, row)) {
        return EVIDENCE_DELETED;
    }
    const uint64_t *words =
        evidence->pages != NULL ? evidence->pages[number_of(evidence, group, row)].words : NULL;
    return words != NULL && row->hlc <= words[WORD_HORIZON] ? EVIDENCE_UNKNOWN
                                                            : EVIDENCE_NOT_DELETED;
}

bool evidence_merge(struct evidence *evidence, const struct gossip_page *page, bool persist)
{
    if (page->count < HEAD_WORDS || page->count > GOSSIP_PAGE_WORDS_MAX || page->count % 2 != 0 ||
        page->words[WORD_NUMBER] >= (uint64_t)EVIDENCE_GROUPS * evidence->group_pages) {
        return false;
    }
    for (size_t i = WORD_HORIZON; i < page->count; i += 2) {
        if (page->words[i] >= HLC_MAX) {
            return false;
        }
    }
    struct evidence_page *own = page_get(evidence, page->words[WORD_NUMBER]);
    bool changed = raise_word(&own->words[WORD_HORIZON], page->words[WORD_HORIZON]);
    for (size_t i = HEAD_WORDS; i < page->count; i += 2) {
        changed = page_add(evidence, own, page->words[i], page->words[i + 1]) || changed;
    }
    mark_dirty_if(evidence, own, changed && persist);
    return true;
}

/* ---- persisting ---- */

struct gossip_page *evidence_take_dirty(struct evidence *evidence, size_t *ret_count)
{
    *ret_count = 0;
    if (!evidence->dirty) {
        return NULL;
    }
    struct gossip_page *pages = mem_array(evidence_page_count(evidence), sizeof(*pages));
    for (size_t i = 0; i < evidence_page_count(evidence); i++) {
        struct evidence_page *page = &evidence->pages[i];
        if (page->dirty) {
            pages[(*ret_count)++] = (struct gossip_page){page->words, page->count};
            page->dirty = false;
            page->storing = true;
        }
    }
    evidence->dirty = false;
    return pages;
}

void evidence_stored(struct evidence *evidence, bool is_durable)
{
    for (size_t i = 0; i < evidence_page_count(evidence); i++) {
        struct evidence_page *page = &evidence->pages[i];
        mark_dirty_if(evidence, page, page->storing && !is_durable);
        page->storing = false;
    }
}

void evidence_mark_all_dirty(struct evidence *evidence)
{
    for (size_t i = 0; i < evidence_page_count(evidence); i++) {
        mark_dirty_if(evidence, &evidence->pages[i], evidence->pages[i].words != NULL);
    }
}
