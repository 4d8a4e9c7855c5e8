/* Imitates a slow disk: with this library in LD_PRELOAD, each sync takes DELAY_MICROS longer. */

#define _GNU_SOURCE
#include <errno.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int delayed(long call, int file) {
    struct timespec left = {DELAY_MICROS / 1000000, DELAY_MICROS % 1000000 * 1000L};
    while (nanosleep(&left, &left) == -1 && errno == EINTR) {
    }
    return syscall(call, file);
}

int fsync(int file) { return delayed(SYS_fsync, file); }

int fdatasync(int file) { return delayed(SYS_fdatasync, file); }
