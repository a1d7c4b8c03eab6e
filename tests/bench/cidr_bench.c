/*
 * Prints what it costs to compile a list of 200,000 networks, and to look up a random address in a
 * field that names it. Half of the addresses are in the list.
 */
#include "node/base/cidr.h"
#include "node/base/mem.h"
#include "node/base/rng.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { NETWORKS = 200000, LOOKUPS = 1000000 };

static double cpu_ns(void)
{
    struct timespec now = {0};
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec * 1e9 + (double)now.tv_nsec;
}

static struct addr random_address(struct rng *rng, sa_family_t family)
{
    struct addr addr = {0};
    const uint64_t bytes[] = {rng_below(rng, UINT64_MAX), rng_below(rng, UINT64_MAX)};
    addr.sa.sa_family = family;
    if (family == AF_INET) {
        memcpy(&addr.in4.sin_addr, bytes, sizeof(addr.in4.sin_addr));
    } else {
        memcpy(&addr.in6.sin6_addr, bytes, sizeof(addr.in6.sin6_addr));
    }
    return addr;
}

static bool measure(sa_family_t family)
{
    struct rng rng;
    rng_init(&rng, 1);
    struct addr *addresses = mem_array(2 * (size_t)NETWORKS, sizeof(*addresses));
    struct cidr *networks = mem_array(NETWORKS, sizeof(*networks));
    for (size_t i = 0; i < 2 * (size_t)NETWORKS; i++) {
        addresses[i] = random_address(&rng, family);
        networks[i / 2] = cidr_around(&addresses[i], 32, 64);
    }
    qsort(networks, NETWORKS, sizeof(*networks), cidr_compare);
    double start = cpu_ns();
    cidr_list_publish("bench/list", cidr_set_from(networks, NETWORKS));
    double compiled = cpu_ns();
    struct cidr_set *set = NULL;
    int rc = cidr_set_compile((const char *[]){"list:list"}, 1, "bench/route", &set, NULL);
    size_t found = 0;
    for (size_t i = 0; i < LOOKUPS; i++) {
        found += cidr_set_has(set, &addresses[i % (2 * (size_t)NETWORKS)]);
    }
    printf("{\"family\": \"%s\", \"compile_ms\": %.1f, \"lookup_ns\": %.0f}\n",
           family == AF_INET ? "IPv4" : "IPv6", (compiled - start) / 1e6,
           (cpu_ns() - compiled) / LOOKUPS);
    cidr_set_free(set);
    cidr_list_publish("bench/list", NULL);
    mem_free(networks);
    mem_free(addresses);
    return rc == RC_OK && found >= LOOKUPS / 2;
}

int main(void)
{
    return measure(AF_INET) && measure(AF_INET6) ? 0 : 1;
}
