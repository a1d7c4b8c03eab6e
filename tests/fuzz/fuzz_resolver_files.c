/* unit: node_net */
/*
 * The same bytes as the hosts file, nsswitch.conf and resolv.conf. Every name gets at least one
 * candidate, and all candidates are absolute.
 */
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/net/dns/resolver_int.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const names[] = {"web", "web.test", "web.test.", "_http._tcp.web"};
    if (size == 0) {
        return 0;
    }
    void *copy = mem_dup(data, size);
    FILE *files[3];
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        files[i] = fmemopen(copy, size, "r");
        ASSERT(files[i] != NULL);
    }
    struct name_sources sources = {0};
    name_sources_read(&sources, files[0], files[1], files[2]);
    ASSERT(name_sources_find(&sources, "localhost.") == NAME_SOURCE_HOSTS);
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        struct dns_candidates candidates;
        dns_search_expand(&sources.search, names[i], &candidates);
        ASSERT(candidates.count > 0 && candidates.count <= ARRAY_LEN(candidates.names));
        for (size_t k = 0; k < candidates.count; k++) {
            const char *name = candidates.names[k];
            ASSERT(strncmp(name, names[i], strlen(names[i])) == 0 && name[strlen(name) - 1] == '.');
        }
        dns_candidates_deinit(&candidates);
    }
    name_sources_deinit(&sources);
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        (void)fclose(files[i]);
    }
    mem_free(copy);
    return 0;
}
