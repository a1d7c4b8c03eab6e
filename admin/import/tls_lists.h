/*
 * Turns the OpenSSL lists of nginx and HAProxy into a route's Custom TLS profile.
 */
#ifndef SKEIN_ADMIN_IMPORT_TLS_LISTS_H
#define SKEIN_ADMIN_IMPORT_TLS_LISTS_H

#include "admin/import/draft.h"

/* Sets `field` to the names between colons. An empty list changes nothing. */
void import_put_tls_names(struct draft *draft, json_t *tls, const char *field, const char *list);

/* The same for ciphers in OpenSSL's notation. Returns false if the list selects none. */
bool import_put_ciphers(struct draft *draft, json_t *tls, const char *list, bool has_dhe);

#endif
