/*
 * The cookies of a request (RFC 6265 section 4.2.1). Thread: any; pure.
 */
#ifndef SKEIN_NODE_HTTP_COOKIE_H
#define SKEIN_NODE_HTTP_COOKIE_H

#include "node/base/template.h"

struct cookie {
    struct template_value pair; /* without white space around it */
    struct template_value name;
    struct template_value value;
};

/* Finds the next pair of a Cookie field's value. *cursor starts at 0. */
bool cookie_next(struct template_value text, size_t *cursor, struct cookie *ret_cookie);

#endif
