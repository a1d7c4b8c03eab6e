/*
 * The round trip of a TCP connection. It is apart from socket.h because it needs the kernel's
 * struct tcp_info, which conflicts with the shorter one of the C library. Thread: any.
 */
#ifndef SKEIN_NODE_PROXY_IO_ROUND_TRIP_H
#define SKEIN_NODE_PROXY_IO_ROUND_TRIP_H

#include <stdint.h>

/* Returns the shortest recent round trip, which excludes queues and delayed ACKs; 0: unknown. */
uint32_t io_round_trip_us(int fd);

#endif
