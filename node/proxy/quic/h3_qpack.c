/*
 * Decodes and encodes field sections with nghttp3's QPACK (RFC 9204), without a dynamic table.
 */
#include "node/base/check.h"
#include "node/base/uninitialized.h"
#include "node/proxy/quic/h3.h"

static void drop_decoder(struct h3_qpack *qpack)
{
    if (qpack->decoder != NULL) {
        nghttp3_qpack_stream_context_del(qpack->context);
        nghttp3_qpack_decoder_del(qpack->decoder);
        qpack->decoder = NULL;
    }
}

void h3_qpack_deinit(struct h3_qpack *qpack)
{
    drop_decoder(qpack);
    if (qpack->encoder != NULL) {
        nghttp3_qpack_encoder_del(qpack->encoder);
    }
    nghttp3_buf_free(&qpack->prefix, nghttp3_mem_default());
    nghttp3_buf_free(&qpack->lines, nghttp3_mem_default());
    nghttp3_buf_free(&qpack->instructions, nghttp3_mem_default());
    buf_deinit(&qpack->names);
    h2_block_deinit(&qpack->block);
}

static void begin_section(struct h3_qpack *qpack, size_t bytes_max)
{
    if (UNLIKELY(qpack->decoder == NULL)) {
        int rv = nghttp3_qpack_decoder_new(&qpack->decoder, 0, 0, nghttp3_mem_default());
        rv = rv != 0 ? rv
                     : nghttp3_qpack_stream_context_new(&qpack->context, 0, nghttp3_mem_default());
        ASSERT(rv == 0);
    }
    if (UNLIKELY(qpack->block_max != bytes_max)) {
        h2_block_deinit(&qpack->block);
        h2_block_init(&qpack->block, bytes_max);
        qpack->block_max = bytes_max;
    }
    nghttp3_qpack_stream_context_reset(qpack->context);
    h2_block_begin(&qpack->block);
    qpack->block_size = 0;
}

static void add_field(struct h3_qpack *qpack, const nghttp3_qpack_nv *field)
{
    nghttp3_vec name = nghttp3_rcbuf_get_buf(field->name);
    nghttp3_vec value = nghttp3_rcbuf_get_buf(field->value);
    qpack->block_size += name.len + value.len + strlen(": \r\n");
    h2_block_field(&qpack->block, (const char *)name.base, name.len, (const char *)value.base,
                   value.len);
    nghttp3_rcbuf_decref(field->name);
    nghttp3_rcbuf_decref(field->value);
}

static void mark_too_big(struct h2_block *block)
{
    block->fault = block->fault != H1_FAULT_NONE ? block->fault : H1_FAULT_HEAD_TOO_BIG;
}

bool h3_qpack_decode(struct h3_qpack *qpack, struct h3_input in, bool is_cut, size_t bytes_max)
{
    size_t len = in.len;
    begin_section(qpack, bytes_max);
    for (uint8_t flags = 0; (flags & NGHTTP3_QPACK_DECODE_FLAG_FINAL) == 0;) {
        nghttp3_qpack_nv field;
        nghttp3_ssize used = nghttp3_qpack_decoder_read_request(
            qpack->decoder, qpack->context, &field, &flags, in.bytes, in.len, !is_cut);
        if (used < 0 || (flags & NGHTTP3_QPACK_DECODE_FLAG_BLOCKED) != 0 || flags == 0) {
            drop_decoder(qpack); /* it refuses all input after an error */
            mark_too_big(&qpack->block);
            qpack->block_size = MAX(qpack->block_size, len);
            return used == NGHTTP3_ERR_QPACK_HEADER_TOO_LARGE ||
                   (is_cut && used >= 0 && flags == 0);
        }
        in.bytes += used;
        in.len -= (size_t)used;
        if ((flags & NGHTTP3_QPACK_DECODE_FLAG_EMIT) != 0) {
            add_field(qpack, &field);
        }
    }
    return true;
}

bool h3_qpack_encode(struct h3_qpack *qpack, const struct h2_fields *fields)
{
    nghttp3_nv nv[MUX_FIELDS_MAX] UNINITIALIZED;
    size_t names_len = 0;
    for (size_t i = 0; i < fields->count; i++) {
        names_len += fields->at[i].namelen;
    }
    if (UNLIKELY(qpack->encoder == NULL)) {
        int rv = nghttp3_qpack_encoder_new(&qpack->encoder, 0, nghttp3_mem_default());
        ASSERT(rv == 0);
        buf_init(&qpack->names, WORKER_HEAD_OUT_MAX);
    }
    uint8_t *name = (uint8_t *)buf_reserve(&qpack->names, names_len);
    if (name == NULL) {
        buf_reset(&qpack->names);
        return false;
    }
    for (size_t i = 0; i < fields->count; i++) {
        const nghttp2_nv *field = &fields->at[i];
        for (size_t j = 0; j < field->namelen; j++) {
            uint8_t byte = field->name[j];
            name[j] = byte >= 'A' && byte <= 'Z' ? byte | 0x20U : byte;
        }
        nv[i] = (nghttp3_nv){name, field->value, field->namelen, field->valuelen, 0};
        name += field->namelen;
    }
    nghttp3_buf_reset(&qpack->prefix);
    nghttp3_buf_reset(&qpack->lines);
    int rv = nghttp3_qpack_encoder_encode(qpack->encoder, &qpack->prefix, &qpack->lines,
                                          &qpack->instructions, 0, nv, fields->count);
    ASSERT(rv == 0); /* it fails only without memory */
    return true;
}
