/*
 * Preloaded into a node, this reports the bytes in use on its heap.
 *
 * A node trims its heap every few seconds. After each trim, the file in SKEIN_HEAP_FILE has the
 * number of trims and the bytes, as two 64-bit integers. The file is mapped before the node
 * confines itself, so a report needs no system call.
 */
#include <dlfcn.h>
#include <fcntl.h>
#include <malloc.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

struct heap_report {
    _Atomic uint64_t trims;
    _Atomic uint64_t bytes;
};

static struct heap_report *report;
static int (*real_trim)(size_t pad);

__attribute__((constructor)) static void map_report(void)
{
    real_trim = __extension__(int (*)(size_t)) dlsym(RTLD_NEXT, "malloc_trim");
    const char *path = getenv("SKEIN_HEAP_FILE");
    int fd = path != NULL ? open(path, O_RDWR | O_CLOEXEC) : -1;
    if (fd < 0) {
        abort();
    }
    report = mmap(NULL, sizeof(*report), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (report == MAP_FAILED) {
        abort();
    }
    close(fd);
}

int malloc_trim(size_t pad)
{
    int result = real_trim(pad);
    struct mallinfo2 info = mallinfo2();
    report->bytes = info.uordblks + info.hblkhd;
    report->trims++;
    return result;
}
