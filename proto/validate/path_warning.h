/*
 * Warns of a Route path that is written as a pattern, since paths are matched literally.
 */
#ifndef SKEIN_PROTO_VALIDATE_PATH_WARNING_H
#define SKEIN_PROTO_VALIDATE_PATH_WARNING_H

#include "proto/object.h"

/* Each returns a warning that says what to write instead (mem_free), or NULL. */
char *path_pattern_warning(const Skein__RouteSpec *spec);
char *path_replacement_warning(const Skein__RouteSpec *spec);

#endif
