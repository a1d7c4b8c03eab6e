/*
 * Places a fixed sample of keys and compares each zone's part of them with its capacity.
 */
#include "node/control/cluster/shards.h"

#include "node/base/hash.h"
#include "node/base/mem.h"

#include <string.h>

enum { SAMPLE_KEYS = 512 };

/* Only a zone with more than this multiple of its share, plus the sampling error, is reported. */
static const double SHARE_FACTOR = 2;
static const double SAMPLING_ERROR = 0.05;

struct zone_total {
    const char *name;
    uint64_t weight;
    uint64_t owned;
};

static struct zone_total *total_of(struct zone_total *totals, const char *name)
{
    while (totals->name != NULL && strcmp(totals->name, name) != 0) {
        totals++;
    }
    totals->name = name;
    return totals;
}

/* Returns how many sample keys each member of the view owns (mem_free). */
static uint32_t *sample_owners(const struct place *place, const struct owner_view *view)
{
    uint32_t *owned = mem_array(view->count, sizeof(*owned));
    for (uint64_t key = 0; key < SAMPLE_KEYS; key++) {
        uint64_t ids[PLACE_OWNERS_MAX];
        size_t count = place_owners(place, hash_mix64(key + 1), ids, ARRAY_LEN(ids));
        for (size_t i = 0; i < count; i++) {
            const struct owner_member *member = owner_view_find(view, ids[i]);
            if (member != NULL) {
                owned[member - view->members]++;
            }
        }
    }
    return owned;
}

char *shard_zone_problem(const struct shard *shard, const struct owner_view *view)
{
    if (view == NULL || view->ignores_zones || shard->place == NULL ||
        place_owner_count(shard->place) == place_member_count(shard->place)) {
        return NULL;
    }
    uint32_t *owned = sample_owners(shard->place, view);
    struct zone_total *totals = mem_array(view->count + 2, sizeof(*totals));
    uint64_t weight = 0;
    for (size_t i = 0; i < view->count; i++) {
        const struct owner_member *member = &view->members[i];
        bool is_selected = member->counts && shard_selects_member(shard, member);
        weight += is_selected ? member->weight : 0;
        if (is_selected && member->zone != NULL) {
            struct zone_total *total = total_of(totals, member->zone);
            total->weight += member->weight;
            total->owned += owned[i];
        }
    }
    char *text = NULL;
    for (size_t i = 0; text == NULL && totals[1].name != NULL && totals[i].name != NULL; i++) {
        double capacity = (double)totals[i].weight / (double)weight;
        double share =
            (double)totals[i].owned / (double)(SAMPLE_KEYS * place_owner_count(shard->place));
        if (share > capacity * SHARE_FACTOR + SAMPLING_ERROR) {
            text =
                mem_printf("zone %s has %.0f%% of the nodes' capacity but supplies about %.0f%% of "
                           "the owners, because owners are spread over zones; add nodes to it",
                           totals[i].name, capacity * 100, share * 100);
        }
    }
    mem_free(totals);
    mem_free(owned);
    return text;
}
