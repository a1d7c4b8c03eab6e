/*
 * POST /v1/backup: the whole database of this node as a file. It is a POST because it belongs into
 * the audit trail: the file has everything, though secrets only as sealed as on the disk.
 */
#include "admin/server/server.h"

#include "node/base/mem.h"

enum { RESIDENT_BYTES_MAX = 64 * ADMIN_PART_BYTES };

struct backup {
    struct admin_copy copy;
    size_t sent;
    uv_loop_t *loop;
    uv_work_t work;
};

static void release_copy(uv_work_t *work)
{
    const struct backup *backup = work->data;
    backup->copy.release(backup->copy.owner);
}

static void on_released(uv_work_t *work, int status UNUSED)
{
    mem_free(work->data);
}

/* Freeing a large copy takes long, so the thread pool does it. */
static void backup_free(void *state)
{
    struct backup *backup = state;
    backup->work.data = backup;
    (void)uv_queue_work(backup->loop, &backup->work, release_copy, on_released); /* cannot fail */
}

static enum part produce(struct call *call, struct buf *out)
{
    struct backup *backup = call->state;
    size_t len = MIN((size_t)ADMIN_PART_BYTES, backup->copy.len - backup->sent);
    (void)buf_put(out, backup->copy.bytes + backup->sent, len); /* parts have room */
    backup->sent += len;
    if (backup->sent % RESIDENT_BYTES_MAX == 0 && backup->copy.evict != NULL) {
        backup->copy.evict(backup->copy.owner);
    }
    return backup->sent == backup->copy.len ? PART_LAST : PART_MORE;
}

static void on_copied(void *arg, int rc, const struct admin_copy *copy, const char *text)
{
    struct call *call = arg;
    if (rc != RC_OK) {
        struct err_info err = {0};
        (void)err_set(&err, rc, "%s", text);
        call_answer_error(call, rc, &err);
    } else if (call->conn == NULL) {
        copy->release(copy->owner);
    } else {
        struct backup *backup = mem_new(sizeof(*backup));
        backup->copy = *copy;
        backup->loop = call->admin->loop;
        call_answer_stream(call, "application/vnd.sqlite3", produce, backup, backup_free);
    }
    call_release(call);
}

void handle_backup(struct call *call)
{
    const struct view *view = &call->admin->view;
    call_hold(call);
    int rc = view->ops->backup(view->ctx, on_copied, call);
    if (rc != RC_OK) {
        call_answer_problem(call, 503, "Retry-After: 1\r\n", NULL,
                            "another backup of this node is in progress");
        call_release(call);
    }
}
