/*
 * Copies, formats and compares the addresses of endpoints.
 */
#include "node/base/endpoint_addr.h"

#include "node/base/mem.h"

#include <stdio.h>

struct endpoint_addr endpoint_addr_copy(const struct endpoint_addr *addr)
{
    if (addr->socket == NULL) {
        return *addr;
    }
    return (struct endpoint_addr){.socket = mem_strdup(addr->socket),
                                  .grant = mem_strdup(addr->grant)};
}

void endpoint_addr_deinit(struct endpoint_addr *addr)
{
    mem_free(unconst(addr->socket));
    mem_free(unconst(addr->grant));
    *addr = (struct endpoint_addr){0};
}

const char *endpoint_addr_format(const struct endpoint_addr *addr, char out[ENDPOINT_TEXT_MAX])
{
    if (addr->socket == NULL) {
        return addr_format(&addr->ip, out);
    }
    (void)snprintf(out, ENDPOINT_TEXT_MAX, "%s", addr->socket);
    return out;
}

int endpoint_addr_compare(const struct endpoint_addr *a, const struct endpoint_addr *b)
{
    if (a->socket != NULL && b->socket != NULL) {
        return strcmp(a->socket, b->socket);
    }
    if (a->socket != NULL || b->socket != NULL) {
        return a->socket != NULL ? -1 : 1;
    }
    return addr_compare(&a->ip, &b->ip);
}
