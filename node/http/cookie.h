/*
 * The cookies of a request (RFC 6265 section 4.2.1). Thread: any; pure.
 */
#ifndef SKEIN_NODE_HTTP_COOKIE_H
#define SKEIN_NODE_HTTP_COOKIE_H

#include "node/base/template.h"
#include "node/http/h1_head.h"

struct cookie {
    struct template_value pair; /* without white space around it */
    struct template_value name;
    struct template_value value;
};

/* Finds the next pair of a Cookie field's value. *cursor starts at 0. */
bool cookie_next(struct template_value text, size_t *cursor, struct cookie *ret_cookie);

/* Returns the value of the request's first cookie of this name. `at` is NULL if there is none. */
struct template_value cookie_find(const struct h1_head *head, const char *bytes, const char *name,
                                  size_t len);

/*
 * Finds a cookie in one Cookie line as HAProxy or nginx does, for the rules that were imported from
 * them. Both differ from RFC 6265, which separates cookies only with semicolons.
 *
 * The result points into the line. Its `at` is NULL if the line has no such cookie. Thread: pure.
 */

struct foreign_cookie_cursor {     /* starts zeroed */
    struct template_value element; /* of the line's comma-separated list */
    size_t at;                     /* in the element */
    size_t next_element;
};

/* The next cookie of the name. A comma also separates cookies, except in a quoted value. */
struct template_value foreign_cookie_next(struct template_value line, const char *name,
                                          struct foreign_cookie_cursor *cursor);

/* The last result of foreign_cookie_next. */
struct template_value foreign_cookie_haproxy(struct template_value line, const char *name);

/* The first cookie of the name in any case. It can follow a comma, but only a semicolon ends it. */
struct template_value foreign_cookie_nginx(struct template_value line, const char *name);

#endif
