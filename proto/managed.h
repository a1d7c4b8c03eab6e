/*
 * The label and the annotations by which the Kubernetes controller marks its objects.
 */
#ifndef SKEIN_PROTO_MANAGED_H
#define SKEIN_PROTO_MANAGED_H

#define OWNER_LABEL        "skein.dev/managed-by" /* the router name */
#define SOURCE_ANNOTATION  "skein.dev/source"     /* KIND/NAMESPACE/NAME */
#define SERVICE_ANNOTATION "skein.dev/service"    /* of a Backend: the name of its Service */

#endif
