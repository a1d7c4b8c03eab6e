/*
 * Includes ngtcp2, and gives version 0.12 of Debian 12 the names that version 1.0 introduced.
 */
#ifndef SKEIN_NODE_PROXY_QUIC_CONN_COMPAT_H
#define SKEIN_NODE_PROXY_QUIC_CONN_COMPAT_H

#include <ngtcp2/ngtcp2.h>

#define NGTCP2_IS_STABLE (NGTCP2_VERSION_NUM >= 0x010000)

#if NGTCP2_IS_STABLE
#define NGTCP2_TOKEN(holder)     ((holder)->token)
#define NGTCP2_TOKEN_LEN(holder) ((holder)->tokenlen)
#else
#define NGTCP2_TOKEN(holder)     ((holder)->token.base)
#define NGTCP2_TOKEN_LEN(holder) ((holder)->token.len)

#define ngtcp2_encryption_level             ngtcp2_crypto_level
#define NGTCP2_ENCRYPTION_LEVEL_INITIAL     NGTCP2_CRYPTO_LEVEL_INITIAL
#define NGTCP2_ENCRYPTION_LEVEL_HANDSHAKE   NGTCP2_CRYPTO_LEVEL_HANDSHAKE
#define NGTCP2_ENCRYPTION_LEVEL_1RTT        NGTCP2_CRYPTO_LEVEL_APPLICATION
#define ngtcp2_conn_tls_handshake_completed ngtcp2_conn_handshake_completed
#define ngtcp2_conn_info                    ngtcp2_conn_stat
#define ngtcp2_conn_get_conn_info           ngtcp2_conn_get_conn_stat
#define ngtcp2_ccerr                        ngtcp2_connection_close_error
#define ngtcp2_ccerr_default                ngtcp2_connection_close_error_default
#define ngtcp2_ccerr_set_transport_error    ngtcp2_connection_close_error_set_transport_error
#define ngtcp2_ccerr_set_application_error  ngtcp2_connection_close_error_set_application_error
#define ngtcp2_conn_decode_and_set_remote_transport_params                                         \
    ngtcp2_conn_decode_remote_transport_params
#define ngtcp2_conn_shutdown_stream_read(conn, flags, id, code)                                    \
    ngtcp2_conn_shutdown_stream_read(conn, id, code)
#define ngtcp2_conn_shutdown_stream_write(conn, flags, id, code)                                   \
    ngtcp2_conn_shutdown_stream_write(conn, id, code)
#endif

#endif
