/* Starts threads all the time, so that a tracer is likely to come in the middle of `clone`. */
#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

#define BROOD 20

static volatile long lives;

static void *live(void *unused) {
    lives++;
    return unused;
}

int main(void) {
    pthread_t threads[BROOD];
    if (nice(5) < 0) /* the tracer then interrupts it anywhere */
        return 2;
    puts("ready");
    fflush(stdout);
    for (;;) {
        for (int i = 0; i < BROOD; i++)
            pthread_create(&threads[i], NULL, live, NULL);
        for (int i = 0; i < BROOD; i++)
            pthread_join(threads[i], NULL);
    }
}
