/*
 * Unpacks and validates a WafRequest. Thread: any.
 */
#ifndef SKEIN_NODE_WAF_REQUEST_H
#define SKEIN_NODE_WAF_REQUEST_H

#include "node/base/errors.h"
#include "proto/validate/waf_exclusion.h"
#include "proto/waf.pb-c.h"

enum { WAF_REQUEST_BYTES_MAX = WAF_BODY_BYTES_MAX + (1 << 20), WAF_TENANT_MAX = 63 };

/* Returns NULL and the cause for a message that is malformed or exceeds a limit. */
Skein__Waf__WafRequest *waf_request_unpack(const void *bytes, size_t len, struct err_info *err);

void waf_request_free(Skein__Waf__WafRequest *request);

#endif
