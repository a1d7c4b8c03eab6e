/*
 * Transfers deletion records (evidence.h): all pages before an inventory, and in an audit those of
 * the buckets that differ. The receiver merges them immediately, because a record is true whether
 * or not its session completes.
 */
#include "gossip/core/core.h"
#include "node/base/mem.h"

#include <string.h>

void pages_select(const struct gossip *core, struct stream *stream, const uint32_t *buckets,
                  size_t count)
{
    uint32_t group_pages = core->kv.evidence.group_pages;
    stream->wanted_pages = mem_array(group_pages, sizeof(*stream->wanted_pages));
    for (size_t i = 0; i < count; i++) {
        stream->wanted_pages[buckets[i] % group_pages] = true;
    }
}

bool pages_send(struct gossip *core, struct stream *stream)
{
    const struct evidence *evidence = &core->kv.evidence;
    size_t end = stream->has_evidence ? evidence_page_count(evidence) : 0;
    while (stream->next_page < end) {
        if (stream->credit == 0) {
            return false;
        }
        uint64_t words[MSG_BUCKETS];
        uint32_t lengths[MSG_CHUNK_ROWS];
        struct gossip_part part = {.kind = PART_EVIDENCE, .hashes = words, .buckets = lengths};
        while (stream->next_page < end && part.bucket_count < core->chunk_rows &&
               part.hash_count + GOSSIP_PAGE_WORDS_MAX <= MSG_BUCKETS) {
            size_t number = stream->next_page++;
            const struct evidence_page *page = &evidence->pages[number];
            if (page->count != 0 && (stream->wanted_pages == NULL ||
                                     stream->wanted_pages[number % evidence->group_pages])) {
                memcpy(words + part.hash_count, page->words, page->count * sizeof(*words));
                part.hash_count += page->count;
                lengths[part.bucket_count++] = page->count;
            }
        }
        if (part.bucket_count != 0) {
            stream->credit--;
            stream_parts(core, stream, &part, 1);
        }
    }
    return true;
}

bool pages_receive(struct gossip *core, struct stream *stream, const struct gossip_part *part)
{
    size_t used = 0;
    for (size_t i = 0; i < part->bucket_count; i++) {
        size_t count = part->buckets[i];
        if (count == 0 || count > part->hash_count - used ||
            !evidence_merge(&core->kv.evidence, &(struct gossip_page){part->hashes + used, count},
                            true)) {
            return false;
        }
        used += count;
    }
    stream->owed++;
    stage_note_progress(core, stream);
    return used == part->hash_count;
}
