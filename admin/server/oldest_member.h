/*
 * Finds the member that limits which features a write may use. Thread: the control thread.
 */
#ifndef SKEIN_ADMIN_SERVER_OLDEST_MEMBER_H
#define SKEIN_ADMIN_SERVER_OLDEST_MEMBER_H

#include "admin/server/admin.h"
#include "proto/compat/features.h"

/* Returns false if no alive or suspect member runs an older version than this node. */
bool oldest_member(const struct admin_ops *ops, void *ctx, struct member_version *ret_oldest);

#endif
