/* Preloaded into a node, so that it runs only when `lockstep.py` lets it, on a virtual clock and with fixed random numbers.
 *
 * When the event loop would sleep, the node sends its epoll descriptor and its deadline to the driver, and waits for an order.
 * The node's own code is unchanged. */

#define _GNU_SOURCE
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

#define NS_PER_S 1000000000LL
#define NS_PER_MS 1000000LL
/* Both clocks are far ahead of the kernel's, so that a timed wait for a lock never expires. `lockstep.py` has the same values. */
#define MONOTONIC_START_S 100000000LL
#define WALL_START_S 4000000000LL
/* A busy-polling loop would never end on a clock that has stopped. */
#define REPEATED_POLL_NS 40000

enum action { RUN, START_COUNTING, STOP_COUNTING };

struct order {
    int64_t action;
    int64_t now_ns;
};

static volatile int64_t now_ns;
static int was_poll_empty;

static int setting(const char *name) {
    const char *text = getenv(name);
    return text == NULL ? -1 : atoi(text);
}

int clock_gettime(clockid_t clock, struct timespec *result) {
    int is_wall = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
    int is_cpu = clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID;
    int64_t elapsed_ns = is_cpu ? 0 : now_ns;
    result->tv_sec = (is_wall ? WALL_START_S : MONOTONIC_START_S) + elapsed_ns / NS_PER_S;
    result->tv_nsec = elapsed_ns % NS_PER_S;
    return 0;
}

int clock_nanosleep(clockid_t, int, const struct timespec *, struct timespec *) {
    return 0;
}

ssize_t getrandom(void *buffer, size_t size, unsigned) {
    static unsigned state;
    if (state == 0) {
        state = setting("LOCKSTEP_SEED");
    }
    for (size_t index = 0; index < size; index++) {
        ((unsigned char *)buffer)[index] = rand_r(&state);
    }
    return size;
}

static void report_idle(int driver, int epoll, int64_t deadline_ns) {
    union {
        struct cmsghdr header;
        char bytes[CMSG_SPACE(sizeof epoll)];
    } control = {.header = {.cmsg_len = CMSG_LEN(sizeof epoll), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS}};
    memcpy(CMSG_DATA(&control.header), &epoll, sizeof epoll);
    struct iovec payload = {&deadline_ns, sizeof deadline_ns};
    struct msghdr message = {.msg_iov = &payload, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control};
    sendmsg(driver, &message, MSG_NOSIGNAL);
}

static void await_order(int epoll, int64_t deadline_ns) {
    static int driver = -1;
    if (driver < 0) {
        driver = setting("LOCKSTEP_SOCKET");
    }
    report_idle(driver, epoll, deadline_ns);
    struct order order;
    if (recv(driver, &order, sizeof order, 0) != sizeof order) {
        _exit(1); /* The driver has ended. */
    }
    if (order.now_ns > now_ns) {
        now_ns = order.now_ns;
    }
    if (order.action == START_COUNTING) {
        CALLGRIND_START_INSTRUMENTATION;
        CALLGRIND_ZERO_STATS;
    } else if (order.action == STOP_COUNTING) {
        CALLGRIND_DUMP_STATS;
        CALLGRIND_STOP_INSTRUMENTATION;
    }
}

int epoll_wait(int epoll, struct epoll_event *events, int count_max, int timeout_ms) {
    int64_t deadline_ns = timeout_ms < 0 ? INT64_MAX : now_ns + timeout_ms * NS_PER_MS;
    int count = epoll_pwait(epoll, events, count_max, 0, NULL);
    if (timeout_ms == 0 && count == 0 && was_poll_empty) {
        now_ns += REPEATED_POLL_NS;
    }
    while (count == 0 && now_ns < deadline_ns) {
        await_order(epoll, deadline_ns);
        count = epoll_pwait(epoll, events, count_max, 0, NULL);
    }
    was_poll_empty = timeout_ms == 0 && count == 0;
    return count;
}
