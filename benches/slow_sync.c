/* Preloaded into a server, it makes every sync of a file last at least 2 ms, as on a disk in the network. */
#define _GNU_SOURCE
#include <errno.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { SYNC_NS = 2000000, SECOND_NS = 1000000000 };

static int slowly(long call, int fd)
{
    struct timespec end;
    clock_gettime(CLOCK_MONOTONIC, &end);
    end.tv_nsec += SYNC_NS;
    end.tv_sec += end.tv_nsec / SECOND_NS;
    end.tv_nsec %= SECOND_NS;
    int result = (int)syscall(call, fd);
    /* clock_nanosleep returns its error, and leaves errno as the sync has set it. */
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {
    }
    return result;
}

int fdatasync(int fd)
{
    return slowly(SYS_fdatasync, fd);
}

int fsync(int fd)
{
    return slowly(SYS_fsync, fd);
}
