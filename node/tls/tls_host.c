/*
 * Adapts to the host's OpenSSL; see tls_host.h and tls_lib_int.h.
 */
#include "node/tls/tls_host.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/system_ca.h"
#include "node/tls/crypto.h"
#include "node/tls/tls_err.h"
#include "node/tls/tls_lib_int.h"

#include <errno.h>
#include <openssl/conf.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

bool tls_host_is_fips(void)
{
    (void)OPENSSL_init_crypto(OPENSSL_INIT_LOAD_CONFIG, NULL); /* tls_host_check finds failures */
    return EVP_default_properties_is_fips_enabled(NULL) == 1 ||
           OSSL_PROVIDER_available(NULL, "fips") == 1;
}

int tls_host_check(struct err_info *err)
{
    bool fips = tls_host_is_fips();
    struct crypto *crypto = NULL;
    struct err_info cause = {0};
    int rc = crypto_new(&crypto, &cause);
    crypto_free(crypto);
    tls_err_clear();
    if (rc != RC_OK) {
        char *path = CONF_get1_default_config_file();
        (void)err_set(err, rc, "%.60s: %.200s %s", cause.text, path != NULL ? path : "openssl.cnf",
                      fips ? "demands FIPS, but no FIPS provider is active; install it and run "
                             "openssl fipsinstall"
                           : "must activate the default provider or a working FIPS provider");
        OPENSSL_free(path);
        return rc;
    }
    if (fips) {
        log_info("OpenSSL is configured for FIPS", "version=%s",
                 OpenSSL_version(OPENSSL_VERSION_STRING));
    }
    struct system_ca ca = system_ca_find();
    if (ca.is_overridden && access(ca.file, R_OK) != 0) {
        log_warn("cannot read SSL_CERT_FILE", "path=%s reason=\"%s\"", ca.file, strerror(errno));
    }
    return RC_OK;
}

void tls_host_load_cas(X509_STORE *store, OSSL_LIB_CTX *libctx)
{
    struct system_ca ca = system_ca_find();
    /* A source that cannot be read adds no trust, and verification then fails. */
    if (!ca.is_overridden) {
        (void)X509_STORE_load_file_ex(store, X509_get_default_cert_file(), libctx, NULL);
    }
    if (ca.file != NULL) {
        (void)X509_STORE_load_file_ex(store, ca.file, libctx, NULL);
    }
    if (ca.folders != NULL) {
        (void)X509_STORE_load_path(store, ca.folders);
    }
}

void tls_host_add_key_share(SSL_CTX *ctx, const char *groups)
{
    char *names = mem_strdup(groups);
    char *rest = names;
    const char *name = NULL;
    do {
        name = strsep(&rest, ":");
    } while (name != NULL && strcasestr(name, "MLKEM") != NULL);
    if (name != NULL && name != names) {
        int offset = (int)(name - names);
        char *marked = mem_printf("*%.*s*%s", offset, groups, groups + offset);
        (void)SSL_CTX_set1_groups_list(ctx, marked); /* before 3.5 it fails and changes nothing */
        tls_err_clear();
        mem_free(marked);
    }
    mem_free(names);
}
