/* Skews the wall clock of a program, and no other clock; loaded by LD_PRELOAD.
 *
 * SPLITBRAIN_SKEW_FILE names the file with the skew, see skewed_clock.h. Deadlines on the skewed
 * clock are converted to real time when the wait begins. Not supported: programs without libc, raw
 * system calls, timerfd and POSIX timers. Go programs read the clock without libc: in them the
 * library does nothing, and vdso_clock.c is used.
 *
 * A second file, whose name ends in "-readers", has one 64-bit counter. Each process adds 1 when it
 * first reads the clock under a new skew, unless SPLITBRAIN_PROBE marks it as the harness's own.
 */
#define _GNU_SOURCE
#include "skewed_clock.h"
#include <dlfcn.h>
#include <fcntl.h>
#include <link.h>
#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <unistd.h>

typedef int (*clock_gettime_t)(clockid_t, struct timespec *);

static const struct skew truth;
static struct view view = {.given_up = -1};
static clock_gettime_t real_clock_gettime;
static int64_t *readers;
static int64_t counted_sequence;

/* Returns whether a segment of a program has the note "Go", which the Go linker writes. */
static int has_go_note(const struct dl_phdr_info *program, const ElfW(Phdr) * part)
{
    static const char name[] = "Go";
    const char *position = (const char *)program->dlpi_addr + part->p_vaddr;
    const char *end = position + part->p_memsz;
    while (position + sizeof(ElfW(Nhdr)) <= end) {
        const ElfW(Nhdr) *note = (const void *)position;
        if (note->n_namesz >= sizeof name && !memcmp(note + 1, name, sizeof name))
            return 1;
        position += sizeof *note + (note->n_namesz + 3) / 4 * 4 + (note->n_descsz + 3) / 4 * 4;
    }
    return 0;
}

/* Called for the program itself first; returning 1 ends the iteration. */
static int look_for_go(struct dl_phdr_info *program, size_t, void *found)
{
    for (int i = 0; i < program->dlpi_phnum; i++)
        if (program->dlpi_phdr[i].p_type == PT_NOTE)
            *(int *)found |= has_go_note(program, &program->dlpi_phdr[i]);
    return 1;
}

/* Maps one of the agent's files, which all have the same size. Returns NULL if that fails. */
static void *map_file(const char *path, int is_written)
{
    int descriptor = open(path, (is_written ? O_RDWR : O_RDONLY) | O_CLOEXEC);
    if (descriptor < 0)
        return NULL;
    struct stat about;
    void *memory = MAP_FAILED;
    int access = is_written ? PROT_READ | PROT_WRITE : PROT_READ;
    if (fstat(descriptor, &about) == 0 && about.st_size >= FILE_BYTES)
        memory = mmap(NULL, FILE_BYTES, access, MAP_SHARED, descriptor, 0);
    close(descriptor);
    return memory == MAP_FAILED ? NULL : memory;
}

static const struct skew *map_skew(void)
{
    int is_go = 0;
    dl_iterate_phdr(look_for_go, &is_go);
    if (is_go)
        return &truth;
    const char *path = getenv("SPLITBRAIN_SKEW_FILE");
    const struct skew *skew = path ? map_file(path, 0) : NULL;
    if (!skew)
        return &truth;
    if (!getenv("SPLITBRAIN_PROBE")) {
        static const char suffix[] = "-readers";
        char readers_path[strlen(path) + sizeof suffix];
        readers = map_file(strcat(strcpy(readers_path, path), suffix), 1);
    }
    return skew;
}

static void count_reader(void)
{
    int64_t sequence = FIELD(view.skew->sequence);
    if (!readers || !FIELD(view.skew->count) || sequence == FIELD(counted_sequence))
        return;
    __atomic_store_n(&counted_sequence, sequence, __ATOMIC_RELAXED);
    __atomic_fetch_add(readers, 1, __ATOMIC_RELAXED);
}

/* Returns whether vdso_clock.c is already mapped, as the program may have been patched while it
 * started.
 *
 * It allocates no memory, since an allocator that is being initialised may read the clock.
 */
static int has_vdso_clock(void)
{
    static const char name[] = "/vdso_clock.so";
    char text[4096];
    size_t kept = 0;
    ssize_t more = 0;
    int found = 0;
    int maps = open("/proc/self/maps", O_RDONLY | O_CLOEXEC);
    while (maps >= 0 && !found && (more = read(maps, text + kept, sizeof text - kept)) > 0) {
        size_t length = kept + (size_t)more;
        found = !!memmem(text, length, name, sizeof name - 1);
        kept = length < sizeof name ? length : sizeof name; /* the name may be split between two reads */
        memmove(text, text + length - kept, kept);
    }
    if (maps >= 0)
        close(maps);
    return found;
}

static int ask_kernel(clockid_t clock, struct timespec *moment)
{
    return (int)syscall(SYS_clock_gettime, clock, moment);
}

/* Maps the file before checking the vDSO, so that a later patch sees it and does nothing. */
__attribute__((constructor)) static void begin(void)
{
    if (view.skew)
        return;
    const struct skew *found = map_skew();
    int skewed_twice = found != &truth && has_vdso_clock();
    void *next = dlsym(RTLD_NEXT, "clock_gettime");
    real_clock_gettime = skewed_twice ? ask_kernel : (clock_gettime_t)next;
    view.skew = found;
}

/* Lets AddressSanitizer start behind this library, even if a script replaces $ASAN_OPTIONS. It asks
 * to come first only so that no allocator bypasses it, and we replace none.
 */
EXPORTED const char *__asan_default_options(void)
{
    return "verify_asan_link_order=0";
}

/* Returns the function that the program would call without this library.
 *
 * libc has several versions, and a lookup by name alone would find the wrong one. But a lookup by
 * version skips the wrappers of ThreadSanitizer, which then misses locks and reports false races.
 */
static void *original(const char *name, const char *version)
{
    void *next = dlsym(RTLD_NEXT, name), *versioned = dlvsym(RTLD_NEXT, name, version);
    Dl_info of_next, of_versioned;
    if (!versioned)
        return next;
    if (next && dladdr(next, &of_next) && dladdr(versioned, &of_versioned))
        return of_next.dli_fbase == of_versioned.dli_fbase ? versioned : next;
    return versioned;
}

#include "preload_children.h"

static int64_t steady_ns(void)
{
    struct timespec now;
    real_clock_gettime(CLOCK_MONOTONIC, &now);
    return nanoseconds(&now);
}

static void yield_processor(void)
{
    sched_yield();
}

/* Converts a deadline on the skewed clock to real time. */
static struct timespec real_deadline(const struct timespec *shown)
{
    struct timespec now;
    begin();
    real_clock_gettime(CLOCK_REALTIME, &now);
    return timespec_of(nanoseconds(shown) - skew_at(&view, nanoseconds(&now)));
}

EXPORTED int clock_gettime(clockid_t clock, struct timespec *moment)
{
    /* The allocators of sanitizers read the steady clock under a lock, for which `begin` would wait. */
    if (!view.skew && !is_wall(clock))
        return ask_kernel(clock, moment);
    begin();
    int result = real_clock_gettime(clock, moment);
    if (result == 0 && is_wall(clock)) {
        int64_t real = nanoseconds(moment);
        int64_t more = skew_at(&view, real);
        count_reader();
        if (more)
            *moment = timespec_of(real + more);
    }
    return result;
}

EXPORTED int gettimeofday(struct timeval *restrict moment, void *restrict zone)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    moment->tv_sec = now.tv_sec;
    moment->tv_usec = now.tv_nsec / 1000;
    if (zone)
        memset(zone, 0, sizeof(struct timezone));
    return 0;
}

EXPORTED time_t time(time_t *moment)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (moment)
        *moment = now.tv_sec;
    return now.tv_sec;
}

EXPORTED int timespec_get(struct timespec *moment, int base)
{
    if (base != TIME_UTC)
        return 0;
    clock_gettime(CLOCK_REALTIME, moment);
    return base;
}

EXPORTED int clock_nanosleep(clockid_t clock, int flags, const struct timespec *moment,
                             struct timespec *rest)
{
    static int (*real)(clockid_t, int, const struct timespec *, struct timespec *);
    if (!real)
        real = original("clock_nanosleep", "GLIBC_2.17");
    if (!moment || !is_wall(clock) || !(flags & TIMER_ABSTIME))
        return real(clock, flags, moment, rest);
    struct timespec deadline = real_deadline(moment);
    return real(clock, flags, &deadline, rest);
}

/* Waits until a time on the wall clock. */
#define WAIT(name, version, parameters, arguments)                                                 \
    EXPORTED int name parameters                                                                   \
    {                                                                                              \
        static int(*real) parameters;                                                              \
        if (!real)                                                                                 \
            real = original(#name, version);                                                       \
        struct timespec deadline = real_deadline(moment);                                          \
        moment = &deadline;                                                                        \
        return real arguments;                                                                     \
    }

WAIT(sem_timedwait, "GLIBC_2.34", (sem_t * semaphore, const struct timespec *moment),
     (semaphore, moment))
WAIT(pthread_mutex_timedlock, "GLIBC_2.34",
     (pthread_mutex_t * mutex, const struct timespec *moment), (mutex, moment))
WAIT(pthread_rwlock_timedrdlock, "GLIBC_2.34",
     (pthread_rwlock_t * lock, const struct timespec *moment), (lock, moment))
WAIT(pthread_rwlock_timedwrlock, "GLIBC_2.34",
     (pthread_rwlock_t * lock, const struct timespec *moment), (lock, moment))

#if defined(__GLIBC__) && __GLIBC_PREREQ(2, 30)
/* Waits until a time on a clock that the caller selects. */
#define CLOCK_WAIT(name, version, type)                                                            \
    EXPORTED int name(type *object, clockid_t clock, const struct timespec *moment)                \
    {                                                                                              \
        static int (*real)(type *, clockid_t, const struct timespec *);                            \
        if (!real)                                                                                 \
            real = original(#name, version);                                                       \
        struct timespec deadline;                                                                  \
        if (is_wall(clock)) {                                                                      \
            deadline = real_deadline(moment);                                                      \
            moment = &deadline;                                                                    \
        }                                                                                          \
        return real(object, clock, moment);                                                        \
    }

CLOCK_WAIT(sem_clockwait, "GLIBC_2.34", sem_t)
CLOCK_WAIT(pthread_mutex_clocklock, "GLIBC_2.34", pthread_mutex_t)
CLOCK_WAIT(pthread_rwlock_clockrdlock, "GLIBC_2.34", pthread_rwlock_t)
CLOCK_WAIT(pthread_rwlock_clockwrlock, "GLIBC_2.34", pthread_rwlock_t)

EXPORTED int pthread_cond_clockwait(pthread_cond_t *condition, pthread_mutex_t *mutex,
                                    clockid_t clock, const struct timespec *moment)
{
    static int (*real)(pthread_cond_t *, pthread_mutex_t *, clockid_t, const struct timespec *);
    if (!real)
        real = original("pthread_cond_clockwait", "GLIBC_2.34");
    if (!is_wall(clock))
        return real(condition, mutex, clock, moment);
    struct timespec deadline = real_deadline(moment);
    return real(condition, mutex, clock, &deadline);
}
#endif

/* Returns whether a condition uses the monotonic clock, which is bit 1 of __wrefs in glibc. */
static int is_monotonic([[maybe_unused]] const pthread_cond_t *condition)
{
#ifdef __GLIBC__
    return (condition->__data.__wrefs & 2) != 0;
#else
    return 0;
#endif
}

static int timed_wait(pthread_cond_t *condition, pthread_mutex_t *mutex,
                      const struct timespec *moment)
{
    static int (*real)(pthread_cond_t *, pthread_mutex_t *, const struct timespec *);
    if (!real)
        real = original("pthread_cond_timedwait", "GLIBC_2.3.2");
    if (is_monotonic(condition))
        return real(condition, mutex, moment);
    struct timespec deadline = real_deadline(moment);
    return real(condition, mutex, &deadline);
}

EXPORTED int pthread_cond_timedwait(pthread_cond_t *restrict condition,
                                    pthread_mutex_t *restrict mutex,
                                    const struct timespec *restrict moment)
{
    return timed_wait(condition, mutex, moment);
}

/* A ThreadSanitizer that is linked into the program asks for that function by its version. This is
 * no alias, or the linker would drop the name without a version, which other processors need.
 */
EXPORTED int versioned_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex,
                                      const struct timespec *moment)
{
    return timed_wait(condition, mutex, moment);
}
__asm__(".symver versioned_cond_timedwait, pthread_cond_timedwait@GLIBC_2.3.2");
