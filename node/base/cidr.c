/*
 * Networks and sets of them; see cidr.h. A set is one sorted array of ranges per address family.
 * Networks nest or are disjoint, so the narrowest one that contains an address is the last range
 * that starts at or before it, or an ancestor of that range.
 */
#include "node/base/cidr.h"

#include "node/base/byte_order.h"
#include "node/base/hash.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/base/shared_value.h"
#include "node/base/work_count.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const uint8_t mapped_prefix[12] = {[10] = 0xff, [11] = 0xff};

/* An address as a number that compares. */
struct wide {
    uint64_t high;
    uint64_t low;
};

struct range {
    struct wide first;
    struct wide last;
    uint32_t parent; /* the index plus one of the next wider range around it; 0: none */
    uint32_t bits;
};

enum family { FAMILY_V4, FAMILY_V6, FAMILIES };

struct cidr_set {
    uint32_t counts[FAMILIES];
    uint32_t list_count;
    struct range *ranges;     /* those of IPv4, then those of IPv6 */
    struct cidr_set *lists[]; /* references; these have no lists themselves */
};

struct named_list {
    UT_hash_handle hh;
    struct cidr_set *set;
    char id[];
};

static struct named_list *named_lists;

static bool prefix_digits(const char *text, unsigned max, uint8_t *ret_bits)
{
    unsigned bits = 0;
    size_t len = strlen(text);
    if (len == 0 || len > 3) {
        return false;
    }
    for (size_t i = 0; i < len; i++) {
        if (text[i] < '0' || text[i] > '9') {
            return false;
        }
        bits = bits * 10 + (unsigned)(text[i] - '0');
    }
    if (bits > max) {
        return false;
    }
    *ret_bits = (uint8_t)bits;
    return true;
}

/* What maps IPv4 networks is those networks. */
static void unmap(struct cidr *cidr)
{
    if (cidr->len == 16 && cidr->bits >= 96 &&
        memcmp(cidr->addr, mapped_prefix, sizeof(mapped_prefix)) == 0) {
        memmove(cidr->addr, cidr->addr + 12, 4);
        memset(cidr->addr + 4, 0, 12);
        cidr->len = 4;
        cidr->bits = (uint8_t)(cidr->bits - 96);
    }
}

/* Zero the bits to the right of the prefix; true: there were some. */
static bool cut(struct cidr *cidr)
{
    bool had = false;
    for (size_t i = 0; i < cidr->len; i++) {
        size_t begin = i * 8;
        unsigned keep = cidr->bits <= begin ? 0 : MIN(cidr->bits - (unsigned)begin, 8U);
        uint8_t mask = (uint8_t)(0xff00U >> keep);
        had = had || (cidr->addr[i] & (uint8_t)~mask) != 0;
        cidr->addr[i] = cidr->addr[i] & mask;
    }
    return had;
}

static int parse(const char *text, bool masks, struct cidr *ret_cidr, struct err_info *err)
{
    struct cidr cidr = {.len = 0};
    char host[INET6_ADDRSTRLEN];
    size_t host_len = strcspn(text, "/");
    if (host_len < sizeof(host)) {
        memcpy(host, text, host_len);
        host[host_len] = '\0';
        if (inet_pton(AF_INET, host, cidr.addr) == 1) {
            cidr.len = 4;
        } else if (inet_pton(AF_INET6, host, cidr.addr) == 1) {
            cidr.len = 16;
        }
    }
    if (cidr.len == 0) {
        return err_set(err, RC_INVALID,
                       "\"%.60s\" is not a network such as 10.0.0.0/8 or 2001:db8::/32", text);
    }
    cidr.bits = (uint8_t)(cidr.len * 8);
    if (text[host_len] == '/' && !prefix_digits(text + host_len + 1, cidr.bits, &cidr.bits)) {
        return err_set(err, RC_INVALID, "\"%.60s\" has no prefix length from 0 to %u", text,
                       cidr.len * 8U);
    }
    if (cut(&cidr) && !masks) {
        return err_set(err, RC_INVALID, "\"%.60s\" has address bits beyond its prefix", text);
    }
    unmap(&cidr);
    *ret_cidr = cidr;
    return RC_OK;
}

int cidr_parse(const char *text, struct cidr *ret_cidr, struct err_info *err)
{
    return parse(text, false, ret_cidr, err);
}

int cidr_parse_masked(const char *text, struct cidr *ret_cidr, struct err_info *err)
{
    return parse(text, true, ret_cidr, err);
}

const char *cidr_format(const struct cidr *cidr, char out[ADDR_TEXT_MAX])
{
    (void)inet_ntop(cidr->len == 4 ? AF_INET : AF_INET6, cidr->addr, out, ADDR_TEXT_MAX);
    if (cidr->bits != cidr->len * 8) {
        size_t len = strlen(out);
        (void)snprintf(out + len, ADDR_TEXT_MAX - len, "/%u", (unsigned)cidr->bits);
    }
    return out;
}

int cidr_compare(const void *left, const void *right)
{
    const struct cidr *a = left;
    const struct cidr *b = right;
    int order = a->len != b->len ? a->len - b->len : memcmp(a->addr, b->addr, a->len);
    return order != 0 ? order : a->bits - b->bits;
}

bool cidr_has(const struct cidr *cidr, const uint8_t *addr, size_t len)
{
    if (len == 16 && memcmp(addr, mapped_prefix, sizeof(mapped_prefix)) == 0) {
        addr += 12;
        len = 4;
    }
    if (len != cidr->len || len == 0) {
        return false;
    }
    size_t whole = cidr->bits / 8;
    unsigned rest = cidr->bits % 8;
    if (memcmp(addr, cidr->addr, whole) != 0) {
        return false;
    }
    return rest == 0 || ((addr[whole] ^ cidr->addr[whole]) & (0xff00U >> rest) & 0xffU) == 0;
}

struct cidr cidr_of_addr(const struct addr *addr)
{
    return cidr_around(addr, 32, 128);
}

struct cidr cidr_around(const struct addr *addr, uint8_t v4_bits, uint8_t v6_bits)
{
    struct cidr cidr = {.len = 0};
    if (addr->sa.sa_family == AF_INET) {
        memcpy(cidr.addr, &addr->in4.sin_addr, 4);
        cidr.len = 4;
        cidr.bits = 32;
    } else if (addr->sa.sa_family == AF_INET6) {
        memcpy(cidr.addr, &addr->in6.sin6_addr, 16);
        cidr.len = 16;
        cidr.bits = 128;
        unmap(&cidr);
    }
    cidr.bits = cidr.len == 4 ? MIN(cidr.bits, v4_bits) : MIN(cidr.bits, v6_bits);
    (void)cut(&cidr); /* they are meant to go */
    return cidr;
}

struct addr addr_unmapped(const struct addr *addr)
{
    if (addr->sa.sa_family != AF_INET6 || !IN6_IS_ADDR_V4MAPPED(&addr->in6.sin6_addr)) {
        return *addr;
    }
    struct addr plain = {0};
    plain.in4.sin_family = AF_INET;
    plain.in4.sin_port = addr->in6.sin6_port;
    memcpy(&plain.in4.sin_addr, addr->in6.sin6_addr.s6_addr + 12, 4);
    return plain;
}

int addr_parse_ip(const char *text, size_t len, struct addr *ret_addr)
{
    char host[INET6_ADDRSTRLEN];
    if (len >= sizeof(host) || memchr(text, '\0', len) != NULL) {
        return RC_INVALID;
    }
    memcpy(host, text, len);
    host[len] = '\0';
    struct addr addr = {0};
    if (inet_pton(AF_INET, host, &addr.in4.sin_addr) == 1) {
        addr.in4.sin_family = AF_INET;
    } else if (inet_pton(AF_INET6, host, &addr.in6.sin6_addr) == 1) {
        addr.in6.sin6_family = AF_INET6;
    } else {
        return RC_INVALID;
    }
    *ret_addr = addr;
    return RC_OK;
}

/* ---- sets ---- */

static struct wide wide_of(const struct cidr *cidr)
{
    if (cidr->len == 4) {
        return (struct wide){.low = get_be32(cidr->addr)};
    }
    return (struct wide){.high = get_be64(cidr->addr), .low = get_be64(cidr->addr + 8)};
}

static int wide_compare(struct wide a, struct wide b)
{
    if (a.high != b.high) {
        return a.high < b.high ? -1 : 1;
    }
    return a.low < b.low ? -1 : a.low > b.low;
}

/* All ones below the prefix; shifts by 64 are undefined. */
static uint64_t ones(unsigned count)
{
    return count >= 64 ? UINT64_MAX : (UINT64_C(1) << count) - 1;
}

static struct range range_of(const struct cidr *cidr)
{
    struct range range = {.first = wide_of(cidr), .bits = cidr->bits};
    unsigned free_bits = cidr->len * 8U - cidr->bits;
    range.last = range.first;
    range.last.low |= ones(free_bits);
    range.last.high |= free_bits > 64 ? ones(free_bits - 64) : 0;
    return range;
}

static int range_compare(const void *left, const void *right)
{
    const struct range *a = left;
    const struct range *b = right;
    int order = wide_compare(a->first, b->first);
    return order != 0 ? order : (int)a->bits - (int)b->bits;
}

/* Goes outwards from a range that starts at or before the value. Both positions are an index plus
 * one, or 0 for none. */
static size_t ranges_enclosing(const struct range *ranges, size_t position, struct wide value)
{
    while (position != 0 && wide_compare(ranges[position - 1].last, value) < 0) {
        position = ranges[position - 1].parent;
    }
    return position;
}

/* Sorts the ranges, drops repetitions and links each one to its parent. */
static size_t ranges_tidy(struct range *ranges, size_t count)
{
    if (count == 0) {
        return 0;
    }
    size_t sorted = 1;
    while (sorted < count && range_compare(&ranges[sorted - 1], &ranges[sorted]) <= 0) {
        sorted++;
    }
    if (sorted < count) {
        qsort(ranges, count, sizeof(*ranges), range_compare);
    }
    size_t kept = 1;
    for (size_t i = 1; i < count; i++) {
        if (range_compare(&ranges[i], &ranges[kept - 1]) != 0) {
            ranges[i].parent = (uint32_t)ranges_enclosing(ranges, kept, ranges[i].first);
            ranges[kept++] = ranges[i];
        }
    }
    return kept;
}

static struct range *ranges_of(const struct cidr_set *set, enum family family)
{
    return set->ranges + (family == FAMILY_V6 ? set->counts[FAMILY_V4] : 0);
}

/* The number of ranges that start at or before the value. */
static size_t ranges_started(const struct range *ranges, size_t count, struct wide value)
{
    size_t low = 0;
    size_t high = count;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        if (wide_compare(ranges[mid].first, value) <= 0) {
            low = mid + 1;
        } else {
            high = mid;
        }
    }
    return low;
}

/* Ignores the set's lists. */
static int own_longest(const struct cidr_set *set, enum family family, struct wide value)
{
    const struct range *ranges = ranges_of(set, family);
    size_t position =
        ranges_enclosing(ranges, ranges_started(ranges, set->counts[family], value), value);
    return position != 0 ? (int)ranges[position - 1].bits : -1;
}

static void set_deinit(void *value)
{
    struct cidr_set *set = value;
    for (size_t i = 0; i < set->list_count; i++) {
        cidr_set_free(set->lists[i]);
    }
    mem_free(set->ranges);
}

static struct shared_type sets = {.deinit = set_deinit};

static struct cidr_set *set_new(const struct cidr *networks, size_t count, size_t list_count)
{
    struct cidr_set *set = shared_new(&sets, sizeof(*set) + list_count * sizeof(struct cidr_set *));
    set->ranges = mem_array(count, sizeof(*set->ranges));
    for (enum family family = FAMILY_V4; family < FAMILIES; family++) {
        struct range *ranges = ranges_of(set, family);
        size_t used = 0;
        for (size_t i = 0; i < count; i++) {
            if ((networks[i].len == 4) == (family == FAMILY_V4)) {
                ranges[used++] = range_of(&networks[i]);
            }
        }
        set->counts[family] = (uint32_t)ranges_tidy(ranges, used);
    }
    return set;
}

struct cidr_set *cidr_set_from(const struct cidr *networks, size_t count)
{
    return set_new(networks, count, 0);
}

/* Returns the set of the leading networks that lie in one frozen block, or NULL if they are few. */
static struct cidr_set *inherited_set(const char *const *texts, size_t count, size_t *ret_used)
{
    const void *block = count >= SHARED_LIST_MIN ? shared_block_of(texts[0]) : NULL;
    size_t used = 0;
    while (block != NULL && used < count && shared_contains(block, texts[used]) &&
           !cidr_is_list(texts[used])) {
        used++;
    }
    if (used < SHARED_LIST_MIN) {
        return NULL;
    }
    *ret_used = used;
    struct cidr_set *set = shared_find(&sets, texts, used * sizeof(*texts));
    if (set != NULL) {
        return set;
    }
    struct cidr *networks = mem_array(used, sizeof(*networks));
    size_t valid = 0;
    while (valid < used && cidr_parse(texts[valid], &networks[valid], NULL) == RC_OK) {
        valid++;
    }
    if (valid == used) {
        set = set_new(networks, used, 0);
        (void)shared_attach(set, texts[0], texts, used * sizeof(*texts));
    }
    mem_free(networks);
    return set;
}

int cidr_set_compile(const char *const *texts, size_t count, const char *owner,
                     struct cidr_set **ret_set, struct err_info *err)
{
    enum { INHERITED_MAX = 8 }; /* each part costs a search for every request */
    struct cidr *networks = mem_array(count, sizeof(*networks));
    struct cidr_set *parts[CIDR_SET_LISTS_MAX + INHERITED_MAX];
    size_t network_count = 0;
    size_t part_count = 0;
    size_t named_count = 0;
    int rc = RC_OK;
    for (size_t i = 0; rc == RC_OK && i < count; i++) {
        char id[CIDR_LIST_ID_SIZE];
        size_t used = 0;
        struct cidr_set *part = NULL;
        if (part_count - named_count < INHERITED_MAX) {
            part = inherited_set(texts + i, count - i, &used);
        }
        if (part != NULL) {
            parts[part_count++] = part;
            i += used - 1;
        } else if (!cidr_is_list(texts[i]) || named_count == CIDR_SET_LISTS_MAX) {
            rc = cidr_parse(texts[i], &networks[network_count++], err);
        } else if (cidr_list_find(cidr_list_id(texts[i], owner, id)) == NULL) {
            rc = err_set(err, RC_NOT_FOUND, "AddressList %s is not available", id);
        } else {
            parts[part_count++] = shared_ref(unconst(cidr_list_find(id)));
            named_count++;
        }
    }
    if (rc == RC_OK) {
        struct cidr_set *set = *ret_set = set_new(networks, network_count, part_count);
        for (size_t i = 0; i < part_count; i++) {
            set->lists[set->list_count++] = parts[i];
        }
    }
    for (size_t i = 0; rc != RC_OK && i < part_count; i++) {
        cidr_set_free(parts[i]);
    }
    mem_free(networks);
    return rc;
}

int cidr_set_new(const char *const *texts, size_t count, struct cidr_set **ret_set,
                 struct err_info *err)
{
    return cidr_set_compile(texts, count, NULL, ret_set, err);
}

void cidr_set_free(struct cidr_set *set)
{
    shared_unref(set);
}

int cidr_set_longest(const struct cidr_set *set, const struct addr *addr)
{
    struct cidr cidr = cidr_of_addr(addr);
    if (cidr.len == 0) {
        return -1;
    }
    enum family family = cidr.len == 4 ? FAMILY_V4 : FAMILY_V6;
    struct wide value = wide_of(&cidr);
    int longest = own_longest(set, family, value);
    for (size_t i = 0; i < set->list_count; i++) {
        int bits = own_longest(set->lists[i], family, value);
        longest = MAX(longest, bits);
    }
    return longest;
}

bool cidr_set_has(const struct cidr_set *set, const struct addr *addr)
{
    return set != NULL && cidr_set_longest(set, addr) >= 0;
}

uint64_t cidr_set_digest(const struct cidr_set *set)
{
    uint64_t digest = 0;
    for (enum family family = FAMILY_V4; family < FAMILIES; family++) {
        digest = hash_sip64(digest, 0, ranges_of(set, family),
                            set->counts[family] * sizeof(struct range));
    }
    return digest;
}

static size_t own_count(const struct cidr_set *set)
{
    return (size_t)set->counts[FAMILY_V4] + set->counts[FAMILY_V6];
}

size_t cidr_set_count(const struct cidr_set *set)
{
    size_t count = own_count(set);
    for (size_t i = 0; i < set->list_count; i++) {
        count += own_count(set->lists[i]);
    }
    return count;
}

struct cidr cidr_set_at(const struct cidr_set *set, size_t index)
{
    const struct cidr_set *part = set;
    for (size_t i = 0; index >= own_count(part); part = set->lists[i++]) {
        index -= own_count(part);
    }
    const struct range *range = &part->ranges[index];
    struct cidr cidr = {.len = index < part->counts[FAMILY_V4] ? 4 : 16,
                        .bits = (uint8_t)range->bits};
    if (cidr.len == 4) {
        put_be32(cidr.addr, (uint32_t)range->first.low);
    } else {
        put_be64(cidr.addr, range->first.high);
        put_be64(cidr.addr + 8, range->first.low);
    }
    return cidr;
}

/* ---- queries ---- */

/* A search moves `at` upwards, past the addresses that some set of the query rules out. */
struct search {
    const struct cidr_query *query;
    enum family family;
    struct wide at;
    bool is_exhausted;
};

static bool is_excluded_list(const struct cidr_query *query, const struct cidr_set *list)
{
    for (size_t i = 0; i < CIDR_QUERY_SETS; i++) {
        for (size_t j = 0; query->out[i] != NULL && j < query->out[i]->list_count; j++) {
            if (query->out[i]->lists[j] == list) {
                return true;
            }
        }
    }
    return false;
}

/* Moves to the next address of the set. A list that is also excluded can supply none. */
static void search_enter(struct search *search, const struct cidr_set *set)
{
    const struct wide *next = NULL;
    for (size_t i = 0; i <= set->list_count; i++) {
        const struct cidr_set *part = i == 0 ? set : set->lists[i - 1];
        if (is_excluded_list(search->query, part)) {
            continue;
        }
        const struct range *ranges = ranges_of(part, search->family);
        size_t started = ranges_started(ranges, part->counts[search->family], search->at);
        if (ranges_enclosing(ranges, started, search->at) != 0) {
            return;
        }
        if (started < part->counts[search->family] &&
            (next == NULL || wide_compare(ranges[started].first, *next) < 0)) {
            next = &ranges[started].first;
        }
    }
    search->is_exhausted |= next == NULL;
    search->at = next != NULL ? *next : search->at;
}

/* Moves past the networks of the set that contain the current address. */
static void search_leave(struct search *search, const struct cidr_set *set)
{
    for (size_t i = 0; i <= set->list_count; i++) {
        const struct cidr_set *part = i == 0 ? set : set->lists[i - 1];
        const struct range *ranges = ranges_of(part, search->family);
        size_t started = ranges_started(ranges, part->counts[search->family], search->at);
        size_t position = ranges_enclosing(ranges, started, search->at);
        if (position == 0) {
            continue;
        }
        while (ranges[position - 1].parent != 0) {
            position = ranges[position - 1].parent;
        }
        struct wide last = ranges[position - 1].last;
        search->is_exhausted |= search->family == FAMILY_V4 ? last.low == UINT32_MAX
                                                            : (last.high & last.low) == UINT64_MAX;
        search->at = (struct wide){last.high + (last.low == UINT64_MAX), last.low + 1};
    }
}

bool cidr_query_has_match(const struct cidr_query *query, size_t steps_max)
{
    for (enum family family = FAMILY_V4; family < FAMILIES; family++) {
        struct search search = {.query = query, .family = family};
        while (!search.is_exhausted) {
            struct wide from = search.at;
            work_count(60);
            for (size_t i = 0; i < CIDR_QUERY_SETS; i++) {
                if (query->in[i] != NULL) {
                    search_enter(&search, query->in[i]);
                }
                if (query->out[i] != NULL) {
                    search_leave(&search, query->out[i]);
                }
            }
            if (!search.is_exhausted && (wide_compare(from, search.at) == 0 || steps_max-- == 0)) {
                return true;
            }
        }
    }
    return false;
}

/* ---- named lists ---- */

bool cidr_is_list(const char *text)
{
    return strncmp(text, CIDR_LIST_PREFIX, strlen(CIDR_LIST_PREFIX)) == 0;
}

const char *cidr_list_id(const char *text, const char *owner, char ret_id[CIDR_LIST_ID_SIZE])
{
    const char *name = text + strlen(CIDR_LIST_PREFIX);
    const char *slash = owner != NULL && strchr(name, '/') == NULL ? strchr(owner, '/') : NULL;
    (void)snprintf(ret_id, CIDR_LIST_ID_SIZE, "%.*s%s",
                   slash != NULL ? (int)(slash - owner) + 1 : 0, slash != NULL ? owner : "", name);
    return ret_id;
}

void cidr_list_publish(const char *id, struct cidr_set *set)
{
    struct named_list *list = NULL;
    HASH_FIND_STR(named_lists, id, list);
    if (list != NULL) {
        HASH_DEL(named_lists, list);
        cidr_set_free(list->set);
        mem_free(list);
    }
    if (set != NULL) {
        size_t len = strlen(id);
        list = mem_new(sizeof(*list) + len + 1);
        list->set = set;
        memcpy(list->id, id, len + 1);
        HASH_ADD_KEYPTR(hh, named_lists, list->id, (unsigned)len, list);
    }
}

const struct cidr_set *cidr_list_find(const char *id)
{
    const struct named_list *list = NULL;
    HASH_FIND_STR(named_lists, id, list);
    return list != NULL ? list->set : NULL;
}
