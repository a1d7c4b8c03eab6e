/*
 * Reads what members before 0.6 say only in words about a virtual address. Thread: pure.
 */
#ifndef SKEIN_PROTO_COMPAT_VIP_FACT_H
#define SKEIN_PROTO_COMPAT_VIP_FACT_H

#include "proto/facts.pb-c.h"

#include <stdbool.h>
#include <string.h>

static inline bool vip_fact_is_unselected(const Skein__Facts__VipFact *fact)
{
    if (fact->has_unselected != 0) {
        return fact->unselected != 0;
    }
    return fact->problem != NULL && strstr(fact->problem, "does not select this node") != NULL;
}

#endif
