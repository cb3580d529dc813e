/* Preloaded into a server, it makes every sync of a file last at least 2 ms, as on a disk in the network. */
#define _GNU_SOURCE
#include <errno.h>
#include <sys/prctl.h>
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
    /* The disk must be equally slow for all threads, whatever timer slack they have chosen. */
    unsigned long slack = (unsigned long)prctl(PR_GET_TIMERSLACK, 0UL, 0UL, 0UL, 0UL);
    prctl(PR_SET_TIMERSLACK, 1UL, 0UL, 0UL, 0UL);
    /* clock_nanosleep returns its error, and leaves errno as the sync has set it. */
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {
    }
    prctl(PR_SET_TIMERSLACK, slack, 0UL, 0UL, 0UL);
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
