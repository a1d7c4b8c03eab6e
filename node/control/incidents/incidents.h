/*
 * The operations of struct admin_ops for incidents; ctx is the struct control. Thread: the control
 * thread.
 */
#ifndef SKEIN_NODE_CONTROL_INCIDENTS_INCIDENTS_H
#define SKEIN_NODE_CONTROL_INCIDENTS_INCIDENTS_H

#include "admin/server/admin.h"

json_t *incidents_list(void *ctx, const char *namespace_, size_t limit);
MUST_CHECK int incidents_test_alerts(void *ctx, const char *webhook, admin_json_done done,
                                     void *arg, struct err_info *err);

#endif
