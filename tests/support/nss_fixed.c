/*
 * An NSS module that resolves every name that begins with "nss" to 127.0.0.63.
 */
#include <netdb.h>
#include <nss.h>
#include <string.h>

NSS_DECLARE_MODULE_FUNCTIONS(fixed)

enum nss_status _nss_fixed_gethostbyname2_r(const char *name, int family, struct hostent *host,
                                            char *buffer, size_t size, int *error, int *host_error)
{
    static char prefix[] = "nss";
    static char address[] = {127, 0, 0, 63};
    static char *addresses[] = {address, NULL};
    (void)buffer;
    (void)size;
    (void)error;
    if (family != AF_INET || strncmp(name, prefix, strlen(prefix)) != 0) {
        *host_error = HOST_NOT_FOUND;
        return NSS_STATUS_NOTFOUND;
    }
    *host = (struct hostent){prefix, addresses + 1, AF_INET, sizeof(address), addresses};
    return NSS_STATUS_SUCCESS;
}
