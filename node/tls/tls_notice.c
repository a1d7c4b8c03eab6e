/*
 * Lists of notices, and the notices of CA certificates and CRLs.
 */
#include "node/tls/tls_notice.h"

#include "node/base/mem.h"
#include "node/base/shared_value.h"
#include "node/base/timesrc.h"
#include "node/tls/tls_cert_int.h"
#include "node/tls/tls_crl.h"
#include "node/tls/tls_err.h"

#include <openssl/x509v3.h>
#include <time.h>

enum { LEAD_MAX_S = 30 * 86400, SECURITY_BITS_MIN = 112 };
/* Many CAs publish a list only when a tenth of the previous one's period is left. */
enum { LEAD_PARTS = 5, FETCHED_LEAD_PARTS = 20 };

static void add(struct tls_notices *notices, struct tls_period period, char *text)
{
    notices->items = mem_grow(notices->items, notices->count + 1, sizeof(*notices->items));
    notices->items[notices->count].period = period;
    notices->items[notices->count++].text = text;
}

void tls_notices_add(struct tls_notices *notices, char *text)
{
    add(notices, (struct tls_period){INT64_MIN, INT64_MAX}, text);
}

/* The notice of the coming end applies in the last of `parts` equal parts of the period. */
static void add_validity(struct tls_notices *notices, char *subject, struct tls_period valid,
                         const char *effect, int64_t parts)
{
    char when[TIME_TEXT_MAX];
    if (valid.from_s > (int64_t)(time_wall_ms() / 1000)) {
        (void)time_format_wall((uint64_t)valid.from_s * 1000, when);
        add(notices, (struct tls_period){INT64_MIN, valid.from_s},
            mem_printf("%s is not valid before %s: %s", subject, when, effect));
    }
    if (valid.until_s != INT64_MAX) {
        int64_t lead_s = MIN((valid.until_s - valid.from_s) / parts, (int64_t)LEAD_MAX_S);
        (void)time_format_wall((uint64_t)MAX(valid.until_s, (int64_t)0) * 1000, when);
        add(notices, (struct tls_period){valid.until_s - lead_s, valid.until_s},
            mem_printf("%s expires at %s", subject, when));
        add(notices, (struct tls_period){valid.until_s, INT64_MAX},
            mem_printf("%s expired at %s: %s", subject, when, effect));
    }
    mem_free(subject);
}

void tls_notices_add_validity(struct tls_notices *notices, char *subject, struct tls_period valid,
                              const char *effect)
{
    add_validity(notices, subject, valid, effect, LEAD_PARTS);
}

void tls_notices_clear(struct tls_notices *notices)
{
    for (size_t i = 0; i < notices->count; i++) {
        mem_free(notices->items[i].text);
    }
    mem_free(notices->items);
    *notices = (struct tls_notices){0};
}

static int64_t seconds_of(const ASN1_TIME *time, int64_t fallback)
{
    struct tm tm;
    return time != NULL && ASN1_TIME_to_tm(time, &tm) == 1 ? (int64_t)timegm(&tm) : fallback;
}

struct tls_period tls_period_of(const ASN1_TIME *from, const ASN1_TIME *until)
{
    return (struct tls_period){seconds_of(from, 0), seconds_of(until, INT64_MAX)};
}

static void add_ca(struct tls_notices *notices, X509 *ca, const char *name)
{
    tls_notices_add_validity(notices, mem_printf("the CA certificate %s", name),
                             tls_period_of(X509_get0_notBefore(ca), X509_get0_notAfter(ca)),
                             "certificates that depend on it are refused");
    const EVP_PKEY *key = X509_get0_pubkey(ca);
    if (key == NULL || EVP_PKEY_get_security_bits(key) < SECURITY_BITS_MIN) {
        tls_notices_add(notices, mem_printf("the CA certificate %s has a weak key: only the Old "
                                            "profile accepts certificates under it",
                                            name));
    }
    if (X509_check_ca(ca) == 0 && X509_self_signed(ca, 0) != 1) {
        tls_notices_add(notices, mem_printf("%s is not a CA certificate and verifies nothing: "
                                            "use the certificate of its issuer",
                                            name));
    }
}

static void add_crl(struct tls_notices *notices, const struct tls_crl *crl, int64_t parts)
{
    add_validity(notices, mem_printf("the CRL of %s", crl->issuer), crl->period,
                 "client certificates from this issuer are refused", parts);
    if (crl->defect != NULL) {
        tls_notices_add(notices, mem_printf("the CRL of %s %s", crl->issuer, crl->defect));
    }
}

/* With `needs_lists`, each CA must have signed one of the lists. */
static void add_cas(struct tls_notices *notices, const struct tls_client_trust *trust,
                    bool needs_lists, struct tls_crl *const *lists, size_t count)
{
    for (size_t i = 0; i < trust->ca_count; i++) {
        const struct tls_client_ca *ca = &trust->cas[i];
        char *name = tls_name_text(X509_get_subject_name(ca->cert));
        add_ca(notices, ca->cert, name);
        bool has_list = false;
        for (size_t j = 0; j < count; j++) {
            has_list |= tls_crl_is_signed_by(lists[j], &ca->id);
        }
        if (needs_lists && !has_list) {
            tls_notices_add(notices,
                            mem_printf("no CRL is signed by %s: client certificates from this "
                                       "issuer are refused, and its intermediates are not checked "
                                       "for revocation",
                                       name));
        }
        mem_free(name);
    }
    tls_err_clear();
}

void tls_notices_add_trust(struct tls_notices *notices, const char *ca, const char *crl)
{
    struct tls_client_trust *trust = tls_client_trust_read(ca, crl);
    for (size_t i = 0; i < trust->crl_count; i++) {
        add_crl(notices, trust->crls[i], LEAD_PARTS);
    }
    add_cas(notices, trust, crl != NULL, trust->crls, trust->crl_count);
    shared_unref(trust);
}

void tls_notices_add_fetched(struct tls_notices *notices, const struct tls_client_trust *trust,
                             const struct tls_crl_set *crls)
{
    if (crls->count == 0) {
        tls_notices_add(notices, mem_strdup("no CRL has arrived from crlUrls yet: all client "
                                            "certificates are refused until one does"));
    }
    for (size_t i = 0; i < crls->count; i++) {
        add_crl(notices, crls->lists[i], FETCHED_LEAD_PARTS);
    }
    add_cas(notices, trust, crls->count > 0, crls->lists, crls->count);
}
