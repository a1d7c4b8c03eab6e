/*
 * Maps HAProxy's log variables and sample expressions to template variables.
 */
#include "admin/import/haproxy/haproxy.h"

#include "node/base/buf.h"
#include "node/base/template.h"

#include <string.h>
#include <strings.h>

static const char *const variables[][2] = {
    {"[src]", "client.address"},
    {"ci", "client.address"},
    {"[src_port]", "client.port"},
    {"cp", "client.port"},
    {"[dst_port]", "listener.port"},
    {"fp", "listener.port"},
    {"[method]", "method"},
    {"[ssl_fc,iif(https,http)]", "scheme"},
    {"[req.hdr(host)]", "request.header.host"},
    {"[hdr(host)]", "request.header.host"},
    {"[ssl_c_s_dn]", "cert.subject"},
    {"[ssl_c_i_dn]", "cert.issuer"},
    {"[ssl_c_s_dn(cn)]", "cert.cn"},
    {"[ssl_c_serial,hex]", "cert.serial"},
    {"[ssl_c_sha1,hex]", "cert.sha1"},
    {"[ssl_c_version]", "cert.version"},
    {"[ssl_c_notbefore]", "cert.notBefore"},
    {"[ssl_c_notafter]", "cert.notAfter"},
    {"[ssl_c_der,base64]", "cert.der"},
};

const char *log_format_variable(const char *sample)
{
    size_t len = strlen(sample);
    for (size_t i = 0; i < ARRAY_LEN(variables); i++) {
        const char *known = variables[i][0];
        if (*known == '[' && strncasecmp(known + 1, sample, len) == 0 &&
            strcmp(known + 1 + len, "]") == 0) {
            return variables[i][1];
        }
    }
    return NULL;
}

/* Translates what follows a percent sign. Returns the rest of the format, or NULL. */
static const char *put_variable(struct buf *out, const char *format)
{
    if (*format == '%') {
        (void)buf_puts(out, "%%");
        return format + 1;
    }
    /* HAProxy 2 does not quote a sample in a header, in spite of the flag. */
    format += strncmp(format, "{+Q}[", 5) == 0 ? 4 : 0;
    for (size_t i = 0; i < ARRAY_LEN(variables); i++) {
        size_t len = strlen(variables[i][0]);
        if (strncasecmp(format, variables[i][0], len) == 0) {
            (void)buf_printf(out, "%%{%s}", variables[i][1]);
            return format + len;
        }
    }
    return NULL;
}

char *log_format_to_template(const char *format)
{
    struct buf out;
    buf_init(&out, TEMPLATE_TEXT_MAX);
    while (format != NULL && *format != '\0') {
        size_t len = strcspn(format, "%");
        (void)buf_put(&out, format, len);
        format = format[len] == '%' ? put_variable(&out, format + len + 1) : format + len;
    }
    char *text = format != NULL && !out.full ? buf_take(&out, NULL) : NULL;
    buf_deinit(&out);
    return text;
}
