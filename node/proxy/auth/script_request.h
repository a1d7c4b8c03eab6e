/*
 * Recognizes requests whose client cannot show a sign-in page. Thread: any; pure.
 */
#ifndef SKEIN_NODE_PROXY_AUTH_SCRIPT_REQUEST_H
#define SKEIN_NODE_PROXY_AUTH_SCRIPT_REQUEST_H

#include "node/http/message.h"

/* Returns false for a browser's navigation, and for a request that shows nothing either way. */
bool request_is_from_script(const struct http_message *request);

#endif
