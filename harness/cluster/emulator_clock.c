/*
 * Replaces the host's clock in QEMU, which sizes its cache of address translations by it. What is
 * in that cache decides whether a program that is interrupted while it forks writes to a page that
 * should fault, so that equal runs differed. Here time passes by a millisecond at each call, counted
 * by thread: the thread of the emulated processor sees the same times in each run.
 */
#include <sys/time.h>

static __thread long long elapsed_ms;

__attribute__((visibility("default"))) int gettimeofday(struct timeval *restrict now, void *restrict)
{
    elapsed_ms++;
    now->tv_sec = elapsed_ms / 1000;
    now->tv_usec = elapsed_ms % 1000 * 1000;
    return 0;
}
