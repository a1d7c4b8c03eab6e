/*
 * Lets small changes of endpoints take effect before the write that has the reservation
 * (routing/reservation.h). That write is not committed yet, and never undoes them. It
 * keeps its paused work if none of its results depend on them, and otherwise begins again, at most
 * twice. docs/design/api-scale.md has the rules. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_WRITES_OVERTAKING_H
#define SKEIN_NODE_CONTROL_WRITES_OVERTAKING_H

#include "admin/server/change.h"
#include "gossip/core/row.h"
#include "node/control/module/control.h"

enum overtaking {
    OVERTAKING_NOW,
    OVERTAKING_LATER, /* when the holder no longer awaits the disk */
    OVERTAKING_NEVER,
};

/* For a local write. With OVERTAKING_NOW, the paused work is dropped if that is necessary. */
enum overtaking overtaking_admit_write(struct control *control, const struct admin_change *changes,
                                       size_t count);

/* The same for the rows of other nodes; see gossip_ops.admits. */
bool overtaking_admit_rows(struct control *control, const struct row *const *rows, size_t count);

/* Call before a row takes effect, whether or not it was admitted. `old` matters only for a history
 * row, and may be NULL. Returns true if there is paused work that stays valid, or else drops it. */
bool overtaking_check_row(struct control *control, const struct row *row, const struct row *old);

#endif
