/*
 * What a change of members costs at 200 nodes and 100,000 routes of one host each: every host is
 * placed anew, for one owner, for three, with unequal weights, and for three in three zones.
 * Prints milliseconds of processor time, the best of some rounds, as JSON. With --marks, it places
 * a few hosts in one region (marks.h) for each case.
 */
#include "node/base/hash.h"
#include "node/place/place.h"
#include "tests/bench/marks.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { NODES = 200, HOSTS = 100000, HOSTS_COUNTED = 10, ROUNDS = 5 };

bool marks_on;

static uint64_t keys[HOSTS];

static double processor_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now); /* cannot fail */
    return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

static uint64_t place_all(const struct place_member *members, uint32_t owners)
{
    struct place *place = place_new(members, NODES, owners);
    uint64_t sum = 0;
    size_t hosts = marks_on ? HOSTS_COUNTED : HOSTS;
    mark();
    for (size_t i = 0; i < hosts; i++) {
        sum ^= place_print(place, keys[i]);
    }
    mark();
    place_free(place);
    return sum;
}

static double measure(uint32_t owners, uint32_t weights, uint32_t zones)
{
    struct place_member members[NODES];
    double best = 0;
    for (uint64_t i = 0; i < NODES; i++) {
        members[i] = (struct place_member){
            .id = hash_mix64(i), .weight = (uint32_t)(i % weights) + 1, .zone = i % zones + 1};
    }
    uint64_t sum = place_all(members, owners);
    for (size_t round = 0; round < ROUNDS && !marks_on; round++) {
        double start_ms = processor_ms();
        bool same = place_all(members, owners) == sum;
        double spent_ms = processor_ms() - start_ms;
        if (!same) {
            abort(); /* placement is a function of its arguments */
        }
        best = round == 0 || spent_ms < best ? spent_ms : best;
    }
    return best;
}

int main(int argc, char **argv)
{
    marks_on = argc > 1 && strcmp(argv[1], "--marks") == 0;
    mark();
    mark();
    for (uint64_t i = 0; i < HOSTS; i++) {
        char host[64];
        int len = snprintf(host, sizeof(host), "app%llu.example.com", (unsigned long long)i);
        keys[i] = place_key(host, (size_t)len);
    }
    double one_ms = measure(1, 1, 1);
    double three_ms = measure(3, 1, 1);
    double weights_ms = measure(1, 8, 1);
    double zones_ms = measure(3, 1, 3);
    (void)printf(
        "{\"one_ms\": %.2f, \"three_ms\": %.2f, \"weights_ms\": %.2f, \"zones_ms\": %.2f}\n",
        one_ms, three_ms, weights_ms, zones_ms);
    return EXIT_SUCCESS;
}
