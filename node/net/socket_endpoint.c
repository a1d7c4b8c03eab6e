/*
 * Verifies and connects to the Unix sockets of endpoints; see docs/guides/unix-sockets.md.
 */
#include "node/net/socket_endpoint.h"

#include "node/base/check.h"
#include "node/base/hash.h"
#include "node/base/kernel_file.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum { LINKS_MAX = 8, KERNEL_LINKS_MAX = 40, FD_PATH_MAX = 32 };

static struct {
    char *const *folders;
    size_t folder_count;
    const char *const *own;
    size_t own_count;
} config;

void socket_endpoint_configure(char *const *folders, size_t folder_count, const char *const *own,
                               size_t own_count)
{
    config.folders = folders;
    config.folder_count = folder_count;
    config.own = own;
    config.own_count = own_count;
}

/* ---- real locations ---- */

static void fd_path(int fd, char out[FD_PATH_MAX])
{
    (void)snprintf(out, FD_PATH_MAX, "%s/%d", kernel_file_path(KERNEL_FILE_DESCRIPTORS), fd);
}

static bool read_link(int folder, const char *name, char out[PATH_MAX])
{
    ssize_t len = readlinkat(folder, name, out, PATH_MAX - 1);
    out[MAX(len, 0)] = '\0';
    return len > 0 && len < PATH_MAX - 1;
}

static bool real_location(int fd, char out[PATH_MAX])
{
    char path[FD_PATH_MAX];
    fd_path(fd, path);
    return read_link(AT_FDCWD, path, out) && out[0] == '/';
}

static bool is_same_file(const struct stat *a, const struct stat *b)
{
    return a->st_dev == b->st_dev && a->st_ino == b->st_ino;
}

/* Whether only root and the node's user can put a link into the folder. */
static bool is_trusted(int folder)
{
    struct stat info;
    return fstat(folder, &info) == 0 && (info.st_uid == 0 || info.st_uid == geteuid()) &&
           (info.st_mode & (S_IWGRP | S_IWOTH)) == 0;
}

/* Opens `name` in `folder`, and closes that. Returns -1 for a link. */
static int enter(int folder, const char *name)
{
    int next = openat(folder, name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    (void)close(folder); /* it is only a path */
    return next;
}

/* Finds the real location of a folder that an operator has named. It follows only links in trusted
 * folders, or an application could move its own boundary. */
static bool resolve_folder(const char *path, size_t len, char out[PATH_MAX])
{
    char rest[PATH_MAX];
    (void)snprintf(rest, sizeof(rest), "%.*s", (int)len, path);
    int folder = open("/", O_PATH | O_CLOEXEC);
    unsigned links = 0;
    char *next = rest;
    while (folder >= 0 && next != NULL) {
        const char *name = strsep(&next, "/");
        if (name[0] == '\0') {
            continue;
        }
        /* enter() refuses a link that is not followed here. */
        if (links == LINKS_MAX || !read_link(folder, name, out) || !is_trusted(folder)) {
            folder = enter(folder, name);
            continue;
        }
        links++;
        size_t used = strlen(out);
        if (snprintf(out + used, PATH_MAX - used, "/%s", next != NULL ? next : "") >=
            (int)(PATH_MAX - used)) {
            (void)close(folder); /* it is only a path */
            return false;
        }
        next = memcpy(rest, out, strlen(out) + 1);
        if (rest[0] == '/') {
            folder = enter(folder, "/");
        }
    }
    if (folder < 0) {
        return false;
    }
    bool is_found = real_location(folder, out);
    (void)close(folder); /* it is only a path */
    return is_found;
}

bool socket_folder_location(const char *folder, char out[PATH_MAX])
{
    return resolve_folder(folder, strlen(folder), out);
}

const char *socket_path_without_var(const char *path)
{
    return socket_path_is_within(path, "/var/run", strlen("/var/run")) ? path + strlen("/var")
                                                                       : path;
}

/* ---- boundaries ---- */

static bool is_written_in_folder(const char *path)
{
    for (size_t i = 0; i < config.folder_count; i++) {
        if (socket_path_is_within(path, config.folders[i], strlen(config.folders[i]))) {
            return true;
        }
    }
    return false;
}

/* A real location has no links, so a folder that begins it needs no resolving. */
static bool is_in_folder(const char *real)
{
    bool is_inside = is_written_in_folder(real);
    for (size_t i = 0; i < config.folder_count && !is_inside; i++) {
        char folder[PATH_MAX];
        is_inside = socket_folder_location(config.folders[i], folder) &&
                    socket_path_is_within(real, folder, strlen(folder));
    }
    return is_inside;
}

/* The last segment of a grant is never followed, because it may be the tenant's own socket. */
static bool is_in_grant_entry(const char *real, const char *entry, size_t len)
{
    if (socket_path_is_within(real, entry, len)) {
        return true;
    }
    const char *last = memrchr(entry, '/', len);
    char parent[PATH_MAX];
    if (last == NULL || !resolve_folder(entry, (size_t)(last - entry), parent)) {
        return false;
    }
    size_t parent_len = strlen(parent);
    return socket_path_is_within(real, parent, parent_len) &&
           socket_path_is_within(real + parent_len, last, len - (size_t)(last - entry));
}

static bool is_granted(const char *real, const char *grant)
{
    if (strcmp(grant, SOCKET_GRANT_ALL) == 0) {
        return true;
    }
    for (const char *end; (end = strchr(grant, '\n')) != NULL; grant = end + 1) {
        if (is_in_grant_entry(real, grant, (size_t)(end - grant))) {
            return true;
        }
    }
    return false;
}

static int check_location(const char *path, const char *real, const char *grant)
{
    if (!is_in_folder(real)) {
        return is_written_in_folder(path) ? SOCKET_LEAVES_FOLDER : SOCKET_NOT_ALLOWED;
    }
    return is_granted(real, grant) ? 0 : SOCKET_NOT_GRANTED;
}

static bool is_own(const struct stat *socket)
{
    for (size_t i = 0; i < config.own_count; i++) {
        struct stat info;
        if (config.own[i] != NULL && stat(config.own[i], &info) == 0 &&
            is_same_file(&info, socket)) {
            return true;
        }
    }
    return false;
}

/* ---- one socket ---- */

/* The time tells a file that has been moved away and back, or that has a reused number. */
static uint64_t hash_file(const struct stat *info)
{
    uint64_t changed = hash_mix64((uint64_t)info->st_ctim.tv_sec) ^ (uint64_t)info->st_ctim.tv_nsec;
    return hash_mix64(hash_mix64(hash_mix64(info->st_dev) ^ info->st_ino) ^ changed);
}

static int verify(int fd, const char *path, const char *grant, uint64_t *ret_file)
{
    char real[PATH_MAX];
    struct stat info, named;
    if (!real_location(fd, real) || fstat(fd, &info) != 0) {
        return SOCKET_UNVERIFIED;
    }
    if (info.st_nlink == 0) {
        return ENOENT; /* the application is replacing it */
    }
    int error = check_location(path, real, grant);
    if (error != 0) {
        return error;
    }
    /* A path through /proc/PID/root reports its location in another mount namespace. */
    if (lstat(real, &named) != 0 || !is_same_file(&info, &named)) {
        return ENOENT;
    }
    if (!S_ISSOCK(info.st_mode)) {
        return ENOTSOCK;
    }
    *ret_file = hash_file(&info);
    return is_own(&info) ? SOCKET_IS_OWN : 0;
}

/* Writes the longest beginning of `path` that exists into `part`, and its real location with the
 * rest of `path` into `real`. */
static bool locate_missing(const char *path, char real[PATH_MAX], char part[PATH_MAX])
{
    (void)snprintf(part, PATH_MAX, "%s", path);
    int folder = -1;
    for (char *slash; folder < 0 && (slash = strrchr(part, '/')) != NULL;) {
        *slash = '\0';
        folder = open(slash == part ? "/" : part, O_PATH | O_CLOEXEC);
    }
    if (folder < 0) {
        return false;
    }
    bool is_found = real_location(folder, real);
    (void)close(folder); /* it is only a path */
    if (is_found) {
        size_t len = real[1] != '\0' ? strlen(real) : 0;
        (void)snprintf(real + len, PATH_MAX - len, "%s", path + strlen(part));
    }
    return is_found;
}

/* Replaces the first link in a result of locate_missing with its target. False: it has none. */
static bool follow_dangling(const char *real, char out[PATH_MAX])
{
    char link[PATH_MAX], target[PATH_MAX];
    for (const char *name = real; *name == '/';) {
        const char *rest = strchrnul(name + 1, '/');
        (void)snprintf(link, sizeof(link), "%.*s", (int)(rest - real), real);
        if (read_link(AT_FDCWD, link, target)) {
            int kept = target[0] == '/' ? 0 : (int)(name + 1 - real);
            return snprintf(out, PATH_MAX, "%.*s%s%s", kept, real, target, rest) < PATH_MAX;
        }
        name = rest;
    }
    return false;
}

/* Explains a path that cannot be opened. The result for one outside the boundaries is the same as
 * if it existed, so that the status does not reveal which files the machine has. */
static int explain_failure(const char *path, const char *grant, int error)
{
    if (error == EMFILE || error == ENFILE || error == ENOMEM) {
        return error;
    }
    char real[PATH_MAX], part[PATH_MAX], target[PATH_MAX];
    if (!locate_missing(path, real, part)) {
        return SOCKET_UNVERIFIED;
    }
    bool has_folder = is_written_in_folder(part);
    for (unsigned i = 0; i < KERNEL_LINKS_MAX && follow_dangling(real, target); i++) {
        if (!locate_missing(target, real, part)) {
            return SOCKET_UNVERIFIED;
        }
    }
    int refusal = check_location(path, real, grant);
    /* A folder that is missing cannot be resolved. */
    if (refusal == SOCKET_LEAVES_FOLDER && !has_folder) {
        refusal = is_granted(path, grant) ? 0 : SOCKET_NOT_GRANTED;
    }
    return refusal != 0 ? refusal : error;
}

/* Connects `fd`, or only checks the permission if that is -1. */
static int reach(int fd, const struct endpoint_addr *addr, uint64_t *ret_file)
{
    const char *path = socket_path_of(addr->socket);
    if (path == NULL || config.folder_count == 0) {
        return SOCKET_NOT_ALLOWED;
    }
    int file = open(path, O_PATH | O_CLOEXEC);
    if (file < 0) {
        return explain_failure(path, addr->grant, errno);
    }
    int error = verify(file, path, addr->grant, ret_file);
    if (error == 0) {
        struct sockaddr_un name = {.sun_family = AF_UNIX};
        fd_path(file, name.sun_path);
        int rc = fd >= 0 ? connect(fd, (const struct sockaddr *)&name, sizeof(name))
                         : faccessat(AT_FDCWD, name.sun_path, W_OK, AT_EACCESS);
        error = rc == 0 ? 0 : errno;
    }
    (void)close(file); /* it is only a path */
    return error;
}

int socket_endpoint_open(void)
{
    return socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
}

int socket_endpoint_connect(int fd, const struct endpoint_addr *addr)
{
    ASSERT(fd >= 0);
    int error = reach(fd, addr, &(uint64_t){0});
    if (error != 0) {
        return error;
    }
    struct ucred peer;
    socklen_t len = sizeof(peer);
    if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) != 0) {
        return SOCKET_UNVERIFIED;
    }
    return peer.pid == getpid() ? SOCKET_IS_OWN : 0;
}

int socket_endpoint_inspect(const struct endpoint_addr *addr)
{
    return reach(-1, addr, &(uint64_t){0});
}

uint64_t socket_endpoint_file(const struct endpoint_addr *addr)
{
    uint64_t file = SOCKET_FILE_UNKNOWN;
    int error = reach(-1, addr, &file);
    if (error == ENOENT || error == ENOTDIR || error == EMFILE || error == ENFILE ||
        error == ENOMEM) {
        return SOCKET_FILE_UNKNOWN;
    }
    /* Connections may have reached another socket while a link was briefly turned away. */
    struct stat link;
    if (error == 0 && lstat(socket_path_of(addr->socket), &link) == 0 && S_ISLNK(link.st_mode)) {
        file ^= hash_file(&link);
    }
    return error == 0 ? file : SOCKET_FILE_REFUSED;
}

bool socket_endpoint_seems_granted(const struct endpoint_addr *addr)
{
    if (strcmp(addr->grant, SOCKET_GRANT_ALL) == 0) {
        return true;
    }
    int error = socket_endpoint_inspect(addr);
    if (error != SOCKET_NOT_ALLOWED) {
        return error != SOCKET_NOT_GRANTED;
    }
    const char *path = socket_path_of(addr->socket);
    return is_granted(path, addr->grant) || is_granted(socket_path_without_var(path), addr->grant);
}

const char *socket_endpoint_error_text(int error)
{
    switch (error) {
    case SOCKET_NOT_ALLOWED:
        return "its folder is not in node.socketFolders";
    case SOCKET_LEAVES_FOLDER:
        return "a symbolic link leads out of node.socketFolders";
    case SOCKET_NOT_GRANTED:
        return "it lies or leads outside endpointPolicy.sockets, so an admin must grant it";
    case SOCKET_IS_OWN:
        return "it is one of the node's own sockets";
    case SOCKET_UNVERIFIED:
        return "its real location cannot be verified; the node needs /proc";
    case ENOENT:
    case ENOTDIR:
        return "the socket does not exist";
    case EACCES:
    case EPERM:
        return "permission denied; the node's user must be able to enter its folder and write to "
               "it";
    case ECONNREFUSED:
        return "no process listens on it";
    case EAGAIN:
        return "its listen queue is full";
    case ENOTSOCK:
        return "it is not a socket";
    case EPROTOTYPE:
        return "it is not a stream socket";
    case ELOOP:
        return "its symbolic links form a loop";
    case EMFILE:
    case ENFILE:
        return "the node is out of file descriptors";
    default:
        return "it cannot be opened";
    }
}
