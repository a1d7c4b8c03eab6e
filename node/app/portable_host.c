/*
 * Keeps the bundled glibc and OpenSSL of the portable packages from loading the host's plugins,
 * which were built for other versions. It sets no variable, so child commands are unaffected.
 * Only deploy/portable/bundle.sh compiles this file, as a library that it adds to each program.
 */
#include "node/base/kernel_file.h"

#include <errno.h>
#include <nss.h>
#include <openssl/crypto.h>
#include <openssl/provider.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Returns false if no line of the file starts with prefix. */
static bool read_line(const char *path, const char *prefix, char *line, int size)
{
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return false;
    }
    bool found = false;
    while (!found && fgets(line, size, file) != NULL) {
        found = strncmp(line + strspn(line, " \t"), prefix, strlen(prefix)) == 0;
    }
    (void)fclose(file);
    return found;
}

/* Reduces the host's sources of names to the two that are built into glibc. */
static const char *host_sources(void)
{
    char line[1024];
    if (!read_line("/etc/nsswitch.conf", "hosts:", line, sizeof(line))) {
        return "files dns";
    }
    line[strcspn(line, "#")] = '\0';
    bool files_first = false;
    for (char *rest = line; rest != NULL;) {
        const char *word = strsep(&rest, ": \t\r\n[]");
        if (strcmp(word, "resolve") == 0) { /* systemd-resolved also reads /etc/hosts */
            return "files dns";
        }
        if (strcmp(word, "dns") == 0) {
            return files_first ? "files dns" : "dns files";
        }
        files_first |= strcmp(word, "files") == 0;
    }
    return "files";
}

static void warn_about_fips(void)
{
    char line[64];
    if (read_line(kernel_file_path(KERNEL_FILE_FIPS), "1", line, sizeof(line)) ||
        read_line("/etc/crypto-policies/state/current", "FIPS", line, sizeof(line))) {
        (void)fprintf(stderr,
                      "%s: warning: this host is in FIPS mode, but the OpenSSL of this package is "
                      "not FIPS compliant; to use the host's, build Skein from source\n",
                      program_invocation_short_name);
    }
}

__attribute__((constructor)) static void adapt_to_host(void)
{
    (void)__nss_configure_lookup("hosts", host_sources());
    static const char *const local[] = {"passwd", "group", "services", "protocols", NULL};
    for (size_t i = 0; local[i] != NULL; i++) {
        (void)__nss_configure_lookup(local[i], "files");
    }
    /* Ubuntu keeps its own configuration and providers at Debian's paths. */
    if (secure_getenv("OPENSSL_CONF") == NULL) {
        (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL);
    }
    (void)OSSL_PROVIDER_set_default_search_path(NULL, "/dev/null");
    warn_about_fips();
}
