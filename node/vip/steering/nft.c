/*
 * The netlink messages of nf_tables: transactions, tables, chains and sets.
 */
#include "node/vip/steering/nft.h"

#include "node/base/check.h"
#include "node/vip/links/netlink_parse.h"

#include <errno.h>
#include <libnftnl/object.h>
#include <libnftnl/rule.h>
#include <libnftnl/set.h>
#include <libnftnl/udata.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>

enum {
    MESSAGE_BYTES_MAX = 32 << 10,    /* the elements of a map need half of it */
    TRANSACTION_BYTES_MAX = 2 << 20, /* the largest plan needs half of it */
    ANSWER_BYTES = 8192,
    KEY_INTEGER = 4,
};

static char *reserve(struct nft *nft)
{
    char *room = buf_reserve(&nft->messages, MESSAGE_BYTES_MAX);
    ASSERT(room != NULL);
    return room;
}

static struct nlmsghdr *begin_message(struct nft *nft, uint16_t type, uint16_t flags)
{
    return nftnl_nlmsg_build_hdr(reserve(nft), type, nft->family, flags, 0);
}

static void end_message(struct nft *nft, const struct nlmsghdr *message)
{
    buf_grow(&nft->messages, message->nlmsg_len);
}

static void finish_rule(struct nft *nft)
{
    if (nft->rule != NULL) {
        struct nlmsghdr *message = begin_message(nft, NFT_MSG_NEWRULE, NLM_F_CREATE | NLM_F_APPEND);
        nftnl_rule_nlmsg_build_payload(message, nft->rule);
        end_message(nft, message);
        nftnl_rule_free(nft->rule);
        nft->rule = NULL;
    }
}

/* The first attribute of every kind of message names the table. */
static struct nlmsghdr *begin_object(struct nft *nft, uint16_t type, uint16_t flags)
{
    struct nlmsghdr *message = begin_message(nft, type, flags);
    mnl_attr_put_strz(message, NFTA_TABLE_NAME, nft->table);
    return message;
}

static void init(struct nft *nft, const struct addr *address)
{
    char text[ADDR_TEXT_MAX];
    bool v4 = address->sa.sa_family == AF_INET;
    *nft = (struct nft){.family = v4 ? NFPROTO_IPV4 : NFPROTO_IPV6,
                        .ip = ip_header_of(address->sa.sa_family),
                        .address_key = v4 ? NFT_KEY_IPV4 : NFT_KEY_IPV6};
    (void)snprintf(nft->table, sizeof(nft->table), "skein_%s", addr_format_ip(address, text));
    for (char *colon; (colon = strchr(nft->table, ':')) != NULL;) {
        *colon = '_'; /* nft(8) could not parse the name */
    }
    buf_init(&nft->messages, TRANSACTION_BYTES_MAX);
}

void nft_begin(struct nft *ret_nft, const struct addr *address)
{
    init(ret_nft, address);
    end_message(ret_nft, nftnl_batch_begin(reserve(ret_nft), 0));
    struct nlmsghdr *message = begin_object(ret_nft, NFT_MSG_NEWTABLE, NLM_F_CREATE | NLM_F_ACK);
    mnl_attr_put_u32(message, NFTA_TABLE_FLAGS, htonl(NFT_TABLE_F_OWNER));
    end_message(ret_nft, message);
}

/* Returns an errno. All answers are queued when send returns, and none may stay in the socket. */
static int read_answers(int fd)
{
    _Alignas(struct nlmsghdr) uint8_t bytes[ANSWER_BYTES];
    ssize_t len;
    bool answered = false;
    int error = 0;
    while ((len = recv(fd, bytes, sizeof(bytes), MSG_DONTWAIT)) > 0 ||
           (len < 0 && errno == ENOBUFS)) {
        int left = (int)len;
        const struct nlmsghdr *message = (const void *)bytes;
        for (; mnl_nlmsg_ok(message, left); message = mnl_nlmsg_next(message, &left)) {
            const struct nlmsgerr *answer = netlink_payload(message, sizeof(*answer));
            if (message->nlmsg_type == NLMSG_ERROR && answer != NULL) {
                answered = true;
                error = error != 0 ? error : -answer->error;
            }
        }
    }
    return answered ? error : ENOMSG;
}

int nft_commit(struct nft *nft, int fd, struct err_info *err)
{
    const int size = TRANSACTION_BYTES_MAX, on = 1;
    if (setsockopt(fd, SOL_SOCKET, SO_SNDBUFFORCE, &size, sizeof(size)) != 0) {
        (void)setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &size, sizeof(size)); /* in a user namespace */
    }
    finish_rule(nft);
    end_message(nft, nftnl_batch_end(reserve(nft), 0));
    /* Without NETLINK_CAP_ACK, an error repeats its whole request. */
    bool sent = setsockopt(fd, SOL_NETLINK, NETLINK_CAP_ACK, &on, sizeof(on)) == 0 &&
                send(fd, nft->messages.data, nft->messages.len, 0) > 0;
    int error = sent ? read_answers(fd) : errno;
    buf_deinit(&nft->messages);
    if (error == ENOENT) {
        return err_set(err, RC_IO, "nf_tables: the kernel lacks a module, such as dup or tproxy");
    }
    return error == 0 ? RC_OK : err_set(err, RC_IO, "nf_tables: %s", strerror(error));
}

void nft_use_interface(struct nft *nft, int fd, int ifindex)
{
    struct ifreq request = {.ifr_ifindex = ifindex};
    ASSERT(nft->interface_count < NFT_INTERFACES_MAX);
    if (ioctl(fd, SIOCGIFNAME, &request) == 0) {
        memcpy(nft->interfaces[nft->interface_count++], request.ifr_name, strlen(request.ifr_name));
    }
}

void nft_delete_table(struct nft *nft)
{
    end_message(nft, begin_object(nft, NFT_MSG_DELTABLE, 0));
}

void nft_delete_rules(struct nft *nft)
{
    end_message(nft, begin_object(nft, NFT_MSG_DELRULE, 0));
}

/* ---- chains ---- */

void nft_chain(struct nft *nft, const char *name)
{
    struct nlmsghdr *message = begin_object(nft, NFT_MSG_NEWCHAIN, NLM_F_CREATE);
    mnl_attr_put_strz(message, NFTA_CHAIN_NAME, name);
    end_message(nft, message);
}

void nft_base_chain(struct nft *nft, const char *name, uint32_t hook, int32_t priority)
{
    struct nlmsghdr *message = begin_object(nft, NFT_MSG_NEWCHAIN, NLM_F_CREATE);
    mnl_attr_put_strz(message, NFTA_CHAIN_NAME, name);
    struct nlattr *nest = mnl_attr_nest_start(message, NFTA_CHAIN_HOOK);
    mnl_attr_put_u32(message, NFTA_HOOK_HOOKNUM, htonl(hook));
    mnl_attr_put_u32(message, NFTA_HOOK_PRIORITY, htonl((uint32_t)priority));
    mnl_attr_nest_end(message, nest);
    end_message(nft, message);
}

void nft_rule(struct nft *nft, const char *chain)
{
    finish_rule(nft);
    nft->rule = nftnl_rule_alloc();
    ASSERT(nft->rule != NULL && nft->loaded_words == 0);
    nftnl_rule_set_str(nft->rule, NFTNL_RULE_TABLE, nft->table);
    nftnl_rule_set_str(nft->rule, NFTNL_RULE_CHAIN, chain);
}

/* ---- sets ---- */

/* The message's offset is the set's ID. */
static struct nlmsghdr *begin_set(struct nft *nft, const char *name, uint32_t type, size_t key_len,
                                  uint32_t flags)
{
    struct nlmsghdr *message = begin_object(nft, NFT_MSG_NEWSET, NLM_F_CREATE);
    mnl_attr_put_strz(message, NFTA_SET_NAME, name);
    mnl_attr_put_u32(message, NFTA_SET_ID, htonl((uint32_t)nft->messages.len));
    mnl_attr_put_u32(message, NFTA_SET_KEY_TYPE, htonl(type));
    mnl_attr_put_u32(message, NFTA_SET_KEY_LEN, htonl((uint32_t)key_len));
    mnl_attr_put_u32(message, NFTA_SET_FLAGS, htonl(flags));
    return message;
}

static void end_set(struct nft *nft, struct nlmsghdr *message, uint32_t size_max)
{
    struct nlattr *nest = mnl_attr_nest_start(message, NFTA_SET_DESC);
    mnl_attr_put_u32(message, NFTA_SET_DESC_SIZE, htonl(size_max));
    mnl_attr_nest_end(message, nest);
    end_message(nft, message);
}

void nft_dynamic_set(struct nft *nft, const char *name, uint32_t type, size_t key_len,
                     uint32_t size_max)
{
    end_set(nft, begin_set(nft, name, type, key_len, NFT_SET_EVAL | NFT_SET_TIMEOUT), size_max);
}

void nft_flush_set(struct nft *nft, const char *name)
{
    struct nlmsghdr *message = begin_object(nft, NFT_MSG_DELSETELEM, 0);
    mnl_attr_put_strz(message, NFTA_SET_ELEM_LIST_SET, name);
    end_message(nft, message);
}

static void add_element(struct nftnl_set *map, uint32_t key, const struct nft_verdict *verdict)
{
    struct nftnl_set_elem *element = nftnl_set_elem_alloc();
    ASSERT(element != NULL);
    nftnl_set_elem_set(element, NFTNL_SET_ELEM_KEY, &key, sizeof(key));
    nftnl_set_elem_set_u32(element, NFTNL_SET_ELEM_VERDICT, (uint32_t)verdict->code);
    if (verdict->chain[0] != '\0') {
        nftnl_set_elem_set_str(element, NFTNL_SET_ELEM_CHAIN, verdict->chain);
    }
    nftnl_set_elem_add(map, element);
}

/* Makes nft(8) print "typeof numgen inc mod N : verdict". It cannot parse "type integer". */
static void describe_map(struct nlmsghdr *message, uint32_t count)
{
    enum { HOST_ORDER = 1, EXPR_VERDICT = 1, EXPR_NUMGEN = 23 }; /* nft(8)'s own numbers */
    const uint32_t numgen[] = {NFT_NG_INCREMENTAL, count, 0};
    struct nftnl_udata_buf *data = nftnl_udata_buf_alloc(NFT_USERDATA_MAXLEN);
    ASSERT(data != NULL);
    nftnl_udata_put_u32(data, NFTNL_UDATA_SET_KEYBYTEORDER, HOST_ORDER);
    struct nftnl_udata *type = nftnl_udata_nest_start(data, NFTNL_UDATA_SET_KEY_TYPEOF);
    nftnl_udata_put_u32(data, NFTNL_UDATA_SET_TYPEOF_EXPR, EXPR_NUMGEN);
    struct nftnl_udata *arguments = nftnl_udata_nest_start(data, NFTNL_UDATA_SET_TYPEOF_DATA);
    for (size_t i = 0; i < ARRAY_LEN(numgen); i++) {
        nftnl_udata_put_u32(data, (uint8_t)i, numgen[i]);
    }
    nftnl_udata_nest_end(data, arguments);
    nftnl_udata_nest_end(data, type);
    type = nftnl_udata_nest_start(data, NFTNL_UDATA_SET_DATA_TYPEOF);
    nftnl_udata_put_u32(data, NFTNL_UDATA_SET_TYPEOF_EXPR, EXPR_VERDICT);
    nftnl_udata_nest_end(data, nftnl_udata_nest_start(data, NFTNL_UDATA_SET_TYPEOF_DATA));
    nftnl_udata_nest_end(data, type);
    mnl_attr_put(message, NFTA_SET_USERDATA, nftnl_udata_buf_len(data), nftnl_udata_buf_data(data));
    nftnl_udata_buf_free(data);
}

void nft_fill_map(struct nft *nft, const char *name, const struct nft_verdict *verdicts,
                  uint32_t count)
{
    struct nlmsghdr *message = begin_set(nft, name, KEY_INTEGER, 4, NFT_SET_MAP);
    mnl_attr_put_u32(message, NFTA_SET_DATA_TYPE, htonl(NFT_DATA_VERDICT));
    describe_map(message, count);
    end_set(nft, message, 2 * count); /* the flushed elements may count until the commit */
    nft_flush_set(nft, name);

    struct nftnl_set *map = nftnl_set_alloc();
    ASSERT(map != NULL && count <= NFT_MAP_MAX);
    nftnl_set_set_str(map, NFTNL_SET_NAME, name);
    for (uint32_t key = 0; key < count; key++) {
        add_element(map, key, &verdicts[key]);
    }
    message = begin_object(nft, NFT_MSG_NEWSETELEM, NLM_F_CREATE);
    nftnl_set_elems_nlmsg_build_payload(message, map);
    end_message(nft, message);
    nftnl_set_free(map);
}

void nft_counter(struct nft *nft, const char *name)
{
    struct nlmsghdr *message = begin_object(nft, NFT_MSG_NEWOBJ, NLM_F_CREATE);
    mnl_attr_put_strz(message, NFTA_OBJ_NAME, name);
    mnl_attr_put_u32(message, NFTA_OBJ_TYPE, htonl(NFT_OBJECT_COUNTER));
    mnl_attr_nest_end(message, mnl_attr_nest_start(message, NFTA_OBJ_DATA));
    end_message(nft, message);
}

/* ---- reading ---- */

int nft_reader(void)
{
    /* Closing it could block the heartbeat thread's commits for an RCU grace period. */
    static _Thread_local int fd = -1;
    if (fd < 0) {
        fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_NETFILTER);
    }
    return fd;
}

struct element_visitor {
    void (*visit)(void *arg, const struct nft_element *element);
    void *arg;
};

static int visit_element(struct nftnl_set_elem *element, void *arg)
{
    const struct element_visitor *visitor = arg;
    uint32_t len = 0;
    struct nft_element found = {.key = nftnl_set_elem_get(element, NFTNL_SET_ELEM_KEY, &len)};
    found.words = len / sizeof(*found.key);
    if (nftnl_set_elem_is_set(element, NFTNL_SET_ELEM_EXPIRATION)) {
        found.left_ms = nftnl_set_elem_get_u64(element, NFTNL_SET_ELEM_EXPIRATION);
    }
    if (found.key != NULL && found.words > 0) {
        visitor->visit(visitor->arg, &found);
    }
    return 0;
}

static bool visit_elements(void *arg, const struct nlmsghdr *message)
{
    struct nftnl_set *set = nftnl_set_alloc();
    ASSERT(set != NULL);
    if (nftnl_set_elems_nlmsg_parse(message, set) >= 0) {
        nftnl_set_elem_foreach(set, visit_element, arg);
    }
    nftnl_set_free(set);
    return true;
}

int nft_each_element(int fd, const struct addr *address, const char *set,
                     void (*visit)(void *arg, const struct nft_element *element), void *arg)
{
    struct nft nft;
    init(&nft, address);
    struct nlmsghdr *request = begin_object(&nft, NFT_MSG_GETSETELEM, NLM_F_DUMP);
    mnl_attr_put_strz(request, NFTA_SET_ELEM_LIST_SET, set);
    int rc = netlink_dump(fd, request, visit_elements, &(struct element_visitor){visit, arg});
    buf_deinit(&nft.messages);
    return rc;
}

static bool add_counter(void *arg, const struct nlmsghdr *message)
{
    struct nft_count *sum = arg;
    struct nftnl_obj *counter = nftnl_obj_alloc();
    ASSERT(counter != NULL);
    if (nftnl_obj_nlmsg_parse(message, counter) >= 0) {
        sum->packets += nftnl_obj_get_u64(counter, NFTNL_OBJ_CTR_PKTS);
        sum->bytes += nftnl_obj_get_u64(counter, NFTNL_OBJ_CTR_BYTES);
    }
    nftnl_obj_free(counter);
    return true;
}

int nft_read_counters(int fd, const struct addr *address, struct nft_count *ret_count)
{
    struct nft nft;
    init(&nft, address);
    struct nlmsghdr *request = begin_object(&nft, NFT_MSG_GETOBJ, NLM_F_DUMP);
    mnl_attr_put_u32(request, NFTA_OBJ_TYPE, htonl(NFT_OBJECT_COUNTER));
    *ret_count = (struct nft_count){0};
    int rc = netlink_dump(fd, request, add_counter, ret_count);
    buf_deinit(&nft.messages);
    return rc;
}
