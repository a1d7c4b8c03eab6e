/*
 * A network link with delay, loss and a rate limit, between two tun devices. See link.py.
 *
 *   link_relay NEAR_FD FAR_FD
 *
 * Each line on standard input configures both directions, and is confirmed with a line:
 *
 *   DELAY_US BITS_PER_SECOND QUEUE_BYTES OUTWARD_LOSS_PPM INWARD_LOSS_PPM SEED
 *
 * A packet waits in a tail-drop queue for its share of the rate, and then for the delay. A rate of
 * 0 means no limit. The relay ends when its standard input does.
 */
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { PACKET_MAX = 65536, READ_BATCH = 256, IN_FLIGHT_MAX = 256 << 20, WAIT_MIN_NS = 250000 };
static const int64_t NS_PER_S = 1000000000;

struct link_packet {
    struct link_packet *next;
    int64_t due_ns;
    size_t size;
    char bytes[];
};

struct link_direction {
    int from, to;
    long long loss_ppm;
    struct link_packet *first, *last;
    size_t in_flight;
    int64_t idle_ns; /* when the last queued packet has been sent at the link's rate */
};

static struct {
    long long delay_us, rate, queue_bytes;
    unsigned seed;
} shape;

static int64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * NS_PER_S + now.tv_nsec;
}

static int64_t sending_ns(int64_t bytes)
{
    return shape.rate == 0 ? 0 : bytes * 8 * NS_PER_S / shape.rate;
}

static void enqueue(struct link_direction *way, const char *bytes, size_t size, int64_t now)
{
    int64_t start = way->idle_ns > now ? way->idle_ns : now;
    bool is_full = shape.rate != 0 && start - now > sending_ns(shape.queue_bytes);
    if (is_full || way->in_flight > IN_FLIGHT_MAX ||
        rand_r(&shape.seed) % 1000000 < way->loss_ppm) {
        return;
    }
    struct link_packet *packet = malloc(sizeof(*packet) + size);
    if (packet == NULL) {
        abort();
    }
    way->idle_ns = start + sending_ns((int64_t)size);
    *packet = (struct link_packet){.due_ns = way->idle_ns + shape.delay_us * 1000, .size = size};
    memcpy(packet->bytes, bytes, size);
    if (way->first == NULL) {
        way->first = packet;
    } else {
        way->last->next = packet;
    }
    way->last = packet;
    way->in_flight += size;
}

static void receive(struct link_direction *way)
{
    static char bytes[PACKET_MAX];
    int64_t now = now_ns();
    for (int i = 0; i < READ_BATCH; i++) {
        ssize_t size = read(way->from, bytes, sizeof(bytes));
        if (size <= 0) {
            return;
        }
        enqueue(way, bytes, (size_t)size, now);
    }
}

/* Returns how long the next packet still has to wait. */
static int64_t deliver(struct link_direction *way)
{
    int64_t now = now_ns();
    while (way->first != NULL && way->first->due_ns <= now) {
        struct link_packet *packet = way->first;
        if (write(way->to, packet->bytes, packet->size) < 0) {
            perror("link_relay: a packet was dropped");
        }
        way->first = packet->next;
        way->in_flight -= packet->size;
        free(packet);
    }
    return way->first == NULL ? NS_PER_S : way->first->due_ns - now;
}

static bool configure(struct link_direction ways[2])
{
    char line[128];
    if (fgets(line, sizeof(line), stdin) == NULL) {
        return false;
    }
    char *next = line;
    shape.delay_us = strtoll(next, &next, 10);
    shape.rate = strtoll(next, &next, 10);
    shape.queue_bytes = strtoll(next, &next, 10);
    ways[0].loss_ppm = strtoll(next, &next, 10);
    ways[1].loss_ppm = strtoll(next, &next, 10);
    shape.seed = (unsigned)strtoul(next, &next, 10);
    return *next == '\n' && puts("ok") >= 0 && fflush(stdout) == 0;
}

int main(int argc, char **argv)
{
    if (argc != 3) {
        (void)fputs("usage: link_relay NEAR_FD FAR_FD\n", stderr);
        return 64;
    }
    int near = (int)strtol(argv[1], NULL, 10), far = (int)strtol(argv[2], NULL, 10);
    static struct link_direction ways[2];
    ways[0] = (struct link_direction){.from = near, .to = far};
    ways[1] = (struct link_direction){.from = far, .to = near};
    prctl(PR_SET_TIMERSLACK, 1000);
    for (;;) {
        int64_t outward = deliver(&ways[0]), inward = deliver(&ways[1]);
        int64_t wait = outward < inward ? outward : inward;
        wait =
            wait < WAIT_MIN_NS ? WAIT_MIN_NS : wait; /* a wake-up for each packet costs too much */
        struct pollfd files[] = {{near, POLLIN, 0}, {far, POLLIN, 0}, {STDIN_FILENO, POLLIN, 0}};
        struct timespec timeout = {wait / NS_PER_S, wait % NS_PER_S};
        ppoll(files, 3, &timeout, NULL);
        if (files[2].revents != 0 && !configure(ways)) {
            return 0;
        }
        for (int i = 0; i < 2; i++) {
            if (files[i].revents != 0) {
                receive(&ways[i]);
            }
        }
    }
}
