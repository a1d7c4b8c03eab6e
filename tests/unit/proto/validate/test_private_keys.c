/*
 * A stored Certificate with a key in its chain: the key is hidden, and marked until it is rotated.
 */
#include "node/base/mem.h"
#include "node/base/pem.h"
#include "proto/validate/private_keys.h"
#include "tests/support/unit.h"

#define BLOCK(label, body)                                                                         \
    "-----BEGIN " label "-----\n" body body body body "\n-----END " label "-----\n"
#define CERT BLOCK("CERTIFICATE", "CCCCCCCC")
#define KEY  BLOCK("PRIVATE KEY", "AAAAAAAA")

static Skein__Certificate *stored(const char *chain, const char *key)
{
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    Skein__CertificateSpec spec = SKEIN__CERTIFICATE_SPEC__INIT;
    Skein__Certificate certificate = SKEIN__CERTIFICATE__INIT;
    metadata.name = metadata.namespace_ = unconst("shop");
    spec.chain = unconst(chain);
    spec.key = unconst(key);
    certificate.metadata = &metadata;
    certificate.spec = &spec;
    uint8_t bytes[1024];
    size_t len = skein__certificate__pack(&certificate, bytes);
    struct object_message *message = NULL;
    assert_int_equal(object_unpack(kind_by_name("Certificate"), bytes, len, &message, NULL), RC_OK);
    return (Skein__Certificate *)message;
}

static void the_marker_stays_until_rotation(void **state)
{
    (void)state;
    Skein__Certificate *old = stored(CERT KEY, CERT KEY);
    Skein__Certificate *same = stored(CERT, KEY);
    Skein__Certificate *rotated = stored(CERT, BLOCK("PRIVATE KEY", "BBBBBBBB"));
    assert_string_equal(old->spec->chain, CERT PEM_KEY_EXPOSED "\n");
    assert_string_equal(old->spec->key, CERT KEY);
    kind_by_name("Certificate")->keep_secrets(&same->base, &old->base);
    kind_by_name("Certificate")->keep_secrets(&rotated->base, &old->base);
    char *path = private_keys_find_marker(&same->base, PEM_KEY_EXPOSED);
    assert_string_equal(path, "spec.chain");
    assert_string_equal(rotated->spec->chain, CERT);
    mem_free(path);
    message_free(&old->base);
    message_free(&same->base);
    message_free(&rotated->base);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(the_marker_stays_until_rotation)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
