/*
 * Preloaded into skeind by control_loop.py. Writes a line to stderr for each turn of the control
 * loop that takes more than 2 ms: its end, its CPU time and its elapsed time, in milliseconds.
 */
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static double read_ms(clockid_t clock)
{
    struct timespec now = {0};
    (void)clock_gettime(clock, &now);
    return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

int epoll_pwait(int epfd, struct epoll_event *events, int maxevents, int timeout,
                const sigset_t *ss)
{
    static _Thread_local double began_ms, began_cpu_ms;
    double now_ms = read_ms(CLOCK_MONOTONIC);
    if (began_ms > 0 && now_ms - began_ms > 2 && gettid() == getpid()) {
        (void)dprintf(STDERR_FILENO, "turn %.1f %.1f %.1f\n", now_ms,
                      read_ms(CLOCK_THREAD_CPUTIME_ID) - began_cpu_ms, now_ms - began_ms);
    }
    int count =
        (int)syscall(SYS_epoll_pwait, epfd, events, maxevents, timeout, ss, sizeof(uint64_t));
    began_ms = read_ms(CLOCK_MONOTONIC);
    began_cpu_ms = read_ms(CLOCK_THREAD_CPUTIME_ID);
    return count;
}

int epoll_wait(int epfd, struct epoll_event *events, int maxevents, int timeout)
{
    return epoll_pwait(epfd, events, maxevents, timeout, NULL);
}
