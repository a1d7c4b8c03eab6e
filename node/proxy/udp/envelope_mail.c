/*
 * Collects datagrams for other workers, and posts them at the end of the loop turn.
 */
#include "node/proxy/udp/envelope_mail.h"

#include "node/base/mem.h"
#include "node/proxy/udp/datagram_hub.h"

struct envelope_mail {
    struct worker_callback callback;
    struct worker *to;
    size_t count;
    size_t len;
    size_t capacity;
    uint8_t records[]; /* each is a struct envelope, followed by its payload */
};

struct envelope_outbox {
    struct worker *worker;
    struct task flush;
    bool is_flush_due;
    struct envelope_mail *open[PROXY_WORKERS_MAX];
};

static void release_mail(struct envelope_mail *mail)
{
    atomic_fetch_sub_explicit(&mail->to->datagram_hop->mail_bytes, mail->len, memory_order_relaxed);
    mem_free(mail);
}

static void on_envelope_mail(struct worker_mail *message)
{
    struct envelope_mail *mail = CONTAINER_OF(message, struct envelope_mail, callback.mail);
    struct worker *worker = mail->to;
    worker_online(worker);
    for (size_t at = 0; at < mail->len && !worker->stopping;) {
        struct envelope envelope;
        memcpy(&envelope, mail->records + at, sizeof(envelope));
        envelope.datagram.bytes = mail->records + at + sizeof(envelope);
        at += sizeof(envelope) + envelope.datagram.len;
        worker->proxy->hub->on_envelope(worker, &envelope);
        worker_settle(worker);
    }
    release_mail(mail);
}

static void post_mails(struct task *task)
{
    struct envelope_outbox *outbox = CONTAINER_OF(task, struct envelope_outbox, flush);
    struct worker *worker = outbox->worker;
    outbox->is_flush_due = false;
    for (size_t i = 0; i < worker->proxy->worker_count; i++) {
        struct envelope_mail *mail = outbox->open[i];
        outbox->open[i] = NULL;
        if (mail != NULL && io_loop_post_mt(&mail->to->io, &mail->callback.mail.mail) != RC_OK) {
            counter_add(&worker->datagram_hop->stats[HUB_QUEUE_FULL], mail->count);
            release_mail(mail);
        }
    }
}

/* Returns the open message for that worker, with room for `size` more bytes. */
static struct envelope_mail *open_mail(struct envelope_outbox *outbox, struct worker *to,
                                       size_t size)
{
    struct envelope_mail *mail = outbox->open[to->io.idx];
    if (mail == NULL) {
        mail = mem_grow(NULL, 1, sizeof(*mail) + size);
        *mail = (struct envelope_mail){
            .callback = {{.kind = WORKER_MAIL_CALLBACK}, on_envelope_mail},
            .to = to,
            .capacity = size,
        };
    } else if (mail->capacity - mail->len < size) {
        mail->capacity = 2 * (mail->len + size);
        mail = mem_grow(mail, 1, sizeof(*mail) + mail->capacity);
    }
    outbox->open[to->io.idx] = mail;
    return mail;
}

bool envelope_mail_send(struct worker *worker, size_t to_idx, const struct envelope *envelope)
{
    struct datagram_hop *hop = worker->datagram_hop;
    struct worker *to = worker->proxy->workers[to_idx];
    _Atomic size_t *waiting = &to->datagram_hop->mail_bytes;
    size_t size = sizeof(*envelope) + envelope->datagram.len;
    if (atomic_fetch_add_explicit(waiting, size, memory_order_relaxed) + size >
        ENVELOPE_MAIL_BYTES_MAX) {
        atomic_fetch_sub_explicit(waiting, size, memory_order_relaxed);
        hub_count(worker, HUB_QUEUE_FULL);
        return false;
    }
    if (hop->outbox == NULL) {
        hop->outbox = mem_new(sizeof(*hop->outbox));
        hop->outbox->worker = worker;
    }
    struct envelope_mail *mail = open_mail(hop->outbox, to, size);
    memcpy(mail->records + mail->len, envelope, sizeof(*envelope));
    memcpy(mail->records + mail->len + sizeof(*envelope), envelope->datagram.bytes,
           envelope->datagram.len);
    mail->len += size;
    mail->count++;
    if (!hop->outbox->is_flush_due) {
        hop->outbox->is_flush_due = true;
        worker_defer_last(worker, &hop->outbox->flush, post_mails);
    }
    return true;
}
