/* Two threads add to a counter, with a lock that they give up in the middle. A third reports
 * in the file "state" how many additions there were and how many are lost. A child comes and goes.
 */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static long counter, additions;

static void add(void) {
    pthread_mutex_lock(&lock);
    long old = counter;
    pthread_mutex_unlock(&lock);
    pthread_mutex_lock(&lock); /* the race */
    counter = old + 1;
    additions++;
    pthread_mutex_unlock(&lock);
}

static void *work(void *unused) {
    for (;; usleep(1000))
        add();
    return unused;
}

static void report(void) {
    pthread_mutex_lock(&lock);
    long done = additions, lost = additions - counter;
    pthread_mutex_unlock(&lock);
    FILE *file = fopen("state.new", "w"); /* the report */
    fprintf(file, "%ld %ld\n", done, lost);
    fclose(file);
    rename("state.new", "state");
}

void never_called(void) {
    puts("this line never runs");
}

int main(int count, char **arguments) {
    pthread_t thread;
    int status = 0;
    if (count < 2 || chdir(arguments[1]) != 0)
        return 2;
    pthread_create(&thread, NULL, work, NULL);
    pthread_create(&thread, NULL, work, NULL);
    report();
    puts("ready");
    fflush(stdout);
    while (status == 0) {
        usleep(200000);
        if (fork() == 0)
            _exit(time(NULL) == 0); /* a child that meets a breakpoint alone would end it all */
        wait(&status);
        report();
    }
    return 1;
}
