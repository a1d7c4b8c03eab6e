/*
 * Reads kubeconfig files, the service account and the flags for the nodes.
 */
#include "admin/kube/controller.h"

#include "node/base/addr.h"
#include "node/base/mem.h"
#include "proto/codec/manifest.h"
#include "proto/codec/scalar.h"

#include <errno.h>
#include <stdlib.h>

static char *copy(const char *text)
{
    return text != NULL && text[0] != '\0' ? mem_strdup(text) : NULL;
}

static bool starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

static bool is_set(const struct material *material)
{
    return material->data != NULL || material->path != NULL;
}

static int set_url(struct remote *remote, const char *url, struct err_info *err)
{
    size_t len = strlen(url);
    remote->url = mem_strndup(url, len > 0 && url[len - 1] == '/' ? len - 1 : len);
    if (starts_with(url, "unix:///")) {
        return RC_OK;
    }
    CURLU *parts = curl_url();
    char *host = NULL;
    bool is_plain = starts_with(url, "http://");
    bool is_valid = (is_plain || starts_with(url, "https://")) &&
                    curl_url_set(parts, CURLUPART_URL, url, 0) == CURLUE_OK &&
                    curl_url_get(parts, CURLUPART_HOST, &host, 0) == CURLUE_OK;
    curl_url_cleanup(parts);
    if (!is_valid) {
        return err_set(
            err, RC_INVALID,
            "server \"%.200s\": expected https://HOST:PORT, http://HOST:PORT or unix:///PATH", url);
    }
    struct addr addr;
    char *text = mem_printf("%s:1", host);
    bool is_local = strcmp(host, "localhost") == 0 ||
                    (addr_parse(text, &addr, err) == RC_OK && addr_is_loopback(&addr));
    mem_free(text);
    curl_free(host);
    if (is_plain && !is_local && (is_set(&remote->token) || remote->plugin != NULL)) {
        return err_set(
            err, RC_INVALID,
            "%.200s: refusing to send a token in plaintext over the network; use https://", url);
    }
    return RC_OK;
}

/* libcurl takes SNI and the name to verify from the URL, but can connect to another host. */
static int set_server_name(struct remote *remote, const char *name, struct err_info *err)
{
    if (name[0] == '\0' || !starts_with(remote->url, "https://")) {
        return RC_OK;
    }
    CURLU *parts = curl_url();
    char *host = NULL, *literal = mem_printf(strchr(name, ':') != NULL ? "[%s]" : "%s", name);
    bool is_valid = curl_url_set(parts, CURLUPART_URL, remote->url, 0) == CURLUE_OK &&
                    curl_url_get(parts, CURLUPART_HOST, &host, 0) == CURLUE_OK &&
                    curl_url_set(parts, CURLUPART_HOST, literal, 0) == CURLUE_OK &&
                    curl_url_get(parts, CURLUPART_URL, &remote->tls_url, 0) == CURLUE_OK;
    if (is_valid) {
        char *last = strrchr(remote->tls_url, '/'), *rule = mem_printf("::%s:", host);
        if (last[1] == '\0') {
            *last = '\0';
        }
        remote->connect_to = curl_slist_append(NULL, rule);
        mem_free(rule);
    }
    mem_free(literal);
    curl_free(host);
    curl_url_cleanup(parts);
    return is_valid
               ? RC_OK
               : err_set(err, RC_INVALID, "tls-server-name \"%.200s\" is not a host name", name);
}

/* Sets the URL and checks that the credentials are usable. */
static int finish(struct remote *remote, const char *url, struct err_info *err)
{
    const char *paths[] = {remote->token.path, remote->ca.path, remote->cert.path,
                           remote->key.path};
    for (size_t i = 0; i < ARRAY_LEN(paths); i++) {
        char *text = paths[i] != NULL ? read_text_file(paths[i]) : NULL;
        if (paths[i] != NULL && text == NULL) {
            return err_set(err, RC_INVALID, "%s: %s", paths[i], strerror(errno));
        }
        mem_free(text);
    }
    if (is_set(&remote->cert) != is_set(&remote->key)) {
        return err_set(err, RC_INVALID, "a client certificate and its key must be used together");
    }
    return set_url(remote, url, err);
}

int credentials_for_node(const struct options *options, const char *url, struct remote *remote,
                         struct err_info *err)
{
    remote->token.path = copy(options->token_file);
    remote->ca.path = copy(options->ca);
    remote->cert.path = copy(options->cert);
    remote->key.path = copy(options->key);
    return finish(remote, url, err);
}

/* Paths in a kubeconfig are relative to its folder. */
static char *resolve(const char *config_path, const char *path)
{
    const char *slash = strrchr(config_path, '/');
    if (path[0] == '\0' || path[0] == '/' || slash == NULL) {
        return copy(path);
    }
    return mem_printf("%.*s/%s", (int)(slash - config_path), config_path, path);
}

static int read_pem(const char *config_path, const json_t *section, const char *field,
                    struct material *pem, struct err_info *err)
{
    char *data_field = mem_printf("%s-data", field);
    char *text = mem_strdup(text_at(section, data_field));
    size_t len = 0;
    for (const char *at = text; *at != '\0'; at++) {
        if (strchr(" \r\n", *at) == NULL) {
            text[len++] = *at;
        }
    }
    uint8_t *bytes = NULL;
    int rc = RC_OK;
    if (len == 0) {
        pem->path = resolve(config_path, text_at(section, field));
    } else if (base64_decode(text, len, &bytes, &len) == RC_OK) {
        pem->data = mem_strndup((const char *)bytes, len);
        mem_free(bytes);
    } else {
        rc = err_set(err, RC_INVALID, "%s is not base64", data_field);
    }
    mem_free(text);
    mem_free(data_field);
    return rc;
}

static json_t *find_named(const json_t *list, const char *what, const char *name,
                          struct err_info *err)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *item = json_array_get(list, i);
        if (text_at_is(item, "name", name) && value_at(item, what) != NULL) {
            return value_at(item, what);
        }
    }
    (void)err_set(err, RC_INVALID, "there is no %s named \"%.200s\"", what, name);
    return NULL;
}

/* The part of KUBERNETES_EXEC_INFO that provideClusterInfo asks for, as a new value. */
static json_t *describe_cluster(const json_t *cluster, const struct material *ca)
{
    static const char *const copied[] = {"server", "tls-server-name", "insecure-skip-tls-verify",
                                         "proxy-url", "disable-compression"};
    json_t *info = json_pack("{sn}", "config");
    for (size_t i = 0; i < ARRAY_LEN(copied); i++) {
        if (!text_at_is(cluster, copied[i], "") || json_is_true(value_at(cluster, copied[i]))) {
            json_object_set(info, copied[i], value_at(cluster, copied[i]));
        }
    }
    char *pem = ca->path != NULL ? read_whole_file(ca->path) : copy(ca->data);
    if (pem != NULL) {
        char *encoded = base64_encode((const uint8_t *)pem, strlen(pem));
        json_object_set_new(info, "certificate-authority-data", json_string(encoded));
        mem_free(encoded);
        mem_free(pem);
    }
    json_t *config = find_named(value_at(cluster, "extensions"), "extension",
                                "client.authentication.k8s.io/exec", NULL);
    if (config != NULL) {
        json_object_set(info, "config", config);
    }
    return info;
}

/* As in kubectl, a token or a client certificate takes precedence over the plugin. */
static int read_plugin(const char *path, const json_t *exec, const json_t *cluster,
                       struct remote *remote, struct err_info *err)
{
    if (exec == NULL || json_is_null(exec) || is_set(&remote->token) || is_set(&remote->cert) ||
        is_set(&remote->key)) {
        return RC_OK;
    }
    const char *name = text_at(exec, "command");
    char *command = strchr(name, '/') != NULL ? resolve(path, name) : mem_strdup(name);
    json_t *info = json_is_true(value_at(exec, "provideClusterInfo"))
                       ? describe_cluster(cluster, &remote->ca)
                       : NULL;
    int rc = plugin_new(exec, command, info, &remote->plugin, err);
    json_decref(info);
    mem_free(command);
    return rc == RC_OK ? rc : err_prefix(err, rc, "user.exec");
}

static int read_context(const char *path, const json_t *config, const json_t *context,
                        struct remote *remote, struct err_info *err)
{
    static const char *const unsupported[] = {"auth-provider", "username", "as"};
    json_t *user = find_named(value_at(config, "users"), "user", text_at(context, "user"), err);
    json_t *cluster =
        find_named(value_at(config, "clusters"), "cluster", text_at(context, "cluster"), err);
    if (cluster == NULL || (user == NULL && !text_at_is(context, "user", ""))) {
        return RC_INVALID;
    }
    for (size_t i = 0; i < ARRAY_LEN(unsupported); i++) {
        json_t *value = value_at(user, unsupported[i]);
        if (value != NULL && !json_is_null(value)) {
            return err_set(err, RC_INVALID,
                           "user.%s is not supported; use a token, a client certificate or exec",
                           unsupported[i]);
        }
    }
    remote->token.data = copy(text_at(user, "token"));
    remote->token.path = resolve(path, text_at(user, "tokenFile"));
    remote->proxy = copy(text_at(cluster, "proxy-url"));
    remote->insecure = json_is_true(value_at(cluster, "insecure-skip-tls-verify"));
    if (read_pem(path, cluster, "certificate-authority", &remote->ca, err) != RC_OK ||
        read_pem(path, user, "client-certificate", &remote->cert, err) != RC_OK ||
        read_pem(path, user, "client-key", &remote->key, err) != RC_OK ||
        read_plugin(path, value_at(user, "exec"), cluster, remote, err) != RC_OK) {
        return RC_INVALID;
    }
    int rc = finish(remote, text_at(cluster, "server"), err);
    return rc == RC_OK ? set_server_name(remote, text_at(cluster, "tls-server-name"), err) : rc;
}

static int read_kubeconfig(const struct options *options, struct remote *remote,
                           char **ret_namespace, struct err_info *err)
{
    const char *path = options->kubeconfig;
    char *text = read_text_file(path);
    if (text == NULL) {
        return err_set(err, RC_INVALID, "%s: %s", path, strerror(errno));
    }
    json_t *config = NULL;
    int rc = yaml_parse_one(text, strlen(text), &config, NULL, err);
    mem_free(text);
    if (rc == RC_OK) {
        const char *name =
            options->context != NULL ? options->context : text_at(config, "current-context");
        json_t *context = find_named(value_at(config, "contexts"), "context", name, err);
        *ret_namespace = copy(text_at(context, "namespace"));
        if (name[0] == '\0') {
            rc = err_set(err, RC_INVALID, "there is no current-context; use --context");
        } else {
            rc = context != NULL ? read_context(path, config, context, remote, err) : RC_INVALID;
        }
        json_decref(config);
    }
    return rc == RC_OK ? rc : err_prefix(err, rc, "%s", path);
}

static int read_service_account(const char *folder, struct remote *remote, char **ret_namespace,
                                struct err_info *err)
{
    const char *host = getenv("KUBERNETES_SERVICE_HOST"), *port = getenv("KUBERNETES_SERVICE_PORT");
    if (host == NULL || port == NULL) {
        return err_set(
            err, RC_INVALID,
            "not in a pod (KUBERNETES_SERVICE_HOST or _PORT is unset); use --kubeconfig");
    }
    remote->token.path = mem_printf("%s/token", folder);
    remote->ca.path = mem_printf("%s/ca.crt", folder);
    char *path = mem_printf("%s/namespace", folder);
    *ret_namespace = read_text_file(path);
    mem_free(path);
    char *url =
        mem_printf(strchr(host, ':') != NULL ? "https://[%s]:%s" : "https://%s:%s", host, port);
    int rc = finish(remote, url, err);
    mem_free(url);
    return rc;
}

int credentials_for_kubernetes(const struct options *options, struct remote *remote,
                               char **ret_namespace, struct err_info *err)
{
    int rc = options->kubeconfig != NULL
                 ? read_kubeconfig(options, remote, ret_namespace, err)
                 : read_service_account(options->account_dir, remote, ret_namespace, err);
    if (*ret_namespace == NULL) {
        *ret_namespace = mem_strdup("default");
    }
    return rc;
}
