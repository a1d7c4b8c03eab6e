/*
 * Tests for the database and for the mark of a new data folder, which is an empty file.
 */
#include "node/control/config/data_folder.h"

#include "node/base/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

static const char mark_name[] = "landlock-by-default";

static bool has_file(const char *folder, const char *name)
{
    char *path = mem_printf("%s/%s", folder, name);
    bool exists = access(path, F_OK) == 0;
    mem_free(path);
    return exists;
}

bool data_folder_has_database(const char *folder)
{
    return has_file(folder, "skein.db");
}

bool data_folder_has_landlock(const char *folder)
{
    return !data_folder_has_database(folder) || has_file(folder, mark_name);
}

int data_folder_mark_new(const char *folder)
{
    if (mkdir(folder, 0700) != 0 && errno != EEXIST) {
        return errno;
    }
    char *path = mem_printf("%s/%s", folder, mark_name);
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    int error = fd >= 0 || errno == EEXIST ? 0 : errno;
    mem_free(path);
    if (fd >= 0) {
        close(fd);
    }
    return error;
}
