/*
 * A key is the y of a point on a*x^2 + y^2 = 1 + d*x^2*y^2 modulo p, followed by the sign of x.
 * With d = dn / dd, x^2 is u / v for u = dd * (y^2 - 1) and v = dn * y^2 - a * dd.
 */
#include "node/auth/edwards.h"

#include <openssl/bn.h>

struct edwards_curve {
    int p_bits[2]; /* p = 2^p_bits[0] - 2^p_bits[1] - p_rest */
    unsigned p_rest;
    const char *a;
    const char *dn;
    const char *dd;
};

static bool check_point(const struct edwards_curve *curve, const BIGNUM *y, BN_CTX *pool)
{
    BIGNUM *p = BN_CTX_get(pool);
    BIGNUM *a = BN_CTX_get(pool);
    BIGNUM *u = BN_CTX_get(pool);
    BIGNUM *v = BN_CTX_get(pool);
    BIGNUM *square = BN_CTX_get(pool);
    BIGNUM *t = BN_CTX_get(pool);
    bool ok = t != NULL && BN_set_bit(p, curve->p_bits[0]) && BN_set_bit(t, curve->p_bits[1]) &&
              BN_sub(p, p, t) && BN_sub_word(p, curve->p_rest) && BN_dec2bn(&a, curve->a) &&
              BN_dec2bn(&u, curve->dd) && BN_dec2bn(&v, curve->dn);
    /* y = 0 has order 4. */
    ok = ok && BN_cmp(y, p) < 0 && !BN_is_zero(y) && BN_sqr(square, y, pool);
    ok = ok && BN_mul(v, v, square, pool) && BN_mul(t, a, u, pool) && BN_mod_sub(v, v, t, p, pool);
    ok = ok && BN_sub(t, square, BN_value_one()) && BN_mod_mul(u, u, t, p, pool);
    /* x exists if u * v is a square. x = 0 has order 1 or 2. */
    ok = ok && BN_mod_mul(t, u, v, p, pool) && BN_kronecker(t, p, pool) == 1;
    /* y^2 = a * x^2 has order 8. */
    return ok && BN_mod_mul(v, v, square, p, pool) && BN_mod_mul(u, u, a, p, pool) &&
           BN_cmp(u, v) != 0;
}

bool edwards_key_is_valid(const uint8_t *bytes, size_t len)
{
    static const struct edwards_curve ed25519 = {{255, 0}, 18, "-1", "-121665", "121666"};
    static const struct edwards_curve ed448 = {{448, 224}, 1, "1", "-39081", "1"};
    BN_CTX *pool = BN_CTX_new();
    BIGNUM *y = BN_lebin2bn(bytes, (int)len, NULL);
    bool valid = pool != NULL && y != NULL;
    if (valid) {
        (void)BN_clear_bit(y, (int)len * 8 - 1); /* fails if the number is shorter */
        BN_CTX_start(pool);
        valid = check_point(len == ED25519_KEY_BYTES ? &ed25519 : &ed448, y, pool);
        BN_CTX_end(pool);
    }
    BN_free(y);
    BN_CTX_free(pool);
    return valid;
}
