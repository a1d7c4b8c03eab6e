/*
 * Files to certificate and policy; see the header.
 */
#include "node/app/admin_tls.h"

#include "node/base/addr.h"
#include "node/base/atomic_file.h"
#include "node/base/file_read.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/path_refusal.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/row_seal.h"
#include "node/tls/crypto.h"
#include "node/tls/tls_cert.h"
#include "node/tls/tls_policy.h"

#include <errno.h>
#include <fcntl.h>
#include <ifaddrs.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { CA_FILE_MAX = 1 << 20, ADDRESSES_MAX = 16 };

static const char OWN_ISSUER[] = "CN=skein default,O=Skein"; /* of tls_cert_generate */

struct texts {
    char *chain;
    char *key;
    char *ca; /* NULL: none */
};

static void texts_deinit(struct texts *texts)
{
    secret_text_free(texts->key);
    mem_free(texts->chain);
    mem_free(texts->ca);
}

/* ---- files ---- */

static int read_text(const char *path, size_t max, char **ret_text, struct err_info *err)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    struct stat facts;
    if (fd < 0 || fstat(fd, &facts) != 0) {
        path_refusal_check(path, R_OK);
        int rc = err_set(err, RC_IO, "%s: %s", path, strerror(errno));
        if (fd >= 0) {
            (void)close(fd);
        }
        return rc;
    }
    if (!S_ISREG(facts.st_mode) || facts.st_size < 0 || (size_t)facts.st_size > max) {
        (void)close(fd);
        return err_set(err, RC_INVALID, "%s: must be a regular file of at most %zu bytes", path,
                       max);
    }
    *ret_text = mem_new((size_t)facts.st_size + 1);
    (void)file_read_fd(fd, *ret_text, (size_t)facts.st_size); /* the parser refuses a part */
    (void)close(fd);
    return RC_OK;
}

static bool is_self_signed(const struct settings *settings)
{
    return strcmp(settings->admin_tls_self_signed, "true") == 0;
}

/* The paths in force; mem_free. Those that are not set are NULL. */
static void paths_of(const struct settings *settings, char *ret_paths[ADMIN_TLS_FILES])
{
    if (is_self_signed(settings)) {
        ret_paths[0] = mem_printf("%s/admin-cert.pem", settings->data_dir);
        ret_paths[1] = mem_printf("%s/admin-key.pem", settings->data_dir);
    } else if (*settings->admin_tls_certificate == '\0') {
        ret_paths[0] = ret_paths[1] = NULL;
    } else {
        ret_paths[0] = mem_strdup(settings->admin_tls_certificate);
        ret_paths[1] = mem_strdup(settings->admin_tls_key);
    }
    ret_paths[2] =
        *settings->admin_tls_client_ca != '\0' ? mem_strdup(settings->admin_tls_client_ca) : NULL;
}

static void paths_free(char *paths[ADMIN_TLS_FILES])
{
    for (size_t i = 0; i < ADMIN_TLS_FILES; i++) {
        MEM_FREE(paths[i]);
    }
}

static struct admin_tls_stamp stamp_of(const char *path)
{
    struct stat facts;
    if (path == NULL || stat(path, &facts) != 0) {
        return (struct admin_tls_stamp){0};
    }
    return (struct admin_tls_stamp){
        .inode = (uint64_t)facts.st_ino,
        .size = (uint64_t)facts.st_size,
        .changed_ns =
            (uint64_t)facts.st_mtim.tv_sec * 1000000000u + (uint64_t)facts.st_mtim.tv_nsec,
    };
}

/* ---- one that is made here ---- */

struct names {
    const char *texts[ADDRESSES_MAX + 2]; /* of addresses, and "localhost" and our name */
    size_t count;
    char addresses[ADDRESSES_MAX][ADDR_TEXT_MAX];
    size_t address_count;
};

static void add_address(struct names *names, const struct addr *addr)
{
    if (names->address_count == ADDRESSES_MAX) {
        return;
    }
    char *text = names->addresses[names->address_count];
    (void)addr_format_ip(addr, text);
    for (size_t i = 0; i < names->count; i++) {
        if (strcmp(names->texts[i], text) == 0) {
            return;
        }
    }
    names->address_count++;
    names->texts[names->count++] = text;
}

/* Those of the machine, as they are now; without those that hold for one link only. */
static void add_own_addresses(struct names *names)
{
    struct ifaddrs *list = NULL;
    if (getifaddrs(&list) != 0) {
        return;
    }
    for (const struct ifaddrs *at = list; at != NULL; at = at->ifa_next) {
        struct addr addr = {0};
        if (at->ifa_addr != NULL) {
            addr_from_sockaddr(at->ifa_addr, &addr);
        }
        int family = addr.sa.sa_family;
        bool is_link = family == AF_INET6 && IN6_IS_ADDR_LINKLOCAL(&addr.in6.sin6_addr);
        if (family != AF_UNSPEC && !is_link) {
            add_address(names, &addr);
        }
    }
    freeifaddrs(list);
}

/* What the API is reached by: names, and the addresses that it listens on. */
static void gather_names(const struct settings *settings, struct names *names)
{
    struct addr addr;
    struct err_info err;
    *names = (struct names){.texts = {"localhost", settings->node_name}};
    names->count = strcmp(settings->node_name, "localhost") != 0 ? 2 : 1;
    const char *listen = settings->admin_listen != NULL ? settings->admin_listen : "";
    if (*listen == '\0' || addr_parse(listen, &addr, &err) != RC_OK) {
        return; /* it was checked */
    }
    if (addr_is_any(&addr)) {
        add_own_addresses(names);
    } else {
        add_address(names, &addr);
    }
}

static int64_t now_seconds(void)
{
    return (int64_t)(time_wall_ms() / 1000);
}

static bool is_missing(const char *path)
{
    return access(path, F_OK) != 0 && errno == ENOENT;
}

/* The node creates only regular files, so anything else belongs to the operator. */
static bool is_foreign(const char *path)
{
    struct stat facts;
    return lstat(path, &facts) == 0 && !S_ISREG(facts.st_mode);
}

/*
 * Whether the pair in the data folder must be generated. cause stays empty if there was none.
 * Only a start repairs damage: a running node has a good pair, which its clients may have pinned.
 */
static bool must_generate(char *const paths[ADMIN_TLS_FILES], bool is_start, struct err_info *cause)
{
    if (is_missing(paths[0])) {
        return true;
    }
    if (is_foreign(paths[0]) || is_foreign(paths[1])) {
        return false;
    }
    struct texts texts = {0};
    struct tls_cert *cert = NULL;
    int rc = read_text(paths[0], TLS_CERT_PEM_MAX, &texts.chain, cause);
    rc = rc != RC_OK ? rc : read_text(paths[1], TLS_CERT_PEM_MAX, &texts.key, cause);
    const struct tls_cert_source source = {.chain = texts.chain, .key = texts.key};
    rc = rc != RC_OK ? rc : tls_cert_read(&source, 1, &cert, cause);
    texts_deinit(&texts);
    if (rc != RC_OK) {
        return is_start && (rc == RC_INVALID || is_missing(paths[1]));
    }
    const struct tls_cert_info *info = tls_cert_info(cert);
    bool has_expired = info->not_after <= now_seconds() && strcmp(info->issuer, OWN_ISSUER) == 0;
    tls_cert_unref(cert);
    (void)err_set(cause, RC_INVALID, "it has expired");
    return has_expired;
}

/* The certificate goes first and comes last, so an interruption never leaves a mismatched pair. */
static void store_generated(char *const paths[ADMIN_TLS_FILES], const struct texts *texts,
                            const struct err_info *cause)
{
    if (cause->text[0] != '\0') {
        log_warn("the self-signed admin certificate is unusable; generating a new one",
                 "file=%s reason=\"%s\"", paths[0], cause->text);
    }
    struct err_info err = {0};
    if (atomic_file_set_aside(paths[0], &err) != RC_OK ||
        atomic_file_set_aside(paths[1], &err) != RC_OK ||
        atomic_file_write(paths[1], texts->key, strlen(texts->key), 0600, ATOMIC_FILE_CREATE,
                          &err) != RC_OK ||
        atomic_file_write(paths[0], texts->chain, strlen(texts->chain), 0600, ATOMIC_FILE_CREATE,
                          &err) != RC_OK) {
        log_error("cannot store the self-signed admin certificate; it lasts until the next start",
                  "reason=\"%s\"", err.text);
    }
}

/* ---- loading ---- */

static int read_texts(char *const paths[ADMIN_TLS_FILES], struct texts *texts, struct err_info *err)
{
    int rc = RC_OK;
    if (texts->chain == NULL) {
        rc = read_text(paths[0], TLS_CERT_PEM_MAX, &texts->chain, err);
        rc = rc != RC_OK ? rc : read_text(paths[1], TLS_CERT_PEM_MAX, &texts->key, err);
    }
    if (rc == RC_OK && paths[2] != NULL) {
        rc = read_text(paths[2], CA_FILE_MAX, &texts->ca, err);
    }
    return rc;
}

static int make(const struct settings *settings, const struct texts *texts,
                struct admin_tls *ret_tls, struct err_info *err)
{
    struct tls_cert_source source = {.chain = texts->chain, .key = texts->key};
    struct tls_policy_spec spec = {
        .profile = TLS_PROFILE_INTERMEDIATE,
        .client_auth = texts->ca != NULL ? TLS_CLIENT_AUTH_OPTIONAL : TLS_CLIENT_AUTH_OFF,
        .client_ca = texts->ca,
    };
    struct admin_tls tls = {.client_role = ACCESS_VIEWER};
    (void)access_parse(settings->admin_tls_client_role, &tls.client_role); /* was checked */
    int rc = tls_cert_read(&source, 1, &tls.cert, err);
    if (rc != RC_OK) {
        return err_prefix(err, rc, "admin.tls.certificate, admin.tls.key");
    }
    rc = tls_policy_new(&spec, &tls.policy, err);
    if (rc != RC_OK) {
        tls_cert_unref(tls.cert);
        return err_prefix(err, rc, "admin.tls.clientCa");
    }
    *ret_tls = tls;
    return RC_OK;
}

static void tell(const struct settings *settings, const struct admin_tls *tls)
{
    const struct tls_cert_info *info = tls_cert_info(tls->cert);
    log_info("admin API certificate", "subject=\"%s\" fingerprint=%s self_signed=%s made_here=%s",
             info->subject, info->fingerprint, info->self_signed ? "yes" : "no",
             is_self_signed(settings) ? "yes" : "no");
    for (size_t i = 0; i < info->warning_count; i++) {
        log_warn("admin API certificate", "warning=\"%s\"", info->warnings[i]);
    }
}

enum load_purpose { LOAD_CHECK, LOAD_START, LOAD_RELOAD };

static void take_stamps(char *const paths[ADMIN_TLS_FILES], struct admin_tls_watch *watch)
{
    for (size_t i = 0; i < ADMIN_TLS_FILES; i++) {
        watch->stamps[i] = stamp_of(paths[i]);
    }
}

static int load(const struct settings *settings, enum load_purpose purpose,
                struct admin_tls_watch *watch, struct admin_tls *ret_tls, struct err_info *err)
{
    char *paths[ADMIN_TLS_FILES];
    struct texts texts = {0};
    struct err_info cause = {0};
    int rc = RC_OK;
    paths_of(settings, paths);
    /* Before reading, so that a change meanwhile is seen later. A failure is logged only once. */
    take_stamps(paths, watch);
    watch->seconds = 0;
    watch->reload_s = 0;
    bool generates =
        is_self_signed(settings) && must_generate(paths, purpose != LOAD_RELOAD, &cause);
    if (watch->shared != NULL && watch->shared->chain != NULL) {
        texts.chain = mem_strdup(watch->shared->chain);
        texts.key = mem_strdup(watch->shared->key);
    } else if (generates || paths[0] == NULL) {
        struct names names;
        gather_names(settings, &names);
        rc = tls_cert_generate(names.texts, names.count, &texts.chain, &texts.key, err);
    }
    rc = rc != RC_OK ? rc : read_texts(paths, &texts, err);
    rc = rc != RC_OK ? rc : make(settings, &texts, ret_tls, err);
    if (rc == RC_OK && generates && purpose != LOAD_CHECK) {
        store_generated(paths, &texts, &cause);
        take_stamps(paths, watch);
    }
    texts_deinit(&texts);
    paths_free(paths);
    return rc;
}

static void put_in_use(const struct settings *settings, const struct admin_tls *tls,
                       struct admin_tls_watch *watch)
{
    const struct tls_cert_info *info = tls_cert_info(tls->cert);
    watch->valid = (struct tls_period){info->not_before, info->not_after};
    if (is_self_signed(settings) && info->not_after > now_seconds()) {
        watch->reload_s = info->not_after;
    }
    tell(settings, tls);
}

int admin_tls_load(const struct settings *settings, struct admin_tls_watch *watch,
                   struct admin_tls *ret_tls, struct err_info *err)
{
    int rc = load(settings, LOAD_START, watch, ret_tls, err);
    if (rc == RC_OK) {
        put_in_use(settings, ret_tls, watch);
    }
    return rc;
}

int admin_tls_check(const struct settings *settings, struct err_info *err)
{
    struct admin_tls_watch watch = {0};
    struct admin_tls tls = {0};
    int rc = load(settings, LOAD_CHECK, &watch, &tls, err);
    admin_tls_deinit(&tls);
    return rc;
}

void admin_tls_deinit(struct admin_tls *tls)
{
    tls_cert_unref(tls->cert);
    tls_policy_unref(tls->policy);
    *tls = (struct admin_tls){0};
}

bool admin_tls_is_due(const struct settings *settings, struct admin_tls_watch *watch)
{
    int64_t now_s = now_seconds();
    if (watch->reload_s != 0 && now_s >= watch->reload_s) {
        return true;
    }
    if (++watch->seconds < ADMIN_TLS_LOOK_S && tls_period_has(watch->valid, now_s)) {
        return false;
    }
    char *paths[ADMIN_TLS_FILES];
    bool differs = false;
    watch->seconds = 0;
    paths_of(settings, paths);
    for (size_t i = 0; i < ADMIN_TLS_FILES; i++) {
        struct admin_tls_stamp now = stamp_of(paths[i]);
        const struct admin_tls_stamp *then = &watch->stamps[i];
        differs = differs || now.inode != then->inode || now.size != then->size ||
                  now.changed_ns != then->changed_ns;
    }
    paths_free(paths);
    return differs;
}

/* A certificate that is not valid yet does not replace one that is. */
static int defer_if_early(const struct admin_tls *tls, struct admin_tls_watch *watch,
                          struct err_info *err)
{
    int64_t now_s = now_seconds();
    int64_t from_s = tls_cert_info(tls->cert)->not_before;
    if (from_s <= now_s || !tls_period_has(watch->valid, now_s)) {
        return RC_OK;
    }
    char text[TIME_TEXT_MAX];
    watch->reload_s = MIN(from_s, watch->valid.until_s);
    return err_set(err, RC_AGAIN, "the new certificate is not valid before %s",
                   time_format_wall((uint64_t)from_s * 1000, text));
}

void admin_tls_reload(const struct settings *settings, struct admin_tls_watch *watch,
                      struct admin *admin)
{
    struct err_info err = {0};
    struct admin_tls tls = {0};
    int rc = load(settings, LOAD_RELOAD, watch, &tls, &err);
    bool is_early = rc == RC_OK && defer_if_early(&tls, watch, &err) != RC_OK;
    if (is_early) {
        log_info("the admin API keeps its certificate", "reason=\"%s\"", err.text);
    } else if (rc == RC_OK && admin_set_tls(admin, &tls, &err) == RC_OK) {
        put_in_use(settings, &tls, watch);
    } else {
        log_error("the admin API keeps its certificate", "reason=\"%s\"", err.text);
    }
    admin_tls_deinit(&tls);
}
