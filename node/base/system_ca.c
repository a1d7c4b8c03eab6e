/*
 * Finds the host's CA certificates; see the header.
 */
#include "node/base/system_ca.h"

#include "node/base/defs.h"

#include <stdlib.h>
#include <unistd.h>

/* Only the first that exists counts: a leftover must not restore a CA that the host distrusts. */
static const char *const bundles[] = {
    "/etc/ssl/certs/ca-certificates.crt",                /* Debian, Ubuntu, Alpine, Arch */
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* RHEL, Fedora */
    "/etc/pki/tls/certs/ca-bundle.crt",                  /* the same, without update-ca-trust */
    "/etc/ssl/ca-bundle.pem",                            /* SUSE */
    "/var/lib/ca-certificates/ca-bundle.pem",            /* SUSE, without that link */
    "/etc/ssl/cert.pem",                                 /* a minimal Alpine */
};

/* Returns NULL for a variable that is unset or empty. */
static const char *variable(const char *name)
{
    const char *value = getenv(name);
    return value != NULL && value[0] != '\0' ? value : NULL;
}

static struct system_ca find(const char *file)
{
    struct system_ca ca = {
        .file = file, .folders = variable("SSL_CERT_DIR"), .is_overridden = file != NULL};
    for (size_t i = 0; ca.file == NULL && i < ARRAY_LEN(bundles); i++) {
        if (access(bundles[i], F_OK) == 0) {
            ca.file = bundles[i];
        }
    }
    return ca;
}

struct system_ca system_ca_find(void)
{
    return find(variable("SSL_CERT_FILE"));
}

struct system_ca system_ca_find_readable(void)
{
    struct system_ca ca = system_ca_find();
    if (ca.is_overridden && access(ca.file, R_OK) != 0) {
        return find(NULL);
    }
    return ca;
}
