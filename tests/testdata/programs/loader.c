/* Uses a library that lies beside it, and exits if that goes wrong. Files give it orders:
 * after "fork" children use the library, and after "unload" data takes the library's place.
 * With -DLIBRARY this file is that library.
 */
#ifdef LIBRARY
int twice(int number) {
    return 2 * number;
}
#else
#include <dlfcn.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

static unsigned char pattern[4096];

static void report(const char *state) {
    FILE *file = fopen("states", "a");
    fputs(state, file);
    fclose(file);
    usleep(10000);
}

int main(int count, char **arguments) {
    void *library = dlopen("/opt/libtwice.so", RTLD_NOW);
    int (*twice)(int) = dlsym(library, "twice"), status = 0;
    if (count < 2 || chdir(arguments[1]) != 0)
        return 2;
    puts("ready");
    fflush(stdout);
    while (access("unload", F_OK) != 0) {
        if (access("fork", F_OK) != 0) {
            report(twice(1) == 2 ? "called\n" : "harmed\n");
        } else {
            if (fork() == 0)
                _exit(twice(0));
            wait(&status);
            report(status == 0 ? "forked\n" : "harmed\n");
        }
    }
    dlclose(library);
    void *page = (void *)((uintptr_t)twice & -sizeof pattern);
    int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED;
    mmap(page, sizeof pattern, PROT_READ | PROT_WRITE, flags, -1, 0);
    memset(pattern, 0xCC, sizeof pattern); /* which looks like breakpoints */
    memcpy(page, pattern, sizeof pattern);
    for (;;)
        report(memcmp(page, pattern, sizeof pattern) == 0 ? "unloaded\n" : "harmed\n");
}
#endif
