/*
 * The cipher of siv.h against fixed vectors. Nodes of different versions must agree on its bytes.
 *
 * The vectors come from a separate implementation of the formulas in siv.h, which has its own HKDF,
 * GHASH and counter mode, and shares only the AES block function and HMAC.
 */
#include "node/base/ascii.h"
#include "node/tls/siv.h"
#include "tests/support/unit.h"

enum { PLAIN_MAX = 100, SEALED_MAX = PLAIN_MAX + AEAD_TAG_BYTES };

/* The key counts up from 0, the nonce from 32, the AAD from 64 and the plaintext from 128. */
static const struct vector {
    size_t aad_len, plain_len;
    const char *sealed;
} vectors[] = {
    {0, 0, "dd73f7b96ea94e0592a6cb503e955451"},
    {5, 0, "74179809098fe6dd0ed0dfbd4eb88d2b"},
    {0, 1, "0b4d2f27bf3ca8f66ec7cdb96f864053e1"},
    {8, 16, "79238776e8fc6f4489cb16e03e45360428f08fe50b7667f6a90d3c86ddc1665e"},
    {7, 17, "6ca7394cf26cc316dc86926b27705c0ec3b1c1c1101584b935d74c4b58f02b94f9"},
    {21, 47,
     "c92246813833ae1f3dbfadfbb1ebafd4e96a6adba8efa2a459fc43a894a131e884c4a334f92a7bf1"
     "1d63834407c71ea994460afc62ffcc559e47f6319ba36d"},
    {13, 100,
     "fe4a657490101fd8d1c8b02dc263821ef41b8c33cae24a1aa6481dd4d440ba03710a2441d375e89c"
     "61ee7a95dd859ca31a71da106e96638ccbc0bce78cbfc5b12d08da44843a3664fec749d14cd7006d"
     "2b9393eb4dba1478c0bd38cb6425920482be40676956564941399aa37148d5dfeb281829"},
};

static struct crypto *crypto;
static struct siv *siv;
static uint8_t counting[256];
static const uint8_t *const plain = counting + 128;

static int set_up(void **state UNUSED)
{
    for (size_t i = 0; i < sizeof(counting); i++) {
        counting[i] = (uint8_t)i;
    }
    assert_int_equal(crypto_new(&crypto, NULL), RC_OK);
    siv = siv_new(crypto, counting);
    return 0;
}

static int tear_down(void **state UNUSED)
{
    siv_free(siv);
    crypto_free(crypto);
    return 0;
}

static struct aead_frame load(const struct vector *vector, uint8_t ret_sealed[SEALED_MAX])
{
    struct aead_frame frame = {.aad = counting + 64, .aad_len = vector->aad_len};
    memcpy(frame.nonce, counting + 32, sizeof(frame.nonce));
    assert_true(hex_decode(vector->sealed, ret_sealed, vector->plain_len + AEAD_TAG_BYTES));
    return frame;
}

static void vectors_match(void **state UNUSED)
{
    for (size_t i = 0; i < ARRAY_LEN(vectors); i++) {
        size_t len = vectors[i].plain_len;
        uint8_t sealed[SEALED_MAX], out[SEALED_MAX];
        const struct aead_frame frame = load(&vectors[i], sealed);
        siv_tag(siv, &frame, plain, len, out);
        assert_memory_equal(out, sealed + len, AEAD_TAG_BYTES);

        memcpy(out, plain, len);
        siv_seal(siv, &frame, out, len, out);
        assert_memory_equal(out, sealed, len + AEAD_TAG_BYTES);

        assert_int_equal(siv_open(siv, &frame, sealed, len + AEAD_TAG_BYTES, out), RC_OK);
        assert_memory_equal(out, plain, len);
    }
}

static void every_change_is_refused(void **state UNUSED)
{
    const struct vector *vector = &vectors[ARRAY_LEN(vectors) - 1];
    uint8_t sealed[SEALED_MAX], out[SEALED_MAX], aad[32];
    struct aead_frame frame = load(vector, sealed);
    frame.aad = memcpy(aad, frame.aad, frame.aad_len);
    const struct {
        uint8_t *bytes;
        size_t len;
    } parts[] = {{sealed, SEALED_MAX}, {aad, frame.aad_len}, {frame.nonce, sizeof(frame.nonce)}};
    for (size_t part = 0; part < ARRAY_LEN(parts); part++) {
        for (size_t i = 0; i < parts[part].len; i++) {
            parts[part].bytes[i] ^= 1;
            assert_int_equal(siv_open(siv, &frame, sealed, SEALED_MAX, out), RC_AUTH);
            parts[part].bytes[i] ^= 1;
        }
    }
    for (size_t len = 0; len < SEALED_MAX; len++) {
        assert_int_equal(siv_open(siv, &frame, sealed, len, out), RC_AUTH);
    }
    assert_int_equal(siv_open(siv, &frame, sealed, SEALED_MAX, out), RC_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(vectors_match),
        cmocka_unit_test(every_change_is_refused),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
