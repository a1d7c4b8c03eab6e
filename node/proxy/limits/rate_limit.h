/*
 * The state that the rate limit filters share. The row `rate_limit` saves it.
 */
#ifndef SKEIN_NODE_PROXY_LIMITS_RATE_LIMIT_H
#define SKEIN_NODE_PROXY_LIMITS_RATE_LIMIT_H

#include "node/proxy/exchange/filter.h"
#include "node/proxy/limits/rate_limits.h"

#endif
