// Slows the monotonic clock of a process under valgrind, so that its timers neither fire early nor add work.
// The file SLOW_FROM contains zero, or the time of the kernel's clock at which counting begins, in nanoseconds.

#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// How many times slower the clock runs.
#define STARTING 5
#define COUNTING 100
// The clock is far ahead of the kernel's, so that no absolute deadline has passed there.
#define AHEAD_SECONDS 100000000
// Longer waits stay as they are, which avoids an overflow.
#define LONGEST_WAIT_MS 100000
#define SECOND 1000000000L

// Other libraries may read the clock before the constructor has run.
static long never;
static long *from = &never;

__attribute__((constructor)) static void map(void) {
    from = mmap(0, sizeof *from, PROT_READ, MAP_SHARED, open(SLOW_FROM, O_RDONLY), 0);
}

int epoll_wait(int fd, struct epoll_event *events, int most, int ms) {
    if (ms > 0 && ms < LONGEST_WAIT_MS) {
        ms *= *from ? COUNTING : STARTING;
    }
    return epoll_pwait(fd, events, most, ms, 0);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock != CLOCK_MONOTONIC && clock != CLOCK_MONOTONIC_COARSE) {
        return result;
    }

    long ns = time->tv_sec * SECOND + time->tv_nsec;
    ns = *from && ns > *from ? *from / STARTING + (ns - *from) / COUNTING : ns / STARTING;
    *time = (struct timespec){ns / SECOND + AHEAD_SECONDS, ns % SECOND};
    return result;
}
