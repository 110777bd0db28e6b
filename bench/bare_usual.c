// What the kernel alone costs for the loads `keyed` and `flushed` of usual.py: three processes that check nothing.
// A leader writes each batch to its partition's file and sends the request to both followers, which write it and answer.
// Then it answers the producer, and the consumer if one waits. There are no heartbeats and no high watermarks.
// With SYNCS=1, a batch counts when its file is synced. Batches share a sync that has not begun, as in Milena.
//
// Usage: bare_usual DIR REQUESTS_A_SECOND BATCHES_IN_A_REQUEST SECONDS SYNCS
// It prints the ids of the three processes, waits for a line of input, and prints the median latency in milliseconds.
// The processes end with the input.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { BROKERS = 3, BATCH = 320, ANSWER = 64, PARTITIONS = 100, SYNC_THREADS = 32, RING = 1 << 16, SECOND = 1000000000 };
enum { PRODUCER, LEADER_1, LEADER_2, FOLLOWER_1, FOLLOWER_2, CONSUMER, SYNCED, LINKS };

static int producer[BROKERS][2], consumer[BROKERS][2], stream[BROKERS][2][2], files[PARTITIONS], batches, has_syncs;
static char bytes[1 << 20];

static struct link {
    int fd;
    long received_bytes, stored_requests;
    // For each request, how many syncs must have ended.
    long needs[RING];
} links[LINKS];

// Syncs have ascending numbers. All below `ended` are complete.
static struct {
    pthread_mutex_t lock;
    pthread_cond_t filled;
    long queued, begun, ended, queued_with[PARTITIONS];
    struct { int file, has_ended, is_awaited; } ring[RING];
} syncs = {.lock = PTHREAD_MUTEX_INITIALIZER, .filled = PTHREAD_COND_INITIALIZER};

static long least(long a, long b) { return a < b ? a : b; }

static void put(int fd, long count) {
    for (long written; count > 0; count -= written)
        if ((written = write(fd, bytes, least(count, sizeof bytes))) <= 0) err(1, "write");
}

static long get(int fd) {
    long count = read(fd, bytes, sizeof bytes);
    if (count <= 0) err(1, "read");
    return count;
}

static void connect_pair(int ends[2]) {
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof at;
    int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    ends[0] = socket(AF_INET, SOCK_STREAM, 0);
    if (bind(listener, &at, size) || listen(listener, 1) || getsockname(listener, &at, &size) || connect(ends[0], &at, size))
        err(1, "connect");
    ends[1] = accept(listener, NULL, NULL);
    for (int i = 0; i < 2; i++) setsockopt(ends[i], IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    close(listener);
}

static void *sync_files(void *unused) {
    for (;;) {
        pthread_mutex_lock(&syncs.lock);
        while (syncs.begun == syncs.queued) pthread_cond_wait(&syncs.filled, &syncs.lock);
        long at = syncs.begun++ % RING, is_awaited = 0;
        pthread_mutex_unlock(&syncs.lock);
        if (fdatasync(files[syncs.ring[at].file])) err(1, "sync");
        pthread_mutex_lock(&syncs.lock);
        syncs.ring[at].has_ended = 1;
        while (syncs.ended < syncs.begun && syncs.ring[syncs.ended % RING].has_ended)
            is_awaited |= syncs.ring[syncs.ended++ % RING].is_awaited;
        pthread_mutex_unlock(&syncs.lock);
        if (is_awaited) eventfd_write(links[SYNCED].fd, 1);
    }
    return unused;
}

// Writes a request to different partitions of one leader. Returns how many syncs must have ended for it.
static long append(int leader) {
    int first = rand() % PARTITIONS, written[PARTITIONS];
    for (int i = 0; i < batches; i++) {
        written[i] = (first + i) % (PARTITIONS / BROKERS) * BROKERS + leader;
        put(files[written[i]], BATCH);
    }
    if (!has_syncs) return 0;
    pthread_mutex_lock(&syncs.lock);
    long before = syncs.queued;
    for (int i = 0; i < batches; i++) {
        if (syncs.queued_with[written[i]] > syncs.begun) continue;
        syncs.ring[syncs.queued++ % RING] = (typeof(*syncs.ring)){.file = written[i]};
        syncs.queued_with[written[i]] = syncs.queued;
    }
    syncs.ring[(syncs.queued - 1) % RING].is_awaited = 1;
    pthread_mutex_unlock(&syncs.lock);
    while (before++ < syncs.queued) pthread_cond_signal(&syncs.filled);
    return syncs.queued;
}

// Counts the requests of a link that are stored now. Returns how many more they are.
static long count_stored(struct link *link) {
    long before = link->stored_requests, received = link->received_bytes / (batches * BATCH);
    pthread_mutex_lock(&syncs.lock);
    while (link->stored_requests < received && link->needs[link->stored_requests % RING] <= syncs.ended) link->stored_requests++;
    pthread_mutex_unlock(&syncs.lock);
    return link->stored_requests - before;
}

static void broker(int me, const char *dir) {
    int fds[LINKS] = {producer[me][1], stream[(me + 2) % BROKERS][0][1], stream[(me + 1) % BROKERS][1][1],
                      stream[me][0][0], stream[me][1][0], consumer[me][1], eventfd(0, 0)};
    int poller = epoll_create1(0), is_waiting = 0;
    long request = batches * BATCH, answered = 0, served = 0;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    for (int i = 0; i < LINKS; i++) epoll_ctl(poller, EPOLL_CTL_ADD, links[i].fd = fds[i], &(struct epoll_event){EPOLLIN, {.u32 = i}});
    for (int i = 0; i < PARTITIONS; i++) files[i] = open(dir, O_TMPFILE | O_WRONLY, 0600);
    for (int i = 0; i < has_syncs * SYNC_THREADS; i++) pthread_create(&(pthread_t){0}, NULL, sync_files, NULL);
    for (struct epoll_event ready[LINKS];;) {
        for (int n = epoll_wait(poller, ready, LINKS, -1); n-- > 0;) {
            int kind = ready[n].data.u32;
            long first = links[kind].received_bytes / request, end = (links[kind].received_bytes += get(fds[kind])) / request;
            is_waiting |= kind == CONSUMER;
            for (long i = first; kind <= LEADER_2 && i < end; i++) links[kind].needs[i % RING] = append(kind);
            for (int i = FOLLOWER_1; kind == PRODUCER && i <= FOLLOWER_2; i++) put(fds[i], (end - first) * request);
        }
        for (int i = LEADER_1; i <= LEADER_2; i++) put(fds[i], count_stored(&links[i]) * ANSWER);
        count_stored(&links[PRODUCER]);
        long copied = least(links[FOLLOWER_1].received_bytes, links[FOLLOWER_2].received_bytes) / ANSWER;
        long committed = least(copied, links[PRODUCER].stored_requests);
        put(fds[PRODUCER], (committed - answered) * ANSWER);
        answered = committed;
        if (committed > served && is_waiting) {
            put(fds[CONSUMER], (committed - served) * request);
            served = committed;
            is_waiting = 0;
        }
    }
}

static long now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * SECOND + time.tv_nsec;
}

static int ascending(const void *a, const void *b) { return (*(long *)a > *(long *)b) - (*(long *)a < *(long *)b); }

// Producer and consumer. Returns the median time from when a request was due until the consumer had it.
static long clients(long rate, long count) {
    long *latencies = calloc(count, sizeof(long)), consumed_bytes[BROKERS] = {0}, request = batches * BATCH, began = now();
    struct pollfd consumers[BROKERS];
    for (int i = 0; i < BROKERS; i++) consumers[i] = (struct pollfd){.fd = consumer[i][0], .events = POLLIN};
    for (long sent = 0, consumed = 0; consumed < count;) {
        long left = sent < count ? began + sent * SECOND / rate - now() : 60L * SECOND;
        if (left <= 0) {
            recv(producer[sent % BROKERS][0], bytes, sizeof bytes, MSG_DONTWAIT);
            put(producer[sent++ % BROKERS][0], request);
            left = 0;
        }
        if (!ppoll(consumers, BROKERS, &(struct timespec){left / SECOND, left % SECOND}, NULL) && left > SECOND) errx(1, "no answer");
        for (int i = 0; i < BROKERS; i++) {
            if (!consumers[i].revents) continue;
            long nth = consumed_bytes[i] / request, end = (consumed_bytes[i] += get(consumer[i][0])) / request;
            for (; nth < end; nth++) latencies[consumed++] = now() - began - (nth * BROKERS + i) * SECOND / rate;
            put(consumer[i][0], ANSWER);
        }
    }
    qsort(latencies, count, sizeof(long), ascending);
    return latencies[count / 2];
}

int main(int count, char **words) {
    if (count != 6) errx(2, "usage: DIR REQUESTS_A_SECOND BATCHES_IN_A_REQUEST SECONDS SYNCS");
    long rate = atol(words[2]), seconds = atol(words[4]);
    pid_t pids[BROKERS];
    batches = least(atoi(words[3]), PARTITIONS);
    has_syncs = atoi(words[5]);
    for (int i = 0; i < BROKERS; i++) {
        int *pairs[] = {producer[i], consumer[i], stream[i][0], stream[i][1]};
        for (int j = 0; j < 4; j++) connect_pair(pairs[j]);
        put(consumer[i][0], ANSWER);
    }
    for (int i = 0; i < BROKERS; i++)
        if (!(pids[i] = fork())) broker(i, words[1]);
    dprintf(STDOUT_FILENO, "%d %d %d\n", pids[0], pids[1], pids[2]);
    get(STDIN_FILENO);
    dprintf(STDOUT_FILENO, "%f\n", clients(rate, rate * seconds) / 1e6);
    while (getchar() != EOF) {}
    for (int i = 0; i < BROKERS; i++)
        if (pids[i] > 0 && !kill(pids[i], SIGKILL)) waitpid(pids[i], NULL, 0);
}
