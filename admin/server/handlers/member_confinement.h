/*
 * Shows what limits a member's process.
 */
#ifndef SKEIN_ADMIN_SERVER_HANDLERS_MEMBER_CONFINEMENT_H
#define SKEIN_ADMIN_SERVER_HANDLERS_MEMBER_CONFINEMENT_H

#include "admin/server/member.h"

#include <jansson.h>

/* The schema MemberConfinement, or null if the member has not reported it. A new reference. */
json_t *member_confinement_json(const struct admin_confinement *confinement);

#endif
