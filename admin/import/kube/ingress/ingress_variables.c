/*
 * Replaces the variables of nginx by text, or by the variables of Skein.
 */
#include "admin/import/kube/ingress/ingress.h"

#include "node/base/buf.h"
#include "proto/validate/checks.h"

#include <ctype.h>

static const char *const request_variables[][2] = {
    {"remote_addr", "client.address"},
    {"remote_port", "client.port"},
    {"host", "host"},
    {"server_name", "host"},
    {"http_host", "request.header.host"},
    {"best_http_host", "request.header.host"},
    {"scheme", "scheme"},
    {"pass_access_scheme", "scheme"},
    {"server_port", "listener.port"},
    {"pass_port", "listener.port"},
    {"request_method", "method"},
    {"request_uri", "request.target"},
    {"uri", "path"},
    {"args", "query"},
    {"query_string", "query"},
    {"request_id", "request.id"},
    {"proxy_add_x_forwarded_for", "forwardedFor"},
    {"ssl_client_verify", "cert.verify"},
    {"ssl_client_s_dn", "cert.presented.subject"},
    {"ssl_client_i_dn", "cert.presented.issuer"},
    {"ssl_client_escaped_cert", "cert.presented.pem"},
};

static const char *after_prefix(const char *text, const char *prefix)
{
    size_t len = strlen(prefix);
    return strncmp(text, prefix, len) == 0 && text[len] != '\0' ? text + len : NULL;
}

const char *nginx_header_of(struct kube *kube, const char *variable)
{
    const char *rest = after_prefix(variable, "http_");
    char name[128];
    if (rest == NULL || strlen(rest) >= sizeof(name)) {
        return NULL;
    }
    for (size_t i = 0; i <= strlen(rest); i++) {
        name[i] = (char)(rest[i] == '_' ? '-' : rest[i]);
    }
    return kube_printf(kube, "%s", name);
}

static const char *request_variable(struct kube *kube, const char *name)
{
    for (size_t i = 0; i < ARRAY_LEN(request_variables); i++) {
        if (text_is(name, request_variables[i][0])) {
            return kube_printf(kube, "%%{%s}", request_variables[i][1]);
        }
    }
    const char *header = nginx_header_of(kube, name);
    const char *argument = after_prefix(name, "arg_");
    const char *cookie = after_prefix(name, "cookie_");
    return cookie != NULL     ? kube_printf(kube, "%%{request.cookie.%s:nginx}", cookie)
           : header != NULL   ? kube_printf(kube, "%%{request.header.%s}", header)
           : argument != NULL ? kube_printf(kube, "%%{request.query.%s:nginx}", argument)
                              : NULL;
}

static const char *variable_value(const struct source *source, const json_t *backend,
                                  const char *name, unsigned syntax)
{
    const struct service_ref service = ingress_service(source, backend);
    const char *const constants[][2] = {{"namespace", source->namespace_},
                                        {"ingress_name", source->name},
                                        {"service_name", service.name},
                                        {"service_port", service.port}};
    for (size_t i = 0; i < ARRAY_LEN(constants); i++) {
        if (text_is(name, constants[i][0])) {
            return constants[i][1];
        }
    }
    if ((syntax & NGINX_REQUEST_VARIABLES) != 0) {
        return request_variable(source->kube, name);
    }
    const char *host = text_or(text_at(source->policy, "host"), "*");
    return nginx_is_own_host(kube_printf(source->kube, "$%s", name)) && *host != '*' ? host : NULL;
}

bool nginx_is_own_host(const char *text)
{
    return text_is(text, "$host") || text_is(text, "$http_host") ||
           text_is(text, "$best_http_host") || text_is(text, "$server_name");
}

const char *nginx_read_variable(struct kube *kube, const char **cursor)
{
    const char *name = *cursor + 1;
    bool braces = *name == '{';
    name += braces;
    size_t len = 0;
    while (isalnum((unsigned char)name[len]) || name[len] == '_') {
        len++;
    }
    if (len == 0 || (braces && name[len] != '}')) {
        return "";
    }
    *cursor = name + len + braces;
    return kube_printf(kube, "%.*s", (int)len, name);
}

const char *nginx_expand(const struct source *source, const json_t *backend, const char *text,
                         unsigned syntax)
{
    struct buf out;
    buf_init(&out, HEADER_VALUE_MAX);
    bool known = true;
    while (*text != '\0' && known && !out.full) {
        bool is_group = text[0] == '$' && text[1] >= '1' && text[1] <= '9';
        if (*text == '$' && !(is_group && (syntax & NGINX_GROUPS) != 0)) {
            const char *value =
                variable_value(source, backend, nginx_read_variable(source->kube, &text), syntax);
            known = value != NULL;
            (void)buf_puts(&out, text_or(value, ""));
            continue;
        }
        if (*text == '%' && (syntax & NGINX_REQUEST_VARIABLES) != 0) {
            (void)buf_putc(&out, '%');
        }
        (void)buf_putc(&out, *text++);
    }
    const char *result =
        known && !out.full ? kube_printf(source->kube, "%s", out.len != 0 ? out.data : "") : NULL;
    buf_deinit(&out);
    return result;
}
