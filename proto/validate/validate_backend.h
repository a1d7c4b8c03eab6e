/*
 * Checks of Backends and their endpoints that other files of proto use or define.
 */
#ifndef SKEIN_PROTO_VALIDATE_VALIDATE_BACKEND_H
#define SKEIN_PROTO_VALIDATE_VALIDATE_BACKEND_H

#include "proto/validate/checks.h"

/* `backend` is NULL for a separate Endpoint object, whose Backend is not known. checks_http.c */
void check_endpoint_health(struct faults *faults, const Skein__EndpointCheck *own,
                           const Skein__BackendSpec *backend);

void validate_endpoint_drain(const ProtobufCMessage *message, struct faults *faults);

#endif
