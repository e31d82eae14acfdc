/* A hash table on one node, with a log on disk and a thread for each connection.
 * races.md in the directory above describes its mistakes.
 *
 * usage: server PORT DATA_DIRECTORY MISTAKE
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { BUCKETS = 4096, WRITES_PER_REHASH = 500, LONGEST_BODY = 1 << 20 };

struct entry {
    char *key, *value;
    struct entry *next;
};

static bool replace_in_two_steps, salt_before_buckets;

/* Changes take `writing` and then `reading`, so that readers go on during a rehash. */
static pthread_mutex_t writing = PTHREAD_MUTEX_INITIALIZER, reading = PTHREAD_MUTEX_INITIALIZER;
static struct entry **buckets;
static unsigned salt;
static long writes;

static pthread_mutex_t syncing = PTHREAD_MUTEX_INITIALIZER;
static int log_file;
static _Atomic long logged;
static long synced;

static void require(bool has_worked, const char *what) {
    if (!has_worked) {
        perror(what);
        exit(1);
    }
}

/* Returns the link to the entry of a key, or the end of its bucket. */
static struct entry **find(struct entry **table, unsigned hash, const char *key) {
    for (const char *letter = key; *letter; letter++)
        hash = (hash ^ *letter) * 16777619;
    struct entry **link = &table[hash % BUCKETS];
    while (*link && strcmp((*link)->key, key) != 0)
        link = &(*link)->next;
    return link;
}

static void insert(struct entry **link, const char *key, const char *value) {
    struct entry *entry = malloc(sizeof *entry);
    *entry = (struct entry){strdup(key), strdup(value), *link};
    *link = entry;
}

static void drop(struct entry **link) {
    struct entry *entry = *link;
    *link = entry->next;
    free(entry->key);
    free(entry->value);
    free(entry);
}

static void replace(const char *key, const char *value) {
    pthread_mutex_lock(&reading);
    struct entry **link = find(buckets, salt, key);
    if (*link)
        drop(link);
    if (replace_in_two_steps) {
        pthread_mutex_unlock(&reading);
        pthread_mutex_lock(&reading);
    }
    insert(link, key, value);
    pthread_mutex_unlock(&reading);
}

/* Moves all entries to the buckets of a new salt, so that nobody can aim keys at one bucket. */
static void rehash(void) {
    unsigned new_salt = random();
    struct entry **old = buckets, **fresh = calloc(BUCKETS, sizeof *fresh);
    for (int at = 0; at < BUCKETS; at++)
        for (struct entry *entry = old[at]; entry; entry = entry->next)
            insert(find(fresh, new_salt, entry->key), entry->key, entry->value);
    pthread_mutex_lock(&reading);
    salt = new_salt;
    if (salt_before_buckets) {
        pthread_mutex_unlock(&reading);
        pthread_mutex_lock(&reading);
    }
    buckets = fresh;
    pthread_mutex_unlock(&reading);
    for (int at = 0; at < BUCKETS; at++)
        while (old[at])
            drop(&old[at]);
    free(old);
}

static char *get(const char *key) {
    pthread_mutex_lock(&reading);
    struct entry *entry = *find(buckets, salt, key);
    char *value = strdup(entry ? entry->value : "null");
    pthread_mutex_unlock(&reading);
    return value;
}

/* Sets a key if its value is `old`, or in any case if that is NULL. */
static bool set(const char *key, const char *old, const char *value) {
    pthread_mutex_lock(&writing);
    struct entry *entry = *find(buckets, salt, key);
    bool applies = !old || strcmp(old, entry ? entry->value : "null") == 0;
    if (applies) {
        require(dprintf(log_file, "%s\t%s\n", key, value) > 0, "the disk failed");
        logged++;
        replace(key, value);
        if (++writes % WRITES_PER_REHASH == 0)
            rehash();
    }
    pthread_mutex_unlock(&writing);
    return applies;
}

/* Returns once everything that was logged before it is on disk. */
static void sync_log(void) {
    long needed = logged;
    pthread_mutex_lock(&syncing);
    if (synced < needed) {
        long reached = logged;
        require(fdatasync(log_file) == 0, "the disk failed");
        synced = reached;
    }
    pthread_mutex_unlock(&syncing);
}

/* Applies the log up to its first torn record, and cuts it there. */
static void recover(const char *folder) {
    mkdir(folder, 0755);
    require(chdir(folder) == 0, folder);
    log_file = open("log", O_RDWR | O_CREAT | O_APPEND, 0644);
    require(log_file >= 0, "the disk failed");
    FILE *file = fdopen(dup(log_file), "r");
    char *line = NULL, *tab;
    size_t room = 0;
    ssize_t length, whole = 0;
    while ((length = getline(&line, &room, file)) > 0 && strlen(line) == (size_t)length &&
           line[length - 1] == '\n' && (tab = strchr(line, '\t'))) {
        *tab = line[length - 1] = '\0';
        replace(line, tab + 1);
        whole += length;
    }
    require(!ferror(file) && ftruncate(log_file, whole) == 0, "the disk failed");
    require(fsync(log_file) == 0, "the disk failed");
    require(fsync(open(".", O_RDONLY)) == 0 && fsync(open("..", O_RDONLY)) == 0, "the disk failed");
}

/* Ends the first item of the JSON text "[OLD, NEW]", and returns the second; NULL if it is none. */
static char *split_pair(char *text) {
    int depth = 0;
    for (char *at = text; *at; at++) {
        depth += (*at == '[' || *at == '{') - (*at == ']' || *at == '}');
        if (*at == ',' && depth == 1) {
            text[strlen(text) - 1] = '\0';
            *at = '\0';
            return at + 1 + strspn(at + 1, " ");
        }
    }
    return NULL;
}

/* GET reads, PUT writes, and POST compares and sets. */
static char *answer(const char *method, const char *key, char *body) {
    if (strcmp(method, "GET") == 0)
        return get(key);
    if (strcmp(method, "PUT") == 0)
        return strdup(set(key, NULL, body) ? "true" : "false");
    char *value = split_pair(body);
    return strdup(value && set(key, body + 1, value) ? "true" : "false");
}

static void *serve(void *given) {
    int connection = (long)given;
    FILE *input = fdopen(connection, "r");
    char line[512], method[8], key[256];
    while (fgets(line, sizeof line, input) && sscanf(line, "%7s %255s", method, key) == 2) {
        size_t length = 0;
        while (fgets(line, sizeof line, input) && line[0] != '\r')
            sscanf(line, "Content-Length: %zu", &length);
        char *body = length > LONGEST_BODY ? NULL : calloc(length + 1, 1);
        if (!body || fread(body, 1, length, input) != length || feof(input)) {
            free(body);
            break;
        }
        char *text = answer(method, key, body);
        sync_log(); /* for a read too: it may have seen a write that is not on disk yet */
        dprintf(connection, "HTTP/1.1 200 OK\r\nContent-Length: %zu\r\n\r\n%s", strlen(text), text);
        free(text);
        free(body);
    }
    fclose(input);
    return NULL;
}

int main(int count, char **arguments) {
    if (count != 4) {
        fputs("usage: server PORT DATA_DIRECTORY MISTAKE\n", stderr);
        return 2;
    }
    replace_in_two_steps = strcmp(arguments[3], "table-replace-in-two-steps") == 0;
    salt_before_buckets = strcmp(arguments[3], "table-salt-before-buckets") == 0;
    signal(SIGPIPE, SIG_IGN);
    buckets = calloc(BUCKETS, sizeof *buckets);
    recover(arguments[2]);

    int listener = socket(AF_INET, SOCK_STREAM, 0), yes = 1;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(atoi(arguments[1]))};
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
    setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes);
    require(bind(listener, (struct sockaddr *)&address, sizeof address) == 0, "bind");
    require(listen(listener, 128) == 0, "listen");
    for (;;) {
        long connection = accept(listener, NULL, NULL);
        pthread_t thread;
        if (connection >= 0 && pthread_create(&thread, NULL, serve, (void *)connection) == 0)
            pthread_detach(thread);
    }
}
