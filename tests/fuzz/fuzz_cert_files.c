/* unit: node_tls */
/*
 * The reader of certificate files. The input is one file, and the password is "secret". What the
 * reader writes must read back as the same text. It is then read as an intermediate of the cluster
 * CA.
 */
#include "tests/fuzz/support/target.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/tls/cert_files.h"
#include "node/tls/tls_intermediate.h"

#include <string.h>

enum {
    ALL_KINDS =
        CERT_ITEM_CERTIFICATE | CERT_ITEM_CRL | CERT_ITEM_PUBLIC_KEY | CERT_ITEM_PRIVATE_KEY,
    ITERATIONS = 100, /* more would stall the search */
};

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct cert_files files = {.wanted = ALL_KINDS,
                               .password = size % 16 != 0 ? "secret" : NULL,
                               .iterations = CERT_FILES_ITERATIONS_MAX - ITERATIONS};
    struct err_info err = {0};
    int rc = cert_files_read(&files, data, size, &err);
    ASSERT(rc == RC_OK || (files.count == 0 && err.text[0] != '\0'));
    ASSERT(files.iterations <= CERT_FILES_ITERATIONS_MAX);
    cert_files_sort_chain(&files);
    mem_free(cert_files_common_name(&files));
    char *public_part = cert_files_pem(&files, ALL_KINDS & ~CERT_ITEM_PRIVATE_KEY);
    ASSERT(strstr(public_part, "PRIVATE KEY-") == NULL);
    struct cert_files again = {.wanted = ALL_KINDS};
    if (cert_files_read(&again, public_part, strlen(public_part), &err) == RC_OK) {
        char *text = cert_files_pem(&again, ALL_KINDS);
        ASSERT(strcmp(text, public_part) == 0);
        cert_files_free_text(text);
    }
    struct tls_intermediate intermediate;
    if (tls_intermediate_read(public_part, &intermediate, &err) == RC_OK) {
        ASSERT(intermediate.chain[0] != '\0' && intermediate.root[0] != '\0');
    }
    tls_intermediate_deinit(&intermediate);
    cert_files_free_text(public_part);
    cert_files_deinit(&again);
    cert_files_deinit(&files);
    return 0;
}
