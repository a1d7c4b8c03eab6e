/*
 * Validates auth.forward of a Route.
 */
#include "proto/validate/validate_auth.h"

#include <string.h>

/* The subrequest precedes the service's decision and the choice of a Backend. */
static void check_request_headers(struct faults *faults, const Skein__ForwardAuth *forward)
{
    const uint64_t unknown = TEMPLATE_AUTH_BITS | TEMPLATE_BIT(TEMPLATE_BACKEND);
    check_header_list(faults, "requestHeaders", forward->request_headers,
                      forward->n_request_headers, TEMPLATE_IN_REQUEST);
    for (size_t i = 0; i < forward->n_request_headers; i++) {
        size_t item = faults_enter_item(faults, "requestHeaders", i);
        if ((template_variables(forward->request_headers[i]->value) & unknown) != 0) {
            fault_field(faults, "value",
                        "%%{auth.*} and %%{backend} have no value before the service responds");
        }
        faults_leave(faults, item);
    }
}

static void check_method(struct faults *faults, const char *method)
{
    static const char *const methods[] = {"GET",   "HEAD",   "POST",   "PUT",
                                          "PATCH", "DELETE", "OPTIONS"};
    bool known = method == NULL;
    for (size_t i = 0; i < ARRAY_LEN(methods) && !known; i++) {
        known = strcmp(method, methods[i]) == 0;
    }
    if (!known) {
        fault_field(faults, "method", "expected GET, HEAD, POST, PUT, PATCH, DELETE or OPTIONS");
    }
}

/* Values are not percent-encoded, so the parts of the URL belong in signInParameter. */
static void check_sign_in_variables(struct faults *faults, const Skein__ForwardAuth *forward)
{
    const uint64_t known = TEMPLATE_BIT(TEMPLATE_LITERAL) | TEMPLATE_BIT(TEMPLATE_SCHEME) |
                           TEMPLATE_BIT(TEMPLATE_HOST) | TEMPLATE_BIT(TEMPLATE_METHOD) |
                           TEMPLATE_BIT(TEMPLATE_REQUEST_HEADER);
    struct err_info err;
    if (forward->sign_in == NULL || strstr(forward->sign_in, "%{") == NULL) {
        return;
    }
    if (template_check(forward->sign_in, TEMPLATE_IN_REQUEST, &err) != RC_OK) {
        fault_field(faults, "signIn", "%s", err.text);
    } else if ((template_variables(forward->sign_in) & ~known) != 0) {
        fault_field(faults, "signIn",
                    "may have only the variables %%{scheme}, %%{host}, %%{method} and "
                    "%%{request.header.NAME}");
    }
    check_absent(faults, "signInParameter",
                 forward->sign_in_parameter != NULL &&
                     strchr(forward->sign_in_parameter, '%') != NULL,
                 "with a % if signIn has variables");
}

void check_forward_auth(struct faults *faults, const Skein__ForwardAuth *forward)
{
    size_t mark = faults_enter(faults, "forward");
    check_backend_reference(faults, forward->namespace_, forward->backend);
    check_auth_url(faults, "path", forward->path, false);
    check_auth_host(faults, forward->host);
    check_auth_url(faults, "signIn", forward->sign_in, true);
    check_sign_in_variables(faults, forward);
    check_method(faults, forward->method);
    check_token(faults, "signInParameter", forward->sign_in_parameter, "parameter name");
    check_absent(faults, "signInParameter",
                 forward->sign_in_parameter != NULL && forward->sign_in == NULL, "without signIn");
    for (size_t i = 0; i < forward->n_response_headers; i++) {
        size_t item = faults_enter_item(faults, "responseHeaders", i);
        check_header_name(faults, NULL, forward->response_headers[i]);
        faults_leave(faults, item);
    }
    if (forward->user_from != NULL) {
        check_header_name(faults, "userFrom", forward->user_from);
    }
    check_request_headers(faults, forward);
    faults_leave(faults, mark);
}
