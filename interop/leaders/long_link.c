/* Makes a network device that returns each packet after a delay. Not every kernel has netem, which does the same.
 *
 * Usage: long_link DEVICE MILLISECONDS
 *
 * Prints "ready" when the device exists. The device disappears with the process.
 */
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

enum { PACKETS_MAX = 4096, MTU = 1500 };

/* A ring of the packets in flight. All have the same delay, so the oldest packet is due first. */
static struct packet {
    long long due_ms;
    ssize_t length;
    char bytes[MTU];
} packets[PACKETS_MAX];

static long long now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

static void fail(const char *what)
{
    perror(what);
    exit(1);
}

int main(int count, char **arguments)
{
    if (count != 3) {
        fputs("usage: long_link DEVICE MILLISECONDS\n", stderr);
        return 2;
    }
    int delay_ms = atoi(arguments[2]);
    struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI};
    snprintf(request.ifr_name, sizeof request.ifr_name, "%s", arguments[1]);
    int device = open("/dev/net/tun", O_RDWR);
    if (device < 0 || ioctl(device, TUNSETIFF, &request) != 0)
        fail("cannot make a device with /dev/net/tun");
    puts("ready");
    fflush(stdout);

    for (size_t sent = 0, received = 0;;) {
        struct packet *oldest = &packets[sent % PACKETS_MAX], *next = &packets[received % PACKETS_MAX];
        long long left_ms = oldest->due_ms - now_ms();
        if (sent < received && left_ms <= 0) {
            if (write(device, oldest->bytes, oldest->length) < 0)
                fail("cannot send a packet");
            sent++;
            continue;
        }
        /* While the ring is full, the kernel queues further packets and then drops them, as a router does. */
        struct pollfd wanted = {.fd = device, .events = received - sent < PACKETS_MAX ? POLLIN : 0};
        if (poll(&wanted, 1, sent < received ? (int)left_ms : -1) > 0) {
            next->length = read(device, next->bytes, MTU);
            if (next->length < 0)
                fail("cannot receive a packet");
            next->due_ms = now_ms() + delay_ms;
            received++;
        }
    }
}
