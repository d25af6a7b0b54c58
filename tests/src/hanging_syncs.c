// A library for LD_PRELOAD. Every sync waits while the file exists that the variable HANGING_SYNCS names.
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_when_allowed(long call, int file) {
    const char *marker = getenv("HANGING_SYNCS");
    while (marker && access(marker, F_OK) == 0) {
        usleep(50000);
    }
    return syscall(call, file);
}

int fsync(int file) { return sync_when_allowed(SYS_fsync, file); }

int fdatasync(int file) { return sync_when_allowed(SYS_fdatasync, file); }
