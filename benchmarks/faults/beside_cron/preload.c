/* For LD_PRELOAD: while the file that SLOW_SYNC_FILE names exists, each sync takes that many milliseconds longer.
 * CRON_BEHIND_S delays the minutes of cron. The jobs read the true time, with clock_gettime. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static int slow_sync(long call, int fd) {
    const char *path = getenv("SLOW_SYNC_FILE");
    FILE *file = path ? fopen(path, "re") : NULL;
    long ms;
    if (file) {
        if (fscanf(file, "%ld", &ms) == 1) {
            struct timespec left = {ms / 1000, ms % 1000 * 1000000};
            while (nanosleep(&left, &left) && errno == EINTR) {}
        }
        fclose(file);
    }
    return syscall(call, fd);
}

int fsync(int fd) { return slow_sync(SYS_fsync, fd); }
int fdatasync(int fd) { return slow_sync(SYS_fdatasync, fd); }

int gettimeofday(struct timeval *now, void *zone) {
    const char *behind_s = getenv("CRON_BEHIND_S");
    int result = syscall(SYS_gettimeofday, now, zone);
    if (behind_s) now->tv_sec -= atol(behind_s);
    return result;
}

time_t time(time_t *copy) {
    struct timeval now;
    gettimeofday(&now, NULL);
    if (copy) *copy = now.tv_sec;
    return now.tv_sec;
}
