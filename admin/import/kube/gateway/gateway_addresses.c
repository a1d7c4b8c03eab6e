/*
 * Gives Gateways the addresses that the operator has offered. An address belongs to one namespace
 * for as long as a Gateway of that namespace has it.
 */
#include "admin/import/kube/gateway/gateway.h"

#include "node/base/cidr.h"

#include <stdio.h>

const char *gateway_canonical_ip(struct kube *kube, const char *text)
{
    struct addr address;
    if (!gateway_is_ip(text) || addr_parse_ip(text, strlen(text), &address) != RC_OK ||
        addr_non_unicast(&address) != NULL) {
        return "";
    }
    char buffer[ADDR_TEXT_MAX];
    address = addr_unmapped(&address);
    return kube_printf(kube, "%s", addr_format_ip(&address, buffer));
}

/* list has addresses or CIDRs with commas between them, and may be NULL. */
static bool list_has(const char *list, const char *address)
{
    struct err_info err = {0};
    struct cidr wanted;
    if (cidr_parse(address, &wanted, &err) != RC_OK) {
        return false;
    }
    for (list = text_or(list, ""); *list != '\0'; list += strspn(list, ",")) {
        char item[ADDR_TEXT_MAX];
        size_t len = strcspn(list, ",");
        (void)snprintf(item, sizeof(item), "%.*s", (int)len, list);
        list += len;
        struct cidr network;
        if (cidr_parse(item, &network, &err) == RC_OK &&
            cidr_has(&network, wanted.addr, wanted.len)) {
            return true;
        }
    }
    return false;
}

bool kube_offers_address(const struct kube_options *options, const char *address)
{
    return list_has(options->address_pool, address) || list_has(options->static_addresses, address);
}

void kube_model_set_node_addresses(struct kube *kube, json_t *addresses)
{
    graph_put(kube->graph, "node addresses", addresses);
}

struct address_book {
    const struct gateway_allotment *all;
    json_t *published, *nodes; /* sets */
    json_t *pool;              /* the set of addresses that can still be assigned unasked */
    json_t *holders;           /* address -> namespace */
};

static json_t *address_set(struct kube *kube, const json_t *list)
{
    json_t *set = kube_keep(kube, json_object());
    KUBE_EACH(item, list)
    {
        const char *address = gateway_canonical_ip(kube, text_of(item));
        if (*address != '\0') {
            put(set, address, json_true());
        }
    }
    return set;
}

static struct address_book open_book(const struct gateway_allotment *all)
{
    struct kube *kube = all->kube;
    const json_t *pool = kube_words(kube, text_or(kube->options.address_pool, ""), ",");
    struct address_book book = {
        .all = all,
        .published = address_set(kube, graph_value(kube->graph, "addresses")),
        .nodes = address_set(kube, graph_value(kube->graph, "node addresses")),
        .pool = address_set(kube, pool),
        .holders = kube_keep(kube, json_object())};
    /* Only live nodes are published, but a Gateway that names a node must survive its failure. */
    for (void *at = json_object_iter(book.nodes); at != NULL;
         at = json_object_iter_next(book.nodes, at)) {
        if (json_object_get(book.published, json_object_iter_key(at)) != NULL) {
            (void)json_object_update(book.published, book.nodes);
            break;
        }
    }
    return book;
}

static bool is_offered(const struct address_book *book, const char *address)
{
    return json_object_get(book->published, address) == NULL &&
           json_object_get(book->nodes, address) == NULL &&
           kube_offers_address(&book->all->kube->options, address);
}

/* False if the address is known to lead to other nodes than those of the Gateway's Shard. */
static bool fits(const struct source *gateway, const char *address)
{
    const json_t *placement = kube_placement(gateway->kube, text_at(gateway->fact, "shard"));
    return json_object_get(value_at(placement, "closed"), address) == NULL;
}

static bool is_published(const struct address_book *book, const struct source *gateway,
                         const char *address)
{
    const char *shard = text_at(gateway->fact, "shard");
    if (*shard == '\0') {
        return json_object_get(book->published, address) != NULL;
    }
    return kube_contains(value_at(kube_placement(gateway->kube, shard), "addresses"), address);
}

static bool is_held_by(const struct address_book *book, const char *address,
                       const struct source *gateway)
{
    return text_is(text_of(json_object_get(book->holders, address)), gateway->namespace_);
}

static void hold(const struct address_book *book, const char *address, const struct source *gateway)
{
    if (json_object_get(book->holders, address) == NULL && is_offered(book, address) &&
        fits(gateway, address)) {
        put(book->holders, address, json_string(gateway->namespace_));
    }
}

static void refuse(struct source *gateway, const char *address, const char *why)
{
    gateway_disable(gateway, gateway->fact, "Programmed", "AddressNotUsable",
                    kube_printf(gateway->kube, "%s %s", address, why));
}

static void check_request(const struct address_book *book, struct source *gateway)
{
    json_t *requested = value_at(gateway->fact, "requested");
    const char *shared = NULL;
    bool has_own = false;
    KUBE_EACH(item, requested)
    {
        if (is_published(book, gateway, text_of(item))) {
            shared = text_of(item);
        } else if (!fits(gateway, text_of(item))) {
            refuse(gateway, text_of(item), "leads to the nodes of another Shard");
        } else if (is_offered(book, text_of(item))) {
            has_own = true;
        } else {
            refuse(gateway, text_of(item),
                   "is not offered to Gateways; the operator offers addresses with "
                   "--gateway-addresses and --gateway-static-addresses");
        }
    }
    if (shared != NULL && has_own) {
        refuse(gateway, shared, "is shared by all Gateways, and cannot be combined with others");
    } else if (shared != NULL && value_at(gateway->fact, "faults.Programmed") == NULL) {
        kube_set(gateway->fact, "usesNodes", json_true());
        kube_remove(gateway->fact, "service");
        kube_set(gateway->fact, "addresses", json_incref(requested));
    }
}

static json_t *shown_addresses(const struct source *gateway)
{
    enum { SHOWN_MAX = 16 };
    json_t *list = kube_keep(gateway->kube, json_array());
    const json_t *entries = value_at(gateway->object, "status.addresses");
    for (size_t i = 0; i < MIN(json_array_size(entries), (size_t)SHOWN_MAX); i++) {
        const char *address =
            gateway_canonical_ip(gateway->kube, text_at(json_array_get(entries, i), "value"));
        if (!kube_contains(list, address)) {
            (void)json_array_append_new(list, json_string(address));
        }
    }
    return list;
}

static json_t *former_addresses(const struct address_book *book, const struct source *gateway)
{
    const json_t *recorded = json_object_get(book->all->before, gateway->id);
    return recorded != NULL ? kube_words(gateway->kube, text_of(recorded), " ")
                            : shown_addresses(gateway);
}

/* The former addresses stay reserved, in case the Gateway's new request fails. */
static void reserve(const struct address_book *book, const struct source *gateway,
                    enum gateway_evidence evidence)
{
    struct kube *kube = gateway->kube;
    json_t *candidates = former_addresses(book, gateway);
    (void)json_array_extend(candidates, value_at(gateway->fact, "requested"));
    const json_t *shown = evidence == SHOWN_IN_STATUS ? shown_addresses(gateway) : NULL;
    KUBE_EACH(item, candidates)
    {
        const json_t *holder =
            json_object_get(book->all->before, kube_printf(kube, "address %s", text_of(item)));
        if (text_is(text_of(holder), gateway->namespace_) || kube_contains(shown, text_of(item))) {
            hold(book, text_of(item), gateway);
        }
    }
}

static bool is_waiting(const struct source *gateway)
{
    return value_at(gateway->fact, "addresses") == NULL &&
           value_at(gateway->fact, "faults.Programmed") == NULL;
}

static void grant_request(const struct address_book *book, struct source *gateway)
{
    json_t *requested = value_at(gateway->fact, "requested");
    KUBE_EACH(item, requested)
    {
        if (json_object_get(book->holders, text_of(item)) != NULL &&
            !is_held_by(book, text_of(item), gateway)) {
            refuse(gateway, text_of(item), "is in use by a Gateway of another namespace");
        }
    }
    if (requested == NULL || !is_waiting(gateway)) {
        return;
    }
    KUBE_EACH(item, requested)
    {
        hold(book, text_of(item), gateway);
    }
    kube_set(gateway->fact, "addresses", json_incref(requested));
}

/* A Gateway keeps its address from the pool. After a mistake in an edit, it keeps all it had. */
static void keep_former(const struct address_book *book, struct source *gateway)
{
    bool faulty = value_at(gateway->fact, "faults.Programmed") != NULL;
    const json_t *former = former_addresses(book, gateway);
    KUBE_EACH(item, former)
    {
        if (is_held_by(book, text_of(item), gateway) && fits(gateway, text_of(item)) &&
            (faulty || (is_waiting(gateway) && json_object_del(book->pool, text_of(item)) == 0))) {
            kube_append(gateway->fact, "addresses", json_string(text_of(item)));
        }
    }
}

/* If the pool has no address for its nodes, a Gateway uses their shared listeners. */
static void assign_from_pool(const struct address_book *book, struct source *gateway)
{
    struct kube *kube = gateway->kube;
    const json_t *all = kube_words(kube, text_or(kube->options.address_pool, ""), ",");
    bool has_pool = false;
    for (size_t i = 0; i < json_array_size(all) && is_waiting(gateway); i++) {
        const char *address = gateway_canonical_ip(kube, text_of(json_array_get(all, i)));
        if (!fits(gateway, address)) {
            continue;
        }
        has_pool = true;
        if (json_object_del(book->pool, address) == 0 &&
            json_object_get(book->holders, address) == NULL && is_offered(book, address)) {
            kube_append(gateway->fact, "addresses", json_string(address));
        }
    }
    if (is_waiting(gateway) && has_pool) {
        gateway_disable(gateway, gateway->fact, "Programmed", "AddressNotAssigned",
                        "the address pool is exhausted");
    }
}

static void record(const struct address_book *book, struct source *gateway)
{
    struct kube *kube = gateway->kube;
    json_t *holdings = kube_child(gateway->fact, "holdings");
    const json_t *own =
        value_at(gateway->fact, "usesNodes") == NULL ? value_at(gateway->fact, "addresses") : NULL;
    KUBE_EACH(item, own)
    {
        const char *earlier = text_of(json_object_get(holdings, gateway->id));
        put(holdings, gateway->id,
            json_sprintf("%s%s%s", earlier, item_at > 0 ? " " : "", text_of(item)));
        put(holdings, kube_printf(kube, "address %s", text_of(item)),
            json_string(gateway->namespace_));
    }
    (void)json_object_update(book->all->now, holdings);
}

void gateway_assign_addresses(const struct gateway_allotment *all)
{
    if (!all->kube->live) { /* the operator runs an import, so every address counts as offered */
        for (size_t i = 0; i < all->gateway_count; i++) {
            json_t *plan = all->owners[i].fact;
            kube_set(plan, "addresses", json_incref(value_at(plan, "requested")));
        }
        return;
    }
    struct address_book book = open_book(all);
    for (enum gateway_evidence evidence = HELD_BEFORE; evidence < NO_EVIDENCE; evidence++) {
        for (size_t i = 0; i < all->gateway_count; i++) {
            reserve(&book, &all->owners[i], evidence);
        }
    }
    static void (*const steps[])(const struct address_book *book, struct source *gateway) = {
        check_request, grant_request, keep_former, assign_from_pool, record};
    for (size_t step = 0; step < ARRAY_LEN(steps); step++) {
        for (size_t i = 0; i < all->gateway_count; i++) {
            steps[step](&book, &all->owners[i]);
        }
    }
}

/* ---- shared addresses ---- */

/* The addresses on which the nodes listen for a Gateway. "" stands for the shared listeners. */
static const json_t *listen_addresses(const struct source *gateway)
{
    const json_t *plan = gateway->fact;
    if (value_at(plan, "service") != NULL || value_at(plan, "faults.Programmed") != NULL) {
        return NULL;
    }
    if (value_at(plan, "addresses") != NULL && value_at(plan, "usesNodes") == NULL) {
        return value_at(plan, "addresses");
    }
    return kube_keep(gateway->kube, json_pack("[s]", ""));
}

/* On a port without a listener, the address of a Gateway leads to the shared listeners. */
static bool shows_at_other_address(const struct gateway_allotment *all, const json_t *plan,
                                   json_t *users)
{
    KUBE_EACH_MEMBER(address, count, users)
    {
        KUBE_EACH(listener, *address != '\0' ? value_at(plan, "listeners") : NULL)
        {
            const char *key =
                kube_printf(all->kube, "port %s %s", gateway_port_id(all->kube, listener), address);
            if (value_at(listener, "table") != NULL && json_object_get(all->now, key) == NULL) {
                return true;
            }
        }
    }
    return false;
}

static void report_shared(struct source *gateway)
{
    const char *fix = "set the chart value gatewayServices.enabled (the flag --gateway-services), "
                      "or on the host network --gateway-addresses";
    if (value_at(gateway->fact, "requested") != NULL) {
        fix = "change or remove spec.addresses";
    } else if (gateway->kube->options.nodes_service != NULL) {
        fix = "choose another skein.dev/service-type than None";
    }
    const char *message = kube_printf(gateway->kube,
                                      "clients of another Gateway's address can reach the routes "
                                      "of this one; to separate them, %s",
                                      fix);
    kube_fault(gateway->fact, "SharedAddress", "SharedAddress", message);
    kube_report_as(gateway, "SharedAddress", KUBE_NOTE, NULL, "%s", message);
}

void gateway_report_sharing(const struct gateway_allotment *all)
{
    json_t *users = kube_keep(all->kube, json_object()); /* address -> the set of its Gateways */
    size_t count = all->kube->live ? all->gateway_count : 0;
    for (size_t i = 0; i < count; i++) {
        const json_t *addresses = listen_addresses(&all->owners[i]);
        KUBE_EACH(address, addresses)
        {
            put(kube_child(users, text_of(address)), all->owners[i].id, json_true());
        }
    }
    for (size_t i = 0; i < count; i++) {
        const json_t *addresses = listen_addresses(&all->owners[i]);
        KUBE_EACH(address, addresses)
        {
            if (json_object_size(json_object_get(users, text_of(address))) > 1 ||
                (*text_of(address) == '\0' &&
                 shows_at_other_address(all, all->owners[i].fact, users))) {
                report_shared(&all->owners[i]);
            }
        }
    }
}
