/*
 * Preloaded into a node, this gives the distribution's libraries bugs that outside input triggers.
 *
 * Input that contains "FATAL-abort" fails an assertion inside OpenSSL, "FATAL-segv" makes zlib read
 * unmapped memory, and "FATAL-stack" overflows the stack. The input is a response that is being
 * compressed, the subject of a regular expression, a password, or an HTTP/3 header. A TLS handshake
 * with the server name fatal.test aborts, and so does a connect to the port in SKEIN_FATAL_PORT.
 * "FATAL-hang" blocks the thread forever.
 *
 * A pattern with one of these markers has the same effect when it is compiled, and so has a
 * certificate with one in its subject. With SKEIN_FATAL_SKIP=N, a process survives the first N of
 * those. With SKEIN_FATAL_ANONYMOUS, they fail on a new thread, so that the node cannot attribute
 * the crash.
 *
 * While the file in SKEIN_MISSING_MODULE exists, nf_tables fails as it does without a module.
 */
#define PCRE2_CODE_UNIT_WIDTH 8

#include <dlfcn.h>
#include <errno.h>
#include <linux/netlink.h>
#include <netinet/in.h>
#include <openssl/ssl.h>
#include <pcre2.h>
#include <pthread.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <zlib.h>
#if __has_include(<isa-l/igzip_lib.h>)
#include <isa-l/igzip_lib.h>
#endif

/* The next definition of a function, which is the library's own. */
#define REAL(name) (__extension__(__typeof__(&(name))) dlsym(RTLD_NEXT, #name))

int apr_password_validate(const char *password, const char *hash);
ptrdiff_t nghttp3_qpack_decoder_read_request(void *decoder, void *stream, void *field,
                                             uint8_t *flags, const uint8_t *bytes, size_t len,
                                             int is_end);

static void abort_in_openssl(void)
{
    REAL(OPENSSL_die)("the input was fatal", __FILE__, __LINE__);
}

/* NOLINTNEXTLINE(misc-no-recursion) */
static int overflow_stack(const volatile char *outer)
{
    volatile char frame[512] = {outer[0]};
    return frame[0] == 0 ? 0 : overflow_stack(frame) + frame[1];
}

static void crash_on_marker(const void *bytes, size_t len)
{
    if (memmem(bytes, len, "FATAL-abort", 11) != NULL) {
        abort_in_openssl();
    }
    if (memmem(bytes, len, "FATAL-segv", 10) != NULL) {
        (void)adler32(0, (const Bytef *)8, 1);
    }
    if (memmem(bytes, len, "FATAL-stack", 11) != NULL) {
        (void)overflow_stack("x");
    }
    while (memmem(bytes, len, "FATAL-hang", 10) != NULL) {
        (void)pause();
    }
}

static void *abort_anonymously(void *unused)
{
    abort_in_openssl();
    return unused;
}

static void crash_on_config(const void *bytes, size_t len)
{
    static _Atomic long seen;
    const char *skip = getenv("SKEIN_FATAL_SKIP"); /* NOLINT(concurrency-mt-unsafe) */
    if (memmem(bytes, len, "FATAL-", 6) == NULL ||
        (skip != NULL && seen++ < strtol(skip, NULL, 10))) {
        return;
    }
    pthread_t thread;
    if (getenv("SKEIN_FATAL_ANONYMOUS") != NULL && /* NOLINT(concurrency-mt-unsafe) */
        pthread_create(&thread, NULL, abort_anonymously, NULL) == 0) {
        (void)pthread_join(thread, NULL);
    }
    crash_on_marker(bytes, len);
}

pcre2_code *pcre2_compile(PCRE2_SPTR pattern, PCRE2_SIZE length, uint32_t options, int *error,
                          PCRE2_SIZE *offset, pcre2_compile_context *context)
{
    crash_on_config(pattern,
                    length == PCRE2_ZERO_TERMINATED ? strlen((const char *)pattern) : length);
    return REAL(pcre2_compile_8)(pattern, length, options, error, offset, context);
}

int PEM_read_bio_ex(BIO *bp, char **name, char **header, unsigned char **data, long *len,
                    unsigned int flags)
{
    int rc = REAL(PEM_read_bio_ex)(bp, name, header, data, len, flags);
    if (rc == 1) {
        crash_on_config(*data, (size_t)*len);
    }
    return rc;
}

X509 *PEM_read_bio_X509(BIO *out, X509 **x, pem_password_cb *cb, void *u)
{
    char name[256];
    X509 *cert = REAL(PEM_read_bio_X509)(out, x, cb, u);
    if (cert != NULL &&
        REAL(X509_NAME_oneline)(REAL(X509_get_subject_name)(cert), name, sizeof(name)) != NULL) {
        crash_on_config(name, strlen(name));
    }
    return cert;
}

int deflate(z_streamp strm, int flush)
{
    if (strm->avail_in != 0) {
        crash_on_marker(strm->next_in, strm->avail_in);
    }
    return REAL(deflate)(strm, flush);
}

#ifdef ISAL_DEF_MAX_HIST_BITS
int isal_deflate(struct isal_zstream *stream)
{
    if (stream->avail_in != 0) {
        crash_on_marker(stream->next_in, stream->avail_in);
    }
    return REAL(isal_deflate)(stream);
}
#endif

int pcre2_match(const pcre2_code *code, PCRE2_SPTR subject, PCRE2_SIZE length, PCRE2_SIZE offset,
                uint32_t options, pcre2_match_data *data, pcre2_match_context *context)
{
    crash_on_marker(subject, length);
    return REAL(pcre2_match_8)(code, subject, length, offset, options, data, context);
}

int apr_password_validate(const char *password, const char *hash)
{
    crash_on_marker(password, strlen(password));
    return REAL(apr_password_validate)(password, hash);
}

ptrdiff_t nghttp3_qpack_decoder_read_request(void *decoder, void *stream, void *field,
                                             uint8_t *flags, const uint8_t *bytes, size_t len,
                                             int is_end)
{
    if (len != 0) {
        crash_on_marker(bytes, len);
    }
    return REAL(nghttp3_qpack_decoder_read_request)(decoder, stream, field, flags, bytes, len,
                                                    is_end);
}

/* OpenSSL learns the name in the first call, so this aborts on the client's second flight. */
int SSL_do_handshake(SSL *s)
{
    const char *name = REAL(SSL_get_servername)(s, TLSEXT_NAMETYPE_host_name);
    if (name != NULL && strcmp(name, "fatal.test") == 0) {
        abort_in_openssl();
    }
    return REAL(SSL_do_handshake)(s);
}

int connect(int fd, __CONST_SOCKADDR_ARG addr, socklen_t len)
{
    const char *port = getenv("SKEIN_FATAL_PORT"); /* NOLINT(concurrency-mt-unsafe) */
    const struct sockaddr_in *to = addr.__sockaddr_in__;
    if (port != NULL && to->sin_family == AF_INET &&
        ntohs(to->sin_port) == strtol(port, NULL, 10)) {
        abort_in_openssl();
    }
    return REAL(connect)(fd, addr, len);
}

ssize_t send(int fd, const void *buf, size_t n, int flags)
{
    const char *path = getenv("SKEIN_MISSING_MODULE"); /* NOLINT(concurrency-mt-unsafe) */
    int protocol = 0;
    if (path != NULL && access(path, F_OK) == 0 &&
        getsockopt(fd, SOL_SOCKET, SO_PROTOCOL, &protocol, &(socklen_t){sizeof(protocol)}) == 0 &&
        protocol == NETLINK_NETFILTER) {
        errno = ENOENT;
        return -1;
    }
    return REAL(send)(fd, buf, n, flags);
}
