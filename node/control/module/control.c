/*
 * What any module may ask of the shared state.
 */
#include "node/control/module/control.h"

#include "store/writer.h"

static void on_wakeup(uv_timer_t *timer UNUSED)
{
}

void control_wake(struct control *control, uint64_t delay_ms)
{
    uv_timer_t *timer = &control->wakeup;
    if (!uv_is_active((uv_handle_t *)timer) || uv_timer_get_due_in(timer) > delay_ms) {
        (void)uv_timer_start(timer, on_wakeup, delay_ms, 0); /* fails only once it is closed */
    }
}

bool control_disk_is_writable(const struct control *control, struct store_health *ret_disk)
{
    *ret_disk = (struct store_health){0};
    if (control->writer != NULL) {
        store_writer_health(control->writer, ret_disk);
    }
    return ret_disk->rc == RC_OK;
}
