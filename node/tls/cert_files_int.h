/*
 * Decryption for the reader of certificate files; private to node/tls.
 */
#ifndef SKEIN_NODE_TLS_CERT_FILES_INT_H
#define SKEIN_NODE_TLS_CERT_FILES_INT_H

#include "node/tls/cert_files.h"

#include <openssl/x509.h>

/* Decrypts and parses a value of this type, within the limit of iterations. Returns the errors of
 * cert_files_read. */
MUST_CHECK int cert_files_decrypt(struct cert_files *files, const X509_ALGOR *algorithm,
                                  const ASN1_OCTET_STRING *data, const ASN1_ITEM *type,
                                  void **ret_value, struct err_info *err);

/* Decrypts in place the body of a PEM block with a Proc-Type header. */
MUST_CHECK int cert_files_decrypt_pem(const struct cert_files *files, char *header, uint8_t *data,
                                      long *len, struct err_info *err);

/* Returns RC_AUTH, with a text that says whether the password is missing or wrong. */
int cert_files_refuse_password(const struct cert_files *files, struct err_info *err);

#endif
