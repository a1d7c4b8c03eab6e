/*
 * The name of a zone has the syntax of a label's value, because a node's zone is its label `zone`.
 */
#ifndef SKEIN_PROTO_VALIDATE_ZONE_H
#define SKEIN_PROTO_VALIDATE_ZONE_H

#include <stdbool.h>

bool zone_is_valid(const char *zone);

#endif
