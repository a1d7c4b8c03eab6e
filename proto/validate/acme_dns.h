/*
 * The DNS providers of Settings.acme: canonical forms, validation, secrets, and which provider
 * validates a host. Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_ACME_DNS_H
#define SKEIN_PROTO_VALIDATE_ACME_DNS_H

#include "proto/validate/validate.h"

/* The start of the warnings of a Route without a provider, which skeinctl recognizes. */
#define ACME_NO_DNS_TEXT "the host needs the DNS-01 challenge, but "

enum { ACME_DNS_PORT = 53, ACME_DNS_PROVIDERS_MAX = 16 };

/* Whether the text is a DNS name of lowercase letters, digits, '-' and '_', without a final dot. */
bool acme_dns_is_name(const char *text);

/* Removes spaces around the name and its final dot, and makes it lowercase. NULL is accepted. */
void acme_dns_normalise_name(char *text);

/* Whether `name` is `domain` or below it. "*.example.com" covers only the names below. */
bool acme_dns_is_within(const char *name, const char *domain);

struct acme_dns_server {
    char host[NAME_LONG_MAX_BYTES + 2]; /* a name, which may end with a dot, or an IP address */
    uint16_t port;
};

/* Accepts NAME, IP, NAME:PORT, IPV4:PORT and [IPV6]:PORT. */
MUST_CHECK bool acme_dns_parse_server(const char *text, struct acme_dns_server *ret_server);

/* The same without names, for the nameservers of a Backend. */
struct addr;
MUST_CHECK bool nameserver_parse(const char *text, struct addr *ret_addr);

/* Returns OpenSSL's name of the digest of a TSIG algorithm, or NULL if it is not supported. */
const char *acme_dns_tsig_digest(const char *algorithm);

/* Returns NULL if no provider has the name. `acme` may be NULL. */
const Skein__AcmeDns *acme_dns_find(const Skein__Acme *acme, const char *name);

/* Lists the providers with the most specific domain for a host, and returns their number. */
size_t acme_dns_candidates(const Skein__Acme *acme, const char *host,
                           const Skein__AcmeDns *ret_providers[ACME_DNS_PROVIDERS_MAX]);

/* Returns the first of the providers that the namespace may use, or NULL. */
const Skein__AcmeDns *acme_dns_first_for(const Skein__AcmeDns *const *providers, size_t count,
                                         const char *namespace_);

/* Combines the last two. If it returns NULL, it sets ret_denial (static). */
const Skein__AcmeDns *acme_dns_select(const Skein__Acme *acme, const char *namespace_,
                                      const char *host, const char **ret_denial);

/* Whether DNS-01 is the only challenge for the host. */
bool acme_dns_is_required(const Skein__Acme *acme, const char *host);

/* The functions below accept NULL for every Skein__Acme. */

void acme_dns_normalise(Skein__Acme *acme);
/* Expects `faults` to stand at `acme`. */
void acme_dns_check(struct faults *faults, const Skein__Acme *acme);

/* Copies the omitted secrets of the providers whose name and destination are unchanged. */
void acme_dns_keep_secrets(Skein__Acme *acme, const Skein__Acme *stored);
bool acme_dns_has_secrets(const Skein__Acme *acme);
void acme_dns_wipe_secrets(Skein__Acme *acme);

#endif
