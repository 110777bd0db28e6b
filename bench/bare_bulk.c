// What the kernel and the disk alone cost for kafka-producer-perf-test: one or three processes that check nothing, and
// answer just enough of Kafka's protocol for one Java producer of one topic.
//
// A leader passes each request on to its followers. Each of them appends the batches to the partitions' files, and copies
// them into a journal. A request is answered when all have synced it there. Requests that arrive during a sync share the
// next one. After every 32 MiB of the journal, another thread syncs the partitions' files.
//
// Usage: bare_bulk DIR BROKERS PARTITIONS
// It prints the port of the first process and the ids of all. They end with the input.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

enum { MOST_BROKERS = 3, FRAME = 2 << 20, GROUP = 32 << 20, TRIM = 32 << 20, PAGE = 4096, ANSWER = 1024, RING = 64 };
enum { PRODUCE = 0, METADATA = 3, API_VERSIONS = 18, INIT_PRODUCER_ID = 22, UNSUPPORTED_VERSION = 35 };

static int brokers, partitions, me, ports[MOST_BROKERS], *files, journal, producer;
// By leader and follower: the leader's end and the follower's.
static int streams[MOST_BROKERS][MOST_BROKERS][2];

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t filled = PTHREAD_COND_INITIALIZER;
static sem_t trims;
// The next group of the journal, with the number of each leader's requests in it.
static struct group {
    char *bytes;
    long size, requests[MOST_BROKERS];
} next;
// Of the requests to this leader: how many have come, how many each broker has synced, and how many are answered.
static long received, synced[MOST_BROKERS], answered;
static char answers[RING][ANSWER];

static void put(int fd, const char *bytes, long count) {
    for (long written; count > 0; count -= written, bytes += written)
        if ((written = write(fd, bytes, count)) <= 0) err(1, "write");
}

static long take(char **at, int size) {
    long number = 0;
    while (size--) number = number << 8 | (unsigned char)*(*at)++;
    return number;
}

static void add(char **at, long number, int size) {
    while (size--) *(*at)++ = number >> 8 * size;
}

static long size_of(char *frame) { return 4 + take(&frame, 4); }

static int get_frame(int fd, char *frame) {
    return recv(fd, frame, 4, MSG_WAITALL) == 4 && size_of(frame) <= FRAME && recv(fd, frame + 4, size_of(frame) - 4, MSG_WAITALL) > 0;
}

static void copy_name(char **to, char **from) {
    char *name = *from;
    long size = take(from, 2);
    *from += size;
    *to = mempcpy(*to, name, *from - name);
}

// Begins the answer to a request, and moves `body` behind the request's header.
static char *begin_answer(char *answer, char **body) {
    *body += 8;
    answer = mempcpy(answer + 4, *body, 4);
    *body += 4;
    long client_id = take(body, 2);
    *body += client_id;
    return answer;
}

static void end_answer(char *answer, char *end) { add(&answer, end - answer - 4, 4); }

// Needs the lock.
static void answer_what_is_synced(void) {
    long least = received;
    for (int i = 0; i < brokers; i++) least = synced[i] < least ? synced[i] : least;
    char all[RING * ANSWER], *end = all;
    for (; answered < least; answered++) end = mempcpy(end, answers[answered % RING], size_of(answers[answered % RING]));
    put(producer, all, end - all);
}

// Stores a request of version 3.
static void store(int leader, char *frame, char *answer) {
    char *at = frame, *out = begin_answer(answer, &at);
    at += 2 + 2 + 4 + 4;
    add(&out, 1, 4);
    copy_name(&out, &at);
    long count = take(&at, 4);
    add(&out, count, 4);
    while (count--) {
        long partition = take(&at, 4), size = take(&at, 4);
        put(files[partition], at, size);
        at += size;
        add(&out, partition, 4), add(&out, 0, 2), add(&out, 0, 8), add(&out, -1, 8);
    }
    add(&out, 0, 4);
    end_answer(answer, out);
    pthread_mutex_lock(&lock);
    memcpy(next.bytes + next.size, frame, at - frame);
    next.size += at - frame;
    next.requests[leader]++;
    received += leader == me;
    pthread_mutex_unlock(&lock);
    pthread_cond_signal(&filled);
}

static void *write_journal(void *spare) {
    for (long position = 0, untrimmed = 0;;) {
        pthread_mutex_lock(&lock);
        while (!next.size) pthread_cond_wait(&filled, &lock);
        struct group group = next;
        next = (struct group){.bytes = spare};
        pthread_mutex_unlock(&lock);
        long size = (group.size + PAGE - 1) / PAGE * PAGE;
        position = position + size > 2 * TRIM ? 0 : position;
        if (pwrite(journal, spare = group.bytes, size, position) != size || fdatasync(journal)) err(1, "journal");
        position += size;
        if ((untrimmed += size) >= TRIM) untrimmed = sem_post(&trims);
        // A byte for each request.
        for (int i = 0; i < brokers; i++)
            if (i != me) put(streams[i][me][1], group.bytes, group.requests[i]);
        pthread_mutex_lock(&lock);
        synced[me] += group.requests[me];
        answer_what_is_synced();
        pthread_mutex_unlock(&lock);
    }
    return nullptr;
}

static void *trim(void *) {
    while (!sem_wait(&trims))
        for (int i = 0; i < partitions; i++)
            if (fdatasync(files[i])) err(1, "trim");
    return nullptr;
}

static void *follow(void *id) {
    char *frame = malloc(FRAME), unused[ANSWER];
    for (int leader = (intptr_t)id; get_frame(streams[leader][me][1], frame);) store(leader, frame, unused);
    return nullptr;
}

static void *hear_follower(void *id) {
    char bytes[RING];
    for (long follower = (intptr_t)id, count; (count = read(streams[me][follower][0], bytes, sizeof bytes)) > 0;) {
        pthread_mutex_lock(&lock);
        synced[follower] += count;
        answer_what_is_synced();
        pthread_mutex_unlock(&lock);
    }
    return nullptr;
}

// Version 4, for the topic that the request names, if any.
static void describe(char **out, char *at) {
    add(out, 0, 4), add(out, brokers, 4);
    for (int i = 0; i < brokers; i++) {
        add(out, i, 4), add(out, 9, 2);
        *out = mempcpy(*out, "127.0.0.1", 9);
        add(out, ports[i], 4), add(out, -1, 2);
    }
    long topics = take(&at, 4) == 1;
    add(out, -1, 2), add(out, 0, 4), add(out, topics, 4);
    if (!topics) return;
    add(out, 0, 2), copy_name(out, &at), add(out, 0, 1), add(out, partitions, 4);
    for (int i = 0; i < partitions; i++) add(out, 0, 2), add(out, i, 4), add(out, i % brokers, 4), add(out, 0, 4), add(out, 0, 4);
}

static void *serve(void *connection) {
    int fd = (intptr_t)connection;
    for (char *frame = malloc(FRAME), answer[ANSWER]; get_frame(fd, frame);) {
        char *at = frame + 4;
        long api = take(&at, 2), version = take(&at, 2);
        if (api == PRODUCE) {
            producer = fd;
            for (int i = 0; i < brokers; i++)
                if (i != me) put(streams[me][i][0], frame, size_of(frame));
            store(me, frame, answers[received % RING]);
            continue;
        }
        at = frame;
        char *out = begin_answer(answer, &at);
        if (api == API_VERSIONS) {
            int served[][2] = {{PRODUCE, 3}, {METADATA, 4}, {API_VERSIONS, 0}, {INIT_PRODUCER_ID, 0}};
            add(&out, version ? UNSUPPORTED_VERSION : 0, 2), add(&out, 4, 4);
            for (int i = 0; i < 4; i++) add(&out, served[i][0], 2), add(&out, served[i][1], 2), add(&out, served[i][1], 2);
        } else if (api == METADATA) {
            describe(&out, at);
        } else {
            add(&out, 0, 4), add(&out, 0, 2), add(&out, 1, 8), add(&out, 0, 2);
        }
        end_answer(answer, out);
        put(fd, answer, out - answer);
    }
    return nullptr;
}

static void start(void *(*work)(void *), intptr_t argument) { pthread_create(&(pthread_t){}, nullptr, work, (void *)argument); }

static int without_delay(int fd) {
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    return fd;
}

static int listen_at(struct sockaddr_in *at) {
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    *at = (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    if (bind(fd, at, sizeof *at) || listen(fd, 8) || getsockname(fd, at, &(socklen_t){sizeof *at})) err(1, "listen");
    return fd;
}

static void broker(int listener, const char *dir) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    files = calloc(partitions, sizeof *files);
    for (int i = 0; i < partitions; i++) files[i] = open(dir, O_TMPFILE | O_WRONLY, 0600);
    next.bytes = aligned_alloc(PAGE, GROUP);
    sem_init(&trims, 0, 0);
    start(write_journal, (intptr_t)aligned_alloc(PAGE, GROUP));
    start(trim, 0);
    for (int i = 0; i < brokers; i++)
        if (i != me) start(follow, i), start(hear_follower, i);
    for (;;) start(serve, without_delay(accept(listener, nullptr, nullptr)));
}

int main(int count, char **words) {
    if (count != 4) errx(2, "usage: DIR BROKERS PARTITIONS");
    brokers = atoi(words[2]), partitions = atoi(words[3]);
    if (brokers < 1 || brokers > MOST_BROKERS || partitions < 1 || partitions > 32) errx(2, "at most 3 brokers and 32 partitions");
    struct sockaddr_in at;
    int listeners[MOST_BROKERS], pids[MOST_BROKERS];
    for (int i = 0; i < brokers; i++) {
        listeners[i] = listen_at(&at);
        ports[i] = ntohs(at.sin_port);
        for (int j = 0; j < brokers; j++) {
            if (connect(streams[i][j][0] = without_delay(socket(AF_INET, SOCK_STREAM, 0)), &at, sizeof at)) err(1, "connect");
            streams[i][j][1] = without_delay(accept(listeners[i], nullptr, nullptr));
        }
    }
    char *zeros = memset(aligned_alloc(PAGE, TRIM), 0, TRIM);
    for (me = 0; me < brokers; me++) {
        if ((journal = open(words[1], O_TMPFILE | O_WRONLY | O_DIRECT, 0600)) < 0) err(1, "journal");
        put(journal, zeros, TRIM), put(journal, zeros, TRIM), fsync(journal);
        if (!(pids[me] = fork())) broker(listeners[me], words[1]);
    }
    printf("%d", ports[0]);
    for (int i = 0; i < brokers; i++) printf(" %d", pids[i]);
    puts(""), fflush(stdout);
    while (getchar() != EOF) {}
    for (int i = 0; i < brokers; i++)
        if (pids[i] > 0 && !kill(pids[i], SIGKILL)) waitpid(pids[i], nullptr, 0);
}
