/*
 * send and recv without libc's cancellation points, which cost two atomic operations per call.
 * Workers are never cancelled. Sanitizer builds keep the libc functions, which they intercept.
 */
#ifndef SKEIN_NODE_PROXY_IO_DIRECT_H
#define SKEIN_NODE_PROXY_IO_DIRECT_H

#include <errno.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

/* sendto or recvfrom, without an address. libc's syscall() would move every argument once more. */
static inline ssize_t direct_transfer(long call, int fd, const void *bytes, size_t len, int flags)
{
#if defined(__x86_64__) && defined(__LP64__)
    register long fourth __asm__("r10") = flags;
    register long fifth __asm__("r8") = 0;
    register long sixth __asm__("r9") = 0;
    long result = call;
    __asm__ volatile("syscall"
                     : "+a"(result)
                     : "D"((long)fd), "S"(bytes), "d"(len), "r"(fourth), "r"(fifth), "r"(sixth)
                     : "rcx", "r11", "memory");
    if (result < 0) {
        errno = (int)-result;
        return -1;
    }
    return result;
#else
    return syscall(call, (long)fd, bytes, len, (long)flags, NULL, 0L);
#endif
}

static inline ssize_t direct_send(int fd, const void *bytes, size_t len, int flags)
{
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
    return send(fd, bytes, len, flags);
#else
    return direct_transfer(SYS_sendto, fd, bytes, len, flags);
#endif
}

static inline ssize_t direct_recv(int fd, void *bytes, size_t len, int flags)
{
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
    return recv(fd, bytes, len, flags);
#else
    return direct_transfer(SYS_recvfrom, fd, bytes, len, flags);
#endif
}

#endif
