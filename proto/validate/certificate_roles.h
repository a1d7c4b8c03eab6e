/*
 * The name and the annotation that change which hosts a Certificate serves.
 */
#ifndef SKEIN_PROTO_VALIDATE_CERTIFICATE_ROLES_H
#define SKEIN_PROTO_VALIDATE_CERTIFICATE_ROLES_H

/* Replaces the generated default certificate, unless Settings name another one. */
#define CERTIFICATE_CUSTOM_DEFAULT "default/skein-custom-default"

/* With the value "false", a Certificate is used only where an object refers to it. */
#define CERTIFICATE_SELECT_BY_NAME "skein.dev/select-by-name"

#endif
