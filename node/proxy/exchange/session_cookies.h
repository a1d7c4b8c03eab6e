/*
 * Keeps the cookies of auth.oidc away from endpoints, services and variables, on every route of a
 * host that has such a route. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_SESSION_COOKIES_H
#define SKEIN_NODE_PROXY_EXCHANGE_SESSION_COOKIES_H

#include "node/http/message.h"

/* A cookie's name has this many digits of its route's proxy_oidc_id. */
enum { SESSION_COOKIE_ID_LEN = 16 };

/* Removes the cookies from the head in place, unless `kept_id` is set: then those of that ID stay,
 * and the others lose only their values. */
void session_cookies_hide(const struct http_message *request, const char *kept_id);

/* A shortened field is padded with spaces. This moves it to `added`, without the padding. */
void session_cookies_trim(const struct http_message *request, struct buf *added);

#endif
