/*
 * Expands a cipher list in OpenSSL's notation, such as HIGH:!SHA1, to the names in it.
 */
#ifndef SKEIN_NODE_TLS_TLS_CIPHER_LIST_H
#define SKEIN_NODE_TLS_TLS_CIPHER_LIST_H

typedef void tls_cipher_visit(void *ctx, const char *name);

/* Visits, in order, the ciphers below TLS 1.3 that encrypt and use an RSA or ECDSA certificate.
 * An invalid list has none. */
void tls_cipher_list_each(const char *list, tls_cipher_visit *visit, void *ctx);

#endif
