/*
 * Changes one ASN.1 element in a PEM block, and corrects the lengths of those that enclose it.
 */
#include "tests/fuzz/support/mutate.h"

#include "node/base/buf.h"
#include "node/base/mem.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <string.h>

enum { DER_BYTES_MAX = 16384, GROWTH_MAX = 600 };

struct edit {
    struct rng *rng;
    size_t seen, chosen; /* elements, in the order of the encoding */
};

static void put_element(struct buf *out, uint8_t tag, const struct buf *content)
{
    uint8_t head[8], *end = head;
    ASN1_put_object(&end, 0, (int)content->len, 0, 0);
    head[0] = tag;
    (void)buf_put(out, head, (size_t)(end - head));
    (void)buf_put(out, content->data, content->len);
}

static void put_changed(struct rng *rng, struct buf *out, uint8_t tag, struct buf *content)
{
    size_t len = content->len;
    char *room = buf_reserve(content, GROWTH_MAX);
    switch (room != NULL ? rng_below(rng, 8) : 0) {
    case 0:
        return;
    case 1:
        put_element(out, tag, content);
        break;
    case 2:
        tag = (uint8_t)((tag & 0xe0U) | rng_below(rng, 31));
        break;
    case 3:
        memset(room, len > 0 ? room[-1] : 0, GROWTH_MAX);
        content->len += rng_below(rng, GROWTH_MAX);
        break;
    case 4:
        content->len = rng_below(rng, len + 1);
        break;
    default:
        content->len = LLVMFuzzerMutate((uint8_t *)content->data, len, len + 8);
    }
    put_element(out, tag, content);
}

/* Copies a sequence of elements. Returns false if the bytes are not one. */
static bool copy_elements(struct edit *edit, const uint8_t *at, const uint8_t *end, struct buf *out)
{
    while (at < end) {
        uint8_t first = *at;
        long len = 0;
        int tag = 0, class = 0;
        if ((ASN1_get_object(&at, &len, &tag, &class, end - at) & 0x81) != 0) {
            return false;
        }
        bool is_chosen = edit->seen++ == edit->chosen;
        bool may_nest = (first & V_ASN1_CONSTRUCTED) != 0 || first == V_ASN1_OCTET_STRING;
        struct buf content;
        buf_init(&content, DER_BYTES_MAX);
        if (!may_nest || !copy_elements(edit, at, at + len, &content)) {
            buf_reset(&content);
            (void)buf_put(&content, at, (size_t)len);
        }
        if (is_chosen) {
            put_changed(edit->rng, out, first, &content);
        } else {
            put_element(out, first, &content);
        }
        buf_deinit(&content);
        at += len;
    }
    return true;
}

static void write_changed(struct rng *rng, BIO *out, const char *label, const uint8_t *der,
                          long len)
{
    struct edit edit = {.rng = rng, .chosen = SIZE_MAX};
    struct buf changed;
    buf_init(&changed, DER_BYTES_MAX);
    (void)copy_elements(&edit, der, der + len, &changed); /* counts them */
    edit = (struct edit){.rng = rng, .chosen = rng_below(rng, edit.seen + 1)};
    buf_reset(&changed);
    (void)copy_elements(&edit, der, der + len, &changed);
    (void)PEM_write_bio(out, label, "", (const uint8_t *)changed.data, (long)changed.len);
    buf_deinit(&changed);
}

char *mutate_pem(struct rng *rng, const char *text)
{
    size_t count = 0;
    for (const char *at = text; (at = strstr(at, "-----BEGIN ")) != NULL; at++) {
        count++;
    }
    if (count == 0) {
        return NULL;
    }
    BIO *in = BIO_new_mem_buf(text, -1), *out = BIO_new(BIO_s_mem());
    char *label = NULL, *header = NULL, *bytes = NULL;
    uint8_t *der = NULL;
    long len = 0;
    size_t chosen = rng_below(rng, count);
    for (size_t i = 0; PEM_read_bio(in, &label, &header, &der, &len) == 1; i++) {
        if (i == chosen) {
            write_changed(rng, out, label, der, len);
        } else {
            (void)PEM_write_bio(out, label, header, der, len);
        }
        OPENSSL_free(label);
        OPENSSL_free(header);
        OPENSSL_free(der);
    }
    len = BIO_get_mem_data(out, &bytes);
    char *result = len > 0 ? mem_strndup(bytes, (size_t)len) : NULL;
    BIO_free(in);
    BIO_free(out);
    ERR_clear_error();
    return result;
}
