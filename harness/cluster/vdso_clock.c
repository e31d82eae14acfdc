/* Replaces the clock functions of the kernel's vDSO in programs that read them without libc: Go
 * programs and statically linked ones. x86-64 only.
 *
 * It is mapped into running programs, see agent/vdso.py, and therefore linked with no library. Each
 * function gets one argument more than the one that it replaces. Not supported: raw system calls,
 * and deadlines on the wall clock.
 */
#include "skewed_clock.h"
#include <sys/syscall.h>
#include <sys/time.h>

#define NEAR 20000 /* nanoseconds between two reads, unless the program was preempted */

static long kernel(long number, long first, const void *second)
{
    long result;
    __asm__ volatile("syscall"
                     : "=a"(result)
                     : "a"(number), "D"(first), "S"(second)
                     : "rcx", "r11", "memory");
    return result;
}

static int64_t steady_ns(void)
{
    struct timespec now;
    kernel(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
    return nanoseconds(&now);
}

static void yield_processor(void)
{
    kernel(SYS_sched_yield, 0, 0);
}

static long shown(clockid_t clock, struct timespec *moment, struct view *view)
{
    long result = kernel(SYS_clock_gettime, clock, moment);
    if (result == 0 && is_wall(clock)) {
        int64_t real = nanoseconds(moment);
        *moment = timespec_of(real + skew_at(view, real));
    }
    return result;
}

EXPORTED long skewed_clock_gettime(clockid_t clock, struct timespec *moment, struct view *view)
{
    return shown(clock, moment, view);
}

EXPORTED long skewed_gettimeofday(struct timeval *moment, struct timezone *zone, struct view *view)
{
    struct timespec now;
    shown(CLOCK_REALTIME, &now, view);
    if (moment)
        *moment = (struct timeval){.tv_sec = now.tv_sec, .tv_usec = now.tv_nsec / 1000};
    if (zone)
        *zone = (struct timezone){0, 0};
    return 0;
}

EXPORTED time_t skewed_time(time_t *moment, const void *, struct view *view)
{
    struct timespec now;
    shown(CLOCK_REALTIME, &now, view);
    if (moment)
        *moment = now.tv_sec;
    return now.tv_sec;
}

/* Reads the real clock into the first moment and the program's own into the second, at about the
 * same time, and traps, so that the tracer can read them. */
EXPORTED void ask_clock(long (*own)(clockid_t, struct timespec *), struct timespec *moments)
{
    struct timespec after;
    for (int tries = 0; tries < 1000; tries++) {
        kernel(SYS_clock_gettime, CLOCK_REALTIME, &moments[0]);
        own(CLOCK_REALTIME, &moments[1]);
        kernel(SYS_clock_gettime, CLOCK_REALTIME, &after);
        if (nanoseconds(&after) - nanoseconds(&moments[0]) < NEAR)
            break;
    }
    __asm__ volatile("int3");
}
