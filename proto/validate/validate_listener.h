/*
 * Checks that Listeners share with TcpRoutes and Settings.
 */
#ifndef SKEIN_PROTO_VALIDATE_VALIDATE_LISTENER_H
#define SKEIN_PROTO_VALIDATE_VALIDATE_LISTENER_H

#include "proto/validate/checks.h"

/* The fields `addresses` and `nonTls`. */
void check_listen_addresses(struct faults *faults, char *const *addresses, size_t count);
void check_non_tls(struct faults *faults, const Skein__BackendReference *to);

#endif
