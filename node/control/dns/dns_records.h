/*
 * Builds names, records and messages with ldns. Like mem_new, these functions abort if no memory is
 * left. A name as text is in lowercase, and has no final dot. Thread: pure.
 */
#ifndef SKEIN_NODE_CONTROL_DNS_DNS_RECORDS_H
#define SKEIN_NODE_CONTROL_DNS_DNS_RECORDS_H

#include "node/base/addr.h"
#include "node/base/buf.h" /* before ldns, which otherwise defines its own bool */

#include <ldns/ldns.h>

enum { DNS_NAME_SIZE = LDNS_MAX_DOMAINLEN + 1 };

/* The name must pass acme_dns_is_name. */
ldns_rdf *dns_name_new(const char *name);

/* Writes ? for a dot inside a label and for unprintable bytes, so that such a name equals no
 * configured one. Returns `out`. */
const char *dns_name_text(const ldns_rdf *name, char out[DNS_NAME_SIZE]);

ldns_rdf *dns_field_new(ldns_rdf_type type, const void *bytes, size_t len);

/* One string of a TXT record, which holds up to 255 bytes. */
ldns_rdf *dns_text_new(const char *text);
ldns_rdf *dns_address_new(const struct addr *address);

/* A record of the class IN. It takes `owner` and its first field, which may be NULL. */
ldns_rr *dns_record_new(ldns_rdf *owner, int type, uint32_t ttl_s, ldns_rdf *field);
/* Takes `field`. */
void dns_record_add(ldns_rr *record, ldns_rdf *field);
void dns_record_add_number(ldns_rr *record, ldns_rdf_type type, uint64_t value, size_t len);

/* Takes `record`. */
void dns_packet_add(ldns_pkt *packet, ldns_pkt_section section, ldns_rr *record);

/* Appends the message. Returns false if it does not fit. */
MUST_CHECK bool dns_packet_encode(const ldns_pkt *packet, struct buf *out);

#endif
