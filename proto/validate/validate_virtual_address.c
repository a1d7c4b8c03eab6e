/*
 * What makes a VirtualAddress acceptable, and the one way in which its address is written.
 *
 * Whether the address fits a link is for the nodes to say (status): they differ in their links.
 */
#include "node/base/cidr.h"
#include "proto/fault.h"
#include "proto/selector.h"
#include "proto/validate/checks.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

enum { INTERFACE_MAX = 15 }; /* as the kernel has it */

/* "24" -> 24; at most `max`. */
static bool prefix_bits(const char *text, unsigned max, unsigned *ret_bits)
{
    size_t len = strspn(text, "0123456789");
    unsigned bits = 0;
    if (len == 0 || len > 3 || text[len] != '\0') {
        return false;
    }
    for (size_t i = 0; i < len; i++) {
        bits = bits * 10 + (unsigned)(text[i] - '0');
    }
    *ret_bits = bits;
    return bits >= 1 && bits <= max;
}

/* All bits to the right of the prefix are `ones`. */
static bool rest_is(const uint8_t *bytes, size_t len, unsigned bits, bool ones)
{
    for (size_t at = bits; at < len * 8; at++) {
        bool one = (bytes[at / 8] & (0x80U >> (at % 8))) != 0;
        if (one != ones) {
            return false;
        }
    }
    return true;
}

/* Why nobody can own it on a link; NULL: he can. */
static const char *unusable_v4(const uint8_t bytes[4], unsigned bits)
{
    if (bytes[0] == 0 || bytes[0] >= 240) {
        return "is not a host address";
    }
    if (bytes[0] == 127) {
        return "is a loopback address";
    }
    if (bytes[0] >= 224) {
        return "is a multicast address";
    }
    if (bytes[0] == 169 && bytes[1] == 254) {
        return "is a link-local address";
    }
    if (bits <= 30 && rest_is(bytes, 4, bits, false)) {
        return "is the address of its subnet itself";
    }
    if (bits <= 30 && rest_is(bytes, 4, bits, true)) {
        return "is the broadcast address of its subnet";
    }
    return NULL;
}

static const char *unusable_v6(const struct in6_addr *in6, unsigned bits)
{
    if (IN6_IS_ADDR_UNSPECIFIED(in6) || IN6_IS_ADDR_V4MAPPED(in6)) {
        return "is not a host address";
    }
    if (IN6_IS_ADDR_LOOPBACK(in6)) {
        return "is a loopback address";
    }
    if (IN6_IS_ADDR_MULTICAST(in6)) {
        return "is a multicast address";
    }
    if (IN6_IS_ADDR_LINKLOCAL(in6)) {
        return "is a link-local address";
    }
    if (bits <= 126 && rest_is(in6->s6_addr, 16, bits, false)) {
        return "is the anycast address of its subnet";
    }
    return NULL;
}

int virtual_address_canonical(const char *text, char out[VIRTUAL_ADDRESS_MAX],
                              struct addr *ret_addr, struct err_info *err)
{
    size_t len = strcspn(text, "/");
    struct addr addr;
    if (len >= INET6_ADDRSTRLEN || addr_parse_ip(text, len, &addr) != RC_OK) {
        return err_set(err, RC_INVALID,
                       "\"%.60s\" is not an address such as 10.0.0.5/24 or 2001:db8::5/64", text);
    }
    bool v6 = addr.sa.sa_family == AF_INET6;
    unsigned bits = v6 ? 128 : 32; /* without a prefix its subnet is what the links say */
    if (text[len] == '/' && !prefix_bits(text + len + 1, bits, &bits)) {
        return err_set(err, RC_INVALID,
                       "\"%.60s\" has no prefix length of a subnet, from 1 to %d, such as %s", text,
                       v6 ? 128 : 32, v6 ? "2001:db8::5/64" : "10.0.0.5/24");
    }
    const char *why =
        v6 ? unusable_v6(&addr.in6.sin6_addr, bits)
           : unusable_v4((const uint8_t *)(const void *)&addr.in4.sin_addr.s_addr, bits);
    if (why != NULL) {
        return err_set(err, RC_INVALID, "\"%.60s\" %s; it cannot move between nodes", text, why);
    }
    char ip[ADDR_TEXT_MAX];
    if (text[len] == '/') {
        (void)snprintf(out, VIRTUAL_ADDRESS_MAX, "%.46s/%u", addr_format_ip(&addr, ip), bits);
    } else {
        (void)snprintf(out, VIRTUAL_ADDRESS_MAX, "%.46s", addr_format_ip(&addr, ip));
    }
    *ret_addr = addr;
    return RC_OK;
}

static void check_interface(struct faults *faults, const char *name)
{
    if (name == NULL) {
        return;
    }
    size_t len = strlen(name);
    bool good = len >= 1 && len <= INTERFACE_MAX && strcmp(name, ".") != 0 &&
                strcmp(name, "..") != 0 && strpbrk(name, "/: \t\n") == NULL;
    for (size_t i = 0; good && i < len; i++) {
        good = name[i] > ' ' && name[i] < 127;
    }
    if (!good) {
        fault_field(
            faults, "interface",
            "\"%.40s\" is not an interface name: 1 to %d printable characters without '/' and ':'",
            name, INTERFACE_MAX);
    }
}

static void check_detection_time(struct faults *faults, const Skein__VirtualAddressSpec *spec)
{
    if (spec->detection_time != NULL && spec->mode == SKEIN__VIRTUAL_ADDRESS_SPEC__MODE__Anycast) {
        fault_field(faults, "detectionTime",
                    "has no effect with mode: Anycast, where the routers detect a failed node");
    }
}

static void check_sharing(struct faults *faults, const Skein__VirtualAddressSpec *spec)
{
    if (spec->mode == SKEIN__VIRTUAL_ADDRESS_SPEC__MODE__Shared) {
        return;
    }
    if (spec->spread_by != SKEIN__VIRTUAL_ADDRESS_SPEC__SPREAD_BY__Connection) {
        fault_field(faults, "spreadBy", "needs mode: Shared");
    }
    if (spec->multipath) {
        fault_field(faults, "multipath", "needs mode: Shared");
    }
}

static void check_anycast(struct faults *faults, const Skein__VirtualAddressSpec *spec)
{
    const char *prefix = spec->address != NULL ? strchr(spec->address, '/') : NULL;
    unsigned host_bits = prefix != NULL && strchr(spec->address, ':') != NULL ? 128 : 32;
    unsigned bits = 0;
    if (prefix != NULL && prefix_bits(prefix + 1, host_bits, &bits) && bits != host_bits) {
        fault_field(
            faults, "address",
            "the prefix length has no effect with mode: Anycast, which adds a host address; "
            "omit it or write /%u",
            host_bits);
    }
    if (spec->interface != NULL) {
        fault_field(faults, "interface", "has no effect with mode: Anycast, which uses lo");
    }
    if (spec->prefer != NULL) {
        fault_field(faults, "prefer",
                    "has no effect with mode: Anycast, where every ready node holds the address; "
                    "use nodeSelector to choose the nodes");
    }
    if (spec->has_quorum) {
        fault_field(faults, "quorum",
                    "has no effect with mode: Anycast, where each node decides by itself");
    }
}

void validate_virtual_address(const ProtobufCMessage *message, struct faults *faults)
{
    static const Skein__VirtualAddressSpec empty = SKEIN__VIRTUAL_ADDRESS_SPEC__INIT;
    const Skein__VirtualAddressSpec *spec =
        ((const Skein__VirtualAddress *)(const void *)message)->spec;
    char canonical[VIRTUAL_ADDRESS_MAX];
    struct addr addr;
    struct err_info err = {0};
    if (spec == NULL) {
        spec = &empty;
    }
    size_t mark = faults_enter(faults, "spec");
    if (spec->address == NULL) {
        fault_field(faults, "address", "is missing; expected an address such as 10.0.0.5/24");
    } else if (virtual_address_canonical(spec->address, canonical, &addr, &err) != RC_OK) {
        fault_field(faults, "address", "%s", err.text);
    }
    check_interface(faults, spec->interface);
    if (spec->mode == SKEIN__VIRTUAL_ADDRESS_SPEC__MODE__Anycast) {
        check_anycast(faults, spec);
    }
    check_name(faults, "shard", spec->shard, NAME_LONG_MAX_BYTES);
    selector_check(faults, "nodeSelector", spec->node_selector);
    selector_check(faults, "prefer", spec->prefer);
    check_detection_time(faults, spec);
    check_sharing(faults, spec);
    faults_leave(faults, mark);
}
