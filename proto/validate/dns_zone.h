/*
 * DnsZone objects and the public addresses of Nodes: limits, canonical forms and accessors.
 * Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_DNS_ZONE_H
#define SKEIN_PROTO_VALIDATE_DNS_ZONE_H

#include "proto/validate/validate.h"

#define DNS_APEX "@"

enum {
    DNS_ZONES_MAX = 16,
    DNS_NAMES_MAX = 64,
    DNS_NAME_SERVERS_MAX = 8,
    NODE_PUBLIC_ADDRESSES_MAX = 4,
};

/* Returns NULL unless the message, which may be NULL, is a DnsZone with a domain. */
const Skein__DnsZoneSpec *dns_zone_spec(const void *message);

uint32_t dns_zone_ttl_s(const Skein__DnsZoneSpec *spec);

/* Returns the entry of `names`, or NULL. The zone's own name always has one. */
const Skein__DnsName *dns_zone_find_name(const Skein__DnsZoneSpec *spec, const char *name);

/* Lists the zone's own name and then the others. Returns NULL after the last one. */
const Skein__DnsName *dns_zone_name_at(const Skein__DnsZoneSpec *spec, size_t index);

/* Such as "eu.lb.example.com". Use mem_free. */
char *dns_zone_full_name(const Skein__DnsZoneSpec *spec, const Skein__DnsName *name);

void dns_zone_normalise(Skein__DnsZoneSpec *spec);
void validate_dns_zone(const ProtobufCMessage *message, struct faults *faults);

void public_addresses_normalise(Skein__NodeSpec *spec);
/* Expects `faults` to stand at the spec. */
void public_addresses_check(struct faults *faults, const Skein__NodeSpec *spec);

#endif
