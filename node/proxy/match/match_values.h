/*
 * Renders the templates of `match.values`. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_MATCH_MATCH_VALUES_H
#define SKEIN_NODE_PROXY_MATCH_MATCH_VALUES_H

#include "node/base/template.h"
#include "node/proxy/exchange/exchange.h"

/* Appends the text. It does not depend on whether another node has forwarded the request.
 * `decoded` is the value of %{path}; NULL selects the received path.
 * out->full reports that the text did not fit, or that the template cannot be evaluated. */
void match_values_render(const struct exchange *exchange, const struct exchange_request *request,
                         const struct template *template, const struct uri_path *decoded,
                         struct buf *out);

/* Appends the value of a %{request.cookie.NAME} in any of its forms. */
void match_values_put_cookie(const struct exchange_request *request,
                             const struct template_part *part, struct buf *out);

/* Appends a header as nginx 1.22 reads it, and returns what it appended: the first line, or all
 * lines of Cookie and X-Forwarded-For. `name` is in lower case. */
struct template_value match_values_nginx_header(const struct http_message *request,
                                                const char *name, size_t len, struct buf *scratch);

/* The value of %{tls.serverName}. A dry run has no handshake, so it assumes the host. */
const char *match_values_server_name(const struct exchange *exchange,
                                     const struct exchange_request *request);

/* Appends request.query.NAME. Returns the name, of part->len bytes, in the request's case. */
const char *match_values_put_parameter(const struct exchange_request *request,
                                       const struct template_part *part, struct buf *out);

/* Appends match.I.N of the exchange's rule. The expression runs again, on the request as it is now:
 * a header that authentication has removed gives no text. */
void match_values_put_group(const struct exchange *exchange, const struct exchange_request *request,
                            const struct template_part *part, struct buf *out);

#endif
