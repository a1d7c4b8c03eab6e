/*
 * A growing body moves in memory, so its readers copy from it under the stream's lock. That lock is
 * taken before the store's.
 */
#include "node/proxy/cache/cache_stream.h"

#include "node/proxy/cache/cache_int.h"
#include "node/proxy/cache/cache_store.h"

enum { LEAD_BYTES_MAX = 16 << 20 }; /* of the fastest reader over the slowest, in the queue */

struct cache_piece {
    struct cache_piece *next;
    uint32_t readers; /* that have not passed it */
    size_t charge;    /* 0: the writer pauses until every reader has reached it */
    size_t len;
    char bytes[];
};

struct cache_stream {
    pthread_mutex_t lock;
    struct cache_body *body;
    struct cache_piece *first, *last;
    size_t charged_bytes;
    uint32_t readers;
    bool has_overflowed;
    bool is_drained; /* some reader has taken the last piece */
    bool has_ended;  /* the queue is complete */
};

static void enter(struct cache_stream *stream)
{
    (void)pthread_mutex_lock(&stream->lock);
}

static void leave(struct cache_stream *stream)
{
    (void)pthread_mutex_unlock(&stream->lock);
}

/* ---- the writer ---- */

bool cache_stream_open(struct cache_body *body)
{
    if (!cache_charge(body->space, sizeof(*body->stream))) {
        return false;
    }
    body->stream = mem_new(sizeof(*body->stream));
    body->stream->body = body;
    (void)pthread_mutex_init(&body->stream->lock, NULL);
    return true;
}

void cache_stream_free(struct cache_stream *stream)
{
    if (stream != NULL) {
        cache_discharge(stream->body->space, sizeof(*stream));
        (void)pthread_mutex_destroy(&stream->lock);
        mem_free(stream);
    }
}

bool cache_stream_append(struct cache_stream *stream, const char *bytes, size_t len)
{
    enter(stream);
    bool has_room = cache_body_append(stream->body, bytes, len);
    leave(stream);
    cache_body_notify(stream->body);
    return has_room;
}

static void add_piece(struct cache_stream *stream, const char *bytes, size_t len)
{
    struct cache_space *space = stream->body->space;
    struct cache_piece *piece = mem_new(sizeof(*piece) + len);
    size_t charge = sizeof(*piece) + len + CACHE_ALLOCATION_OVERHEAD;
    piece->readers = stream->readers;
    piece->len = len;
    memcpy(piece->bytes, bytes, len);
    bool is_pausing = stream->first != stream->last && stream->last->charge == 0;
    if (stream->readers > 1 && !is_pausing && stream->charged_bytes + charge <= LEAD_BYTES_MAX &&
        cache_pin_has_room(space, charge, LEAD_BYTES_MAX) && cache_charge(space, charge)) {
        piece->charge = charge;
        stream->charged_bytes += charge;
        cache_pin_resize(stream->body, (int64_t)charge);
    }
    *(stream->first != NULL ? &stream->last->next : &stream->first) = piece;
    stream->last = piece;
    stream->is_drained = false;
}

void cache_stream_overflow(struct cache_stream *stream, const char *bytes, size_t len)
{
    enter(stream);
    stream->has_overflowed = true;
    if (stream->readers != 0) {
        add_piece(stream, bytes, len);
    }
    leave(stream);
    cache_body_notify(stream->body);
}

void cache_stream_finish(struct cache_stream *stream)
{
    enter(stream);
    if (stream->has_overflowed) {
        stream->has_ended = true;
    } else {
        cache_body_finish(stream->body);
    }
    leave(stream);
    cache_body_notify(stream->body);
}

static enum cache_demand demand_of(const struct cache_stream *stream)
{
    if (stream->readers == 0) {
        return CACHE_DEMAND_NO_READER;
    }
    return stream->is_drained && (stream->first == stream->last || stream->last->charge != 0)
               ? CACHE_DEMAND_MORE
               : CACHE_DEMAND_PAUSE;
}

enum cache_demand cache_stream_demand(struct cache_stream *stream)
{
    enter(stream);
    enum cache_demand demand = demand_of(stream);
    leave(stream);
    return demand;
}

/* ---- readers ---- */

bool cache_stream_join(struct cache_stream_reader *reader, struct cache_stream *stream)
{
    enter(stream);
    if (!stream->has_overflowed) {
        stream->readers++;
        reader->stream = stream;
    }
    leave(stream);
    return reader->stream != NULL;
}

/* Readers pass the pieces in order, so one without readers is the first. */
static void pass(struct cache_stream *stream, struct cache_piece *piece)
{
    if (piece != NULL && --piece->readers == 0) {
        stream->first = piece->next;
        stream->charged_bytes -= piece->charge;
        cache_pin_resize(stream->body, -(int64_t)piece->charge);
        cache_discharge(stream->body->space, piece->charge);
        mem_free(piece);
    }
}

void cache_stream_leave(struct cache_stream_reader *reader)
{
    struct cache_stream *stream = reader->stream;
    if (stream == NULL) {
        return;
    }
    enter(stream);
    for (struct cache_piece *piece = reader->piece != NULL ? reader->piece : stream->first, *next;
         piece != NULL; piece = next) {
        next = piece->next;
        pass(stream, piece);
    }
    stream->readers--;
    bool wakes_writer = stream->has_overflowed;
    leave(stream);
    if (wakes_writer) {
        cache_body_notify(stream->body);
    }
    *reader = (struct cache_stream_reader){0};
}

const char *cache_stream_read(struct cache_stream *stream, uint64_t offset, size_t len,
                              char *scratch)
{
    enter(stream);
    const char *bytes = cache_body_read(stream->body, offset, len, scratch);
    if (bytes != NULL && bytes != scratch) {
        bytes = memcpy(scratch, bytes, len);
    }
    leave(stream);
    return bytes;
}

bool cache_stream_next(struct cache_stream_reader *reader, uint64_t offset, struct cache_text *ret)
{
    struct cache_stream *stream = reader->stream;
    bool wakes_writer = false;
    *ret = (struct cache_text){0};
    enter(stream);
    struct cache_piece *next = reader->piece != NULL ? reader->piece->next : stream->first;
    bool has_more = next != NULL || !stream->has_ended;
    if (next != NULL && offset == atomic_load(&stream->body->filled)) {
        enum cache_demand before = demand_of(stream);
        pass(stream, reader->piece);
        reader->piece = next;
        stream->is_drained |= next == stream->last;
        wakes_writer = demand_of(stream) != before;
        *ret = (struct cache_text){next->bytes, next->len};
    }
    leave(stream);
    if (wakes_writer) {
        cache_body_notify(stream->body);
    }
    return has_more;
}
