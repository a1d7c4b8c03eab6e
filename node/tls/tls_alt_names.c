/*
 * Accepts an endpoint's certificate if it has one of the DNS names, addresses or URIs of a target.
 */
#include "node/tls/tls_lib_int.h"

#include <openssl/x509v3.h>
#include <string.h>

static bool has_uri(const X509 *leaf, const char *uri)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(leaf, NID_subject_alt_name, NULL, NULL);
    bool found = false;
    for (int i = 0; !found && i < sk_GENERAL_NAME_num(names); i++) {
        int type = 0;
        const ASN1_STRING *value = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names, i), &type);
        found = type == GEN_URI && (size_t)ASN1_STRING_length(value) == strlen(uri) &&
                memcmp(ASN1_STRING_get0_data(value), uri, strlen(uri)) == 0;
    }
    GENERAL_NAMES_free(names);
    return found;
}

static bool has_name(X509 *leaf, const char *name, unsigned flags)
{
    if (tls_is_address(name)) {
        return X509_check_ip_asc(leaf, name, 0) == 1;
    }
    if (strchr(name, ':') != NULL) {
        return has_uri(leaf, name);
    }
    size_t len = strlen(name);
    return len > 1 && X509_check_host(leaf, name, len - (name[len - 1] == '.'), flags, NULL) == 1;
}

int tls_verify_alt_names(X509_STORE_CTX *ctx, UNUSED void *arg)
{
    if (X509_verify_cert(ctx) != 1) {
        return 0;
    }
    const struct tls_target *target = tls_session_of_chain(ctx)->target;
    /* Without a server name the list takes its place, and so also matches a lone common name. */
    unsigned flags = X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS |
                     (target->server_name != NULL ? X509_CHECK_FLAG_NEVER_CHECK_SUBJECT : 0);
    for (size_t i = 0; i < target->alt_name_count; i++) {
        if (has_name(X509_STORE_CTX_get0_cert(ctx), target->alt_names[i], flags)) {
            return 1;
        }
    }
    X509_STORE_CTX_set_error(ctx, X509_V_ERR_HOSTNAME_MISMATCH);
    return 0;
}
