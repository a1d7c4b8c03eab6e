/*
 * The end of a response whose grown window still waits in the queue of a paused client.
 *
 * Ending the exchange would return the window's charge while the bytes are still in memory. A tail
 * therefore takes the place of the stream, keeps the charge, and ends the exchange when the client
 * resumes. It needs no connection, so the endpoint may close that meanwhile.
 */
#include "node/base/mem.h"
#include "node/proxy/base/ops_check.h"
#include "node/proxy/upstream/mux.h"

struct mux_tail {
    struct upstream_side side;
    struct worker *worker;
    struct receive_account account;
    struct receive_window window;
    struct task task;
    struct buf trailers;
    uint64_t sent;
    char last_byte;
    bool has_last_byte;
    bool is_queued;   /* `task` is queued or running, and frees the tail */
    bool is_released; /* the exchange has let go of it */
};

static struct mux_tail *of_side(const struct upstream_side *side)
{
    return CONTAINER_OF(unconst(side), struct mux_tail, side);
}

static void tail_free(struct mux_tail *tail)
{
    receive_window_release(&tail->window, &tail->account);
    buf_deinit(&tail->trailers);
    mem_free(tail);
}

static void on_resumed(struct task *task)
{
    struct mux_tail *tail = CONTAINER_OF(task, struct mux_tail, task);
    if (!tail->is_released && tail->has_last_byte) {
        exchange_response_data(tail->side.exchange, &tail->last_byte, 1);
    }
    if (!tail->is_released) {
        exchange_response_end(tail->side.exchange, http_fields_of(&tail->trailers));
    }
    tail_free(tail);
}

static void side_hold(struct upstream_side *side, bool hold)
{
    struct mux_tail *tail = of_side(side);
    if (!hold && !tail->is_queued) {
        tail->is_queued = true;
        worker_defer(tail->worker, &tail->task, on_resumed);
    }
}

static void side_release(struct upstream_side *side)
{
    struct mux_tail *tail = of_side(side);
    tail->is_released = true;
    if (!tail->is_queued) {
        tail_free(tail);
    }
}

static uint64_t side_sent(const struct upstream_side *side)
{
    return of_side(side)->sent;
}

static enum upstream_phase side_phase(UNUSED const struct upstream_side *side)
{
    return UPSTREAM_READY;
}

/* The rest of the request is dropped, as after any complete response. */
static void drop_data(UNUSED struct upstream_side *side, UNUSED const char *bytes,
                      UNUSED size_t len)
{
}

static void drop_end(UNUSED struct upstream_side *side, UNUSED struct http_fields trailers)
{
}

static void ignore(UNUSED struct upstream_side *side)
{
}

static const struct upstream_ops side_ops = {
    .request = ignore,
    .data = drop_data,
    .end = drop_end,
    .hold = side_hold,
    .finish = ignore,
    .sent = side_sent,
    .phase = side_phase,
    .release = side_release,
    .abandon = side_release,
};
CHECK_OPS(side_ops);

void mux_tail_replace(struct mux_stream *stream, struct http_fields trailers)
{
    struct exchange *exchange = stream->side.exchange;
    struct mux_tail *tail = mem_new(sizeof(*tail));
    bool is_request_paused = stream->full;
    tail->side = (struct upstream_side){.ops = &side_ops, .exchange = exchange};
    tail->worker = exchange->worker;
    tail->sent = stream->sent;
    tail->last_byte = stream->last_byte;
    tail->has_last_byte = stream->has_last_byte;
    if (trailers.len != 0) {
        buf_init(&tail->trailers, trailers.len);
        (void)buf_put(&tail->trailers, trailers.data, trailers.len);
    }
    tail->window = receive_window_detach(&stream->window, &stream->mux->windows, &tail->account);
    exchange->upstream = &tail->side;
    stream->side.ops->abandon(&stream->side);
    if (is_request_paused) {
        exchange_upstream_full(exchange, false);
    }
}
