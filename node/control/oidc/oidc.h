/*
 * Serves the calls of the auth.oidc filter: talks to providers, lets one node refresh each session,
 * and reports problems. See docs/design/oidc.md. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_OIDC_OIDC_H
#define SKEIN_NODE_CONTROL_OIDC_OIDC_H

#include "node/base/buf.h"
#include "node/control/cluster/objects.h"
#include "node/control/module/control.h"

#include <uv.h>

struct oidc;
struct proxy;

#endif
