/*
 * Asks OpenSSL what a cipher list means; see tls_cipher_list.h.
 */
#include "node/tls/tls_cipher_list.h"

#include "node/tls/tls_err.h"

#include <openssl/ssl.h>

void tls_cipher_list_each(const char *list, tls_cipher_visit *visit, void *ctx)
{
    SSL_CTX *probe = SSL_CTX_new(TLS_server_method());
    if (probe != NULL && SSL_CTX_set_cipher_list(probe, list) == 1) {
        STACK_OF(SSL_CIPHER) *ciphers = SSL_CTX_get_ciphers(probe);
        for (int i = 0; i < sk_SSL_CIPHER_num(ciphers); i++) {
            const SSL_CIPHER *cipher = sk_SSL_CIPHER_value(ciphers, i);
            int auth = SSL_CIPHER_get_auth_nid(cipher);
            if ((auth == NID_auth_rsa || auth == NID_auth_ecdsa) &&
                SSL_CIPHER_get_kx_nid(cipher) != NID_kx_rsa_psk &&
                SSL_CIPHER_get_bits(cipher, NULL) > 0) {
                visit(ctx, SSL_CIPHER_get_name(cipher));
            }
        }
    }
    SSL_CTX_free(probe);
    tls_err_clear();
}
