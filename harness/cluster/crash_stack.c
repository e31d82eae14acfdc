/* Logs the stack of a program that a signal such as SIGSEGV is about to end; loaded by LD_PRELOAD.
 *
 * A C program that crashes prints nothing, so all of its crashes look alike. A debugger would take
 * the one place for a tracer that a process has, and core files depend on settings of the whole
 * machine. So this library handles the signal, appends one line to the file that
 * SPLITBRAIN_CRASH_LOG names, and lets the signal end the program as it would have:
 *
 *     splitbrain: stack at the crash: libc.so.6(+0x1a2b) < server(commit+0x1139) < server(+0x11a0)
 *
 * Each frame has its file, its function if the file has symbols, and its offset in the file's
 * address space, which ASLR does not change.
 *
 * The handler only stands in for the default action. A program's own handler replaces it, and
 * `sigaction` reports it as SIG_DFL: the JVM and Go would pass crashes on to a handler that they
 * find, and Rust would no longer report stack overflows.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <link.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <ucontext.h>
#include <unistd.h>

#define EXPORTED __attribute__((visibility("default")))
#define MOST_FRAMES 64
#define FRAMES_LOGGED 16
#define NAME_LIMIT 120

extern int backtrace(void **, int) __attribute__((weak)); /* musl has none */

static const int fatal_signals[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT};
static char log_path[PATH_MAX]; /* empty if the library does nothing in this program */

struct line {
    char text[FRAMES_LOGGED * (2 * NAME_LIMIT + 32) + 64];
    size_t length;
};

static int real_sigaction(int number, const struct sigaction *wanted, struct sigaction *old)
{
    static int (*next)(int, const struct sigaction *, struct sigaction *);
    if (!next)
        next = dlsym(RTLD_NEXT, "sigaction");
    return next(number, wanted, old);
}

static void add_text(struct line *line, const char *text, size_t limit)
{
    for (size_t at = 0; at < limit && at < NAME_LIMIT && text[at]; at++)
        line->text[line->length++] = text[at];
}

static void add(struct line *line, const char *text)
{
    add_text(line, text, NAME_LIMIT);
}

static void add_hexadecimal(struct line *line, size_t number)
{
    if (number >= 16)
        add_hexadecimal(line, number / 16);
    line->text[line->length++] = "0123456789abcdef"[number % 16];
}

static int fits(size_t start, size_t length, size_t size)
{
    return start <= size && length <= size - start;
}

/* Adds the function at an offset, from the symbol tables of an ELF file in memory. */
static void add_symbol(struct line *line, const char *file, size_t size, size_t offset)
{
    const ElfW(Ehdr) *header = (const void *)file;
    if (size < sizeof *header || memcmp(header->e_ident, ELFMAG, SELFMAG) ||
        !fits(header->e_shoff, header->e_shnum * sizeof(ElfW(Shdr)), size))
        return;
    const ElfW(Shdr) *sections = (const void *)(file + header->e_shoff);
    for (const ElfW(Shdr) *table = sections; table < sections + header->e_shnum; table++) {
        if ((table->sh_type != SHT_SYMTAB && table->sh_type != SHT_DYNSYM) ||
            table->sh_link >= header->e_shnum)
            continue;
        const ElfW(Shdr) *names = &sections[table->sh_link];
        if (!fits(table->sh_offset, table->sh_size, size) ||
            !fits(names->sh_offset, names->sh_size, size))
            continue;
        const ElfW(Sym) *symbol = (const void *)(file + table->sh_offset);
        for (size_t left = table->sh_size / sizeof *symbol; left > 0; left--, symbol++)
            if (ELF64_ST_TYPE(symbol->st_info) == STT_FUNC && symbol->st_name < names->sh_size &&
                offset - symbol->st_value < symbol->st_size) {
                const char *name = file + names->sh_offset + symbol->st_name;
                add_text(line, name, names->sh_size - symbol->st_name);
                return;
            }
    }
}

static void add_function(struct line *line, const char *path, size_t offset)
{
    int descriptor = open(path, O_RDONLY | O_CLOEXEC);
    if (descriptor < 0)
        return;
    size_t size = (size_t)lseek(descriptor, 0, SEEK_END);
    void *file = mmap(NULL, size, PROT_READ, MAP_PRIVATE, descriptor, 0);
    close(descriptor);
    if (file != MAP_FAILED) {
        add_symbol(line, file, size, offset);
        munmap(file, size);
    }
}

struct place {
    size_t address, offset;
    const char *path; /* empty for the program itself; NULL if no file has the address */
};

static int find_file(struct dl_phdr_info *file, size_t, void *data)
{
    struct place *place = data;
    for (const ElfW(Phdr) *part = file->dlpi_phdr; part < file->dlpi_phdr + file->dlpi_phnum; part++)
        if (part->p_type == PT_LOAD &&
            place->address - file->dlpi_addr - part->p_vaddr < part->p_memsz) {
            place->offset = place->address - file->dlpi_addr;
            place->path = file->dlpi_name;
            return 1;
        }
    return 0;
}

/* Adds a frame, unless it is in generated code, whose addresses differ from run to run. */
static int add_frame(struct line *line, size_t address, int is_first)
{
    static const char own_file[] = "/proc/self/exe";
    char program[PATH_MAX] = "";
    struct place place = {.address = address};
    dl_iterate_phdr(find_file, &place);
    if (!place.path || (!*place.path && readlink(own_file, program, sizeof program - 1) < 0))
        return 0;
    const char *path = *place.path ? place.path : program, *slash = strrchr(path, '/');
    add(line, is_first ? "" : " < ");
    add(line, slash ? slash + 1 : path);
    add(line, "(");
    add_function(line, *place.path ? place.path : own_file, place.offset);
    add(line, "+0x");
    add_hexadecimal(line, place.offset);
    add(line, ")");
    return 1;
}

static void *interrupted_at(const ucontext_t *context)
{
#if defined(__x86_64__)
    return (void *)context->uc_mcontext.gregs[REG_RIP];
#elif defined(__aarch64__)
    return (void *)context->uc_mcontext.pc;
#else
    return NULL;
#endif
}

/* A daemon that runs as another user cannot open the log, but its standard error may still be it. */
static int open_log(void)
{
    char target[PATH_MAX] = "";
    int descriptor = open(log_path, O_WRONLY | O_APPEND | O_CLOEXEC);
    if (descriptor < 0 && readlink("/proc/self/fd/2", target, sizeof target - 1) > 0 &&
        !strcmp(target, log_path))
        return STDERR_FILENO;
    return descriptor;
}

/* trampoline: where signal handlers return to. The frames before it belong to a handler. */
static void log_stack(const siginfo_t *info, const ucontext_t *context, void *trampoline)
{
    void *frames[MOST_FRAMES];
    int count = backtrace ? backtrace(frames, MOST_FRAMES) : 0, first = count, handlers = 0;
    for (int at = 0; at < count; at++)
        if (frames[at] == trampoline) {
            first = at + 1;
            handlers++;
        }
    /* `kill` hits any thread, whose stack says nothing unless the program's own handler sent it. */
    if (info->si_code == SI_USER && handlers < 2)
        return;
    if (first >= count) {
        frames[first = 0] = interrupted_at(context);
        count = 1;
    }
    struct line line = {.length = 0};
    int logged = 0;
    add(&line, "splitbrain: stack at the crash: ");
    for (int at = first; at < count && logged < FRAMES_LOGGED; at++)
        /* A return address may already belong to the next function. */
        logged += add_frame(&line, (size_t)frames[at] - (at > first), !logged);
    add(&line, "\n");
    int descriptor = logged ? open_log() : -1;
    if (descriptor >= 0)
        (void)!write(descriptor, line.text, line.length);
}

static void on_signal(int number, siginfo_t *info, void *context)
{
    struct sigaction usual = {.sa_handler = SIG_DFL};
    log_stack(info, context, __builtin_return_address(0));
    real_sigaction(number, &usual, NULL);
    raise(number);
}

static int is_watched(int number)
{
    for (size_t at = 0; *log_path && at < sizeof fatal_signals / sizeof *fatal_signals; at++)
        if (fatal_signals[at] == number)
            return 1;
    return 0;
}

static int watch(int number, struct sigaction *old)
{
    struct sigaction ours = {.sa_sigaction = on_signal, .sa_flags = SA_SIGINFO | SA_ONSTACK};
    return real_sigaction(number, &ours, old);
}

EXPORTED int sigaction(int number, const struct sigaction *wanted, struct sigaction *old)
{
    int is_default = wanted && wanted->sa_handler == SIG_DFL && is_watched(number);
    int result = is_default ? watch(number, old) : real_sigaction(number, wanted, old);
    if (result == 0 && old && old->sa_sigaction == on_signal)
        *old = (struct sigaction){.sa_handler = SIG_DFL};
    return result;
}

static sighandler_t (*real_signal)(int, sighandler_t);

EXPORTED sighandler_t signal(int number, sighandler_t wanted)
{
    if (!real_signal)
        real_signal = dlsym(RTLD_NEXT, "signal");
    sighandler_t old = real_signal(number, wanted);
    if (wanted == SIG_DFL && is_watched(number))
        watch(number, NULL);
    return (void *)old == (void *)on_signal ? SIG_DFL : old;
}

__attribute__((constructor)) static void begin(void)
{
    static char spare_stack[1 << 17]; /* after a stack overflow the handler has no other */
    const char *path = getenv("SPLITBRAIN_CRASH_LOG");
    struct sigaction old;
    stack_t stack;
    /* Signal handlers may call these two, and `dlsym` is not safe there. */
    real_signal = dlsym(RTLD_NEXT, "signal");
    real_sigaction(SIGSEGV, NULL, &old);
    int has_sanitizer = dlsym(RTLD_DEFAULT, "__sanitizer_set_report_path") != NULL;
    dlerror(); /* or the program would find our error */
    if (!path || !*path || strlen(path) >= sizeof log_path || has_sanitizer)
        return;
    strcpy(log_path, path);
    void *frame;
    if (backtrace)
        backtrace(&frame, 1); /* the first call allocates memory, which a handler must not */
    if (sigaltstack(NULL, &stack) == 0 && stack.ss_flags & SS_DISABLE)
        sigaltstack(&(stack_t){.ss_sp = spare_stack, .ss_size = sizeof spare_stack}, NULL);
    for (size_t at = 0; at < sizeof fatal_signals / sizeof *fatal_signals; at++)
        if (real_sigaction(fatal_signals[at], NULL, &old) == 0 && old.sa_handler == SIG_DFL)
            watch(fatal_signals[at], NULL);
    errno = 0;
}
