/* unit: node_control */
/*
 * A node's settings file through libyaml. Each value has a line, and each refusal has a cause.
 */
#include "tests/fuzz/support/target.h"

#include "node/base/check.h"
#include "node/control/config/settings_table.h"

#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

static int check_value(UNUSED void *arg, const struct settings_file_value *value,
                       UNUSED struct err_info *err)
{
    ASSERT(value->line > 0);
    return RC_OK;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char path[32];
    struct err_info err = {0};
    int fd = memfd_create("settings", MFD_CLOEXEC);
    ssize_t written = write(fd, data, size);
    ASSERT(written == (ssize_t)size);
    (void)snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    int rc = settings_file_read(path, check_value, NULL, &err);
    ASSERT(rc == RC_OK || (rc == RC_INVALID && err.text[0] != '\0'));
    (void)close(fd);
    return 0;
}
