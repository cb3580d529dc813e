/* Gives a program a disk of a chosen speed: preloaded, it replaces every sync by a pause.
 *
 * SLOW_DISK names a file that holds the length of the pause in milliseconds. The file may change at any time. Nothing is
 * really synced, so the speed of the machine's own disk has no effect. A killed process loses no data by that.
 *
 * While a file exists with that name and the suffix .PID, the syncs of that process hang.
 */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static void hang_while_marked(const char *path)
{
    char marker[PATH_MAX];
    if (snprintf(marker, sizeof marker, "%s.%d", path, getpid()) >= (int)sizeof marker)
        return;
    while (access(marker, F_OK) == 0)
        usleep(20000);
}

static int pause_for_sync(void)
{
    const char *path = getenv("SLOW_DISK");
    FILE *file = path == NULL ? NULL : fopen(path, "re");
    if (file == NULL)
        return 0;
    long ms;
    if (fscanf(file, "%ld", &ms) != 1)
        ms = 0;
    fclose(file);
    struct timespec left = {ms / 1000, ms % 1000 * 1000000};
    while (ms > 0 && nanosleep(&left, &left) != 0 && errno == EINTR)
        continue;
    hang_while_marked(path);
    return 0;
}

int fsync(int fd)
{
    (void)fd;
    return pause_for_sync();
}

int fdatasync(int fd)
{
    (void)fd;
    return pause_for_sync();
}
