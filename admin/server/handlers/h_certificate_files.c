/*
 * POST /v1/certificate-files: converts the caller's files into the `chain` and `key` of a
 * Certificate. It reads and stores nothing else. Decrypting can take seconds, so it runs in the
 * pool.
 */
#include "admin/server/server.h"

#include "node/base/base64.h"
#include "node/base/mem.h"
#include "node/tls/cert_files.h"
#include "node/tls/tls_err.h"
#include "proto/codec/manifest.h"

#include <stdio.h>
#include <string.h>

enum { FILES_MAX = 32, CONVERSIONS_MAX = 2 };

/* Large writes use the same pool, and must not wait behind many archives. */
static unsigned conversions;

struct conversion {
    struct job job;
    struct call *call;
    json_t *request;
    json_t *response;
    struct problem problem;
};

static bool read_file(struct conversion *conversion, struct cert_files *files, size_t index)
{
    const json_t *text = json_array_get(json_object_get(conversion->request, "files"), index);
    struct err_info err = {0};
    uint8_t *bytes = NULL;
    size_t len = 0;
    size_t count = files->count;
    int rc = RC_INVALID;
    if (!json_is_string(text) ||
        base64_decode(json_string_value(text), json_string_length(text), &bytes, &len) != RC_OK) {
        (void)err_set(&err, rc, "is not base64");
    } else {
        rc = cert_files_read(files, bytes, len, &err);
        mem_wipe(bytes, len);
        mem_free(bytes);
    }
    if (rc == RC_OK && files->count == count) {
        rc = err_set(&err, RC_INVALID, "has no certificate and no private key");
    }
    if (rc != RC_OK) {
        char path[32];
        (void)snprintf(path, sizeof(path), "files[%zu]", index);
        problem_add(&conversion->problem, path, NULL, "%s", err.text);
    }
    if (rc == RC_AUTH) {
        problem_add(&conversion->problem, "password", NULL, "%s",
                    files->password != NULL ? "is wrong" : "is required");
    }
    return rc == RC_OK;
}

static void build_response(struct conversion *conversion, struct cert_files *files)
{
    cert_files_sort_chain(files);
    if (cert_files_count(files, CERT_ITEM_PRIVATE_KEY) > 1) {
        problem_add(&conversion->problem, "files", NULL, "the files have several private keys");
        return;
    }
    char *chain = cert_files_pem(files, CERT_ITEM_CERTIFICATE);
    char *key = cert_files_pem(files, CERT_ITEM_PRIVATE_KEY);
    char *name = cert_files_common_name(files);
    conversion->response = json_pack("{s:s, s:s, s:o}", "chain", chain, "key", key, "commonName",
                                     problem_string(name));
    cert_files_free_text(chain);
    cert_files_free_text(key);
    mem_free(name);
}

static void convert(void *arg)
{
    struct conversion *conversion = arg;
    struct cert_files files = {
        .wanted = CERT_ITEM_CERTIFICATE | CERT_ITEM_PRIVATE_KEY,
        .password = json_string_value(json_object_get(conversion->request, "password"))};
    size_t count = json_array_size(json_object_get(conversion->request, "files"));
    bool is_read = true;
    for (size_t i = 0; i < count && is_read; i++) {
        is_read = read_file(conversion, &files, i);
    }
    if (is_read) {
        build_response(conversion, &files);
    }
    cert_files_deinit(&files);
    tls_err_leave_thread();
}

static void on_converted(void *arg)
{
    struct conversion *conversion = arg;
    struct call *call = conversion->call;
    conversions--;
    if (call_refuse_stopping(call)) {
        json_decref(conversion->response);
    } else if (conversion->response != NULL) {
        call_answer_json(call, 200, NULL, conversion->response);
    } else {
        call_answer_problem(call, 422, NULL, &conversion->problem, NULL);
    }
    problem_deinit(&conversion->problem);
    json_decref(conversion->request);
    mem_free(conversion);
    call_release(call);
}

static bool is_well_formed(const json_t *request)
{
    const json_t *password = json_object_get(request, "password");
    size_t count = json_array_size(json_object_get(request, "files"));
    return count > 0 && count <= FILES_MAX &&
           json_object_size(request) == (json_is_string(password) ? 2 : 1) &&
           json_string_length(password) <= CERT_FILES_PASSWORD_MAX;
}

void handle_certificate_files(struct call *call)
{
    call->unrecorded = true; /* nothing changes */
    if (conversions == CONVERSIONS_MAX) {
        call_answer_problem(call, 429, "Retry-After: 1\r\n", NULL,
                            "the node is reading other certificate files; try again");
        return;
    }
    json_t *request = NULL;
    struct err_info err = {0}; /* the parser's error could quote the password */
    if (call->body.len == 0 ||
        json_parse(call->body.data, call->body.len, &request, &err) != RC_OK ||
        !is_well_formed(request)) {
        (void)err_set(&err, RC_INVALID,
                      "expected JSON with 1 to %d `files` in base64, and optionally a `password` "
                      "of up to %d bytes",
                      FILES_MAX, CERT_FILES_PASSWORD_MAX);
        call_answer_problem(call, 400, NULL, NULL, err.text);
        json_decref(request);
        return;
    }
    struct conversion *conversion = mem_new(sizeof(*conversion));
    *conversion = (struct conversion){
        .job = {.run = convert, .done = on_converted, .arg = conversion, .share = call->share},
        .call = call,
        .request = request};
    conversions++;
    call_hold(call);
    job_pool(&call->admin->jobs, &conversion->job);
}
