/*
 * Validates and compares the paths of Unix sockets.
 */
#include "node/base/socket_path.h"

static bool is_path_character(char c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
           strchr("/._-+@:=~", c) != NULL;
}

int socket_path_check(const char *path, struct err_info *err)
{
    size_t len = strlen(path);
    if (len > SOCKET_PATH_MAX) {
        return err_set(err, RC_INVALID, "the path has %zu bytes; a Unix socket's has at most %d",
                       len, SOCKET_PATH_MAX);
    }
    for (size_t i = 0; i < len; i++) {
        if (!is_path_character(path[i]) && path[i] > ' ' && path[i] <= '~') {
            return err_set(err, RC_INVALID,
                           "the path has \"%c\"; use letters, digits and /._-+@:=~", path[i]);
        }
        if (!is_path_character(path[i])) {
            return err_set(err, RC_INVALID,
                           "the path has the byte 0x%02X; use letters, digits and /._-+@:=~",
                           (unsigned char)path[i]);
        }
    }
    if (path[0] != '/') {
        return err_set(err, RC_INVALID, "\"%s\" is not an absolute path", path);
    }
    for (const char *slash = path; slash != NULL; slash = strchr(slash + 1, '/')) {
        size_t segment = strcspn(slash + 1, "/");
        if (segment == 0) {
            return err_set(err, RC_INVALID, "\"%s\" has a doubled or final /; remove it", path);
        }
        if (segment <= 2 && strspn(slash + 1, ".") == segment) {
            return err_set(err, RC_INVALID, "\"%s\" has a . or .. segment", path);
        }
        if (slash[segment] == ':') { /* nginx writes unix:/run/app.sock:/uri */
            return err_set(err, RC_INVALID,
                           "\"%s\" has a segment that ends with a colon; give only the socket",
                           path);
        }
    }
    return RC_OK;
}

bool socket_path_is_within(const char *path, const char *place, size_t len)
{
    return strncmp(path, place, len) == 0 && (path[len] == '\0' || path[len] == '/');
}
