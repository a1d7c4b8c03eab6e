/*
 * What any module may ask of the shared state.
 */
#include "node/control/module/control.h"

#include "store/writer.h"

void control_wake(struct control *control, uint64_t delay_ms)
{
    uv_timer_t *timer = &control->wakeup;
    if (!uv_is_active((uv_handle_t *)timer) || uv_timer_get_due_in(timer) > delay_ms) {
        /* This fails only once it is closed. */
        (void)uv_timer_start(timer, control_on_wakeup, delay_ms, 0);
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
