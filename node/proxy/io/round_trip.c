/*
 * Reads the round trip of a TCP connection from the kernel.
 */
#include "node/proxy/io/round_trip.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

uint32_t io_round_trip_us(int fd)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof(info);
    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0) {
        return 0;
    }
    return info.tcpi_min_rtt != UINT32_MAX ? info.tcpi_min_rtt : 0;
}
