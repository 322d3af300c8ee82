/* A broker that does nothing: every request has its response at once, `--response-bytes` zeros behind its correlation id.
 *
 * What the load generator reaches here is what no broker can be measured above. One thread, as the generator; it prints its port and
 * serves until standard input closes. */
#define _GNU_SOURCE
#include "common.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <unistd.h>

enum { EVENTS_MAX = 256, RECEIVE_BYTES = 1024 * 1024, HEAD_BYTES = CORRELATION_ID_POSITION + 4, OWED_MAX = 4096, HEAD_OF_RESPONSE_BYTES = LENGTH_BYTES + 4 };

struct peer {
    int socket;
    uint8_t head[HEAD_BYTES]; /* length field to correlation id of the request that is coming in */
    uint32_t head_size;
    uint32_t left;            /* bytes of that request behind its head */
    uint32_t owed[OWED_MAX];  /* correlation ids as they came, from `first` on */
    uint32_t first, count;
    size_t sent;              /* bytes of the first response owed */
    bool waits_for_room;
};

static uint8_t received[RECEIVE_BYTES];
static uint8_t *response; /* length field, room for the correlation id, zeros */
static size_t response_size;
static int log_file = -1; /* receives every request, if a file was named */
static int watched, zeros; /* what is polled; a file as long as a response */

static void await_room(struct peer *peer, bool waits) {
    if (peer->waits_for_room == waits)
        return;
    peer->waits_for_room = waits;
    struct epoll_event event = {.events = EPOLLIN | (waits ? EPOLLOUT : 0), .data.ptr = peer};
    epoll_ctl(watched, EPOLL_CTL_MOD, peer->socket, &event);
}

/* All small responses leave in one send, as from any broker that gathers them; a large one without a copy, as from a log. */
static void respond(struct peer *peer) {
    static uint8_t gathered[64 * 1024];
    const uint32_t incomplete = peer->left > 0;
    while (peer->count > incomplete) {
        size_t size = 0, whole = 0;
        while (whole < peer->count - incomplete && size + response_size <= sizeof gathered) {
            memcpy(gathered + size, response, response_size);
            memcpy(gathered + size + LENGTH_BYTES, &peer->owed[(peer->first + whole) % OWED_MAX], 4);
            size += response_size;
            whole++;
        }
        ssize_t sent;
        if (whole > 0) {
            sent = send(peer->socket, gathered + peer->sent, size - peer->sent, MSG_NOSIGNAL | MSG_DONTWAIT);
        } else if (peer->sent < HEAD_OF_RESPONSE_BYTES) {
            memcpy(response + LENGTH_BYTES, &peer->owed[peer->first % OWED_MAX], 4);
            sent = send(peer->socket, response + peer->sent, HEAD_OF_RESPONSE_BYTES - peer->sent, MSG_NOSIGNAL | MSG_DONTWAIT | MSG_MORE);
        } else {
            off_t position = (off_t)peer->sent;
            sent = sendfile(peer->socket, zeros, &position, response_size - peer->sent);
        }
        if (sent < 0) {
            if (errno == EAGAIN || errno == EWOULDBLOCK)
                await_room(peer, true);
            return;
        }
        const size_t reached = peer->sent + (size_t)sent;
        peer->first += (uint32_t)(reached / response_size);
        peer->count -= (uint32_t)(reached / response_size);
        peer->sent = reached % response_size;
    }
    await_room(peer, false);
}

/* False when the peer is gone. */
static bool take(struct peer *peer) {
    const ssize_t size = recv(peer->socket, received, sizeof received, MSG_DONTWAIT);
    if (size < 0 && (errno == EAGAIN || errno == EWOULDBLOCK))
        return true;
    if (size <= 0)
        return false;
    if (log_file >= 0 && write(log_file, received, (size_t)size) != size)
        fail("cannot write the file: %s", strerror(errno));
    for (const uint8_t *bytes = received, *end = received + size; bytes < end;) {
        const size_t there = (size_t)(end - bytes);
        if (peer->left > 0) {
            const size_t taken = there < peer->left ? there : peer->left;
            peer->left -= (uint32_t)taken;
            bytes += taken;
            continue;
        }
        const size_t wanted = HEAD_BYTES - peer->head_size, taken = there < wanted ? there : wanted;
        memcpy(peer->head + peer->head_size, bytes, taken);
        peer->head_size += (uint32_t)taken;
        bytes += taken;
        if (peer->head_size < HEAD_BYTES)
            break;
        if (peer->count == OWED_MAX)
            fail("more than %d requests wait for a response", OWED_MAX);
        memcpy(&peer->owed[(peer->first + peer->count++) % OWED_MAX], peer->head + CORRELATION_ID_POSITION, 4);
        peer->left = (uint32_t)int32_at(peer->head) + LENGTH_BYTES - HEAD_BYTES;
        peer->head_size = 0;
    }
    return true;
}

static void welcome(int listener) {
    struct peer *peer = calloc(1, sizeof *peer);
    int one = 1;
    if (peer == NULL || (peer->socket = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK)) < 0)
        fail("a connection cannot be accepted");
    setsockopt(peer->socket, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = peer};
    epoll_ctl(watched, EPOLL_CTL_ADD, peer->socket, &event);
}

int main(int count, char **arguments) {
    if (count != 2 && count != 3)
        fail("usage: sink RESPONSE_BYTES [FILE]");
    if (count == 3 && (log_file = open(arguments[2], O_WRONLY | O_APPEND | O_CLOEXEC)) < 0)
        fail("cannot open %s: %s", arguments[2], strerror(errno));
    response_size = LENGTH_BYTES + 4 + (size_t)atoll(arguments[1]);
    response = calloc(1, response_size);
    if ((zeros = memfd_create("zeros", MFD_CLOEXEC)) < 0 || ftruncate(zeros, (off_t)response_size) != 0 ||
        pwrite(zeros, response, response_size, 0) != (ssize_t)response_size)
        fail("no memory for a response: %s", strerror(errno));
    const uint32_t length = htobe32((uint32_t)(response_size - LENGTH_BYTES));
    memcpy(response, &length, sizeof length);

    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t address_size = sizeof address;
    const int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (bind(listener, (struct sockaddr *)&address, sizeof address) != 0 || listen(listener, 1024) != 0 ||
        getsockname(listener, (struct sockaddr *)&address, &address_size) != 0)
        fail("no port: %s", strerror(errno));
    printf("%d\n", ntohs(address.sin_port));
    fflush(stdout);

    watched = epoll_create1(EPOLL_CLOEXEC);
    struct epoll_event events[EVENTS_MAX], of_listener = {.events = EPOLLIN, .data.ptr = NULL},
                                           of_input = {.events = EPOLLIN | EPOLLHUP, .data.ptr = &watched};
    epoll_ctl(watched, EPOLL_CTL_ADD, listener, &of_listener);
    epoll_ctl(watched, EPOLL_CTL_ADD, STDIN_FILENO, &of_input);
    while (true) {
        const int ready = epoll_wait(watched, events, EVENTS_MAX, -1);
        for (int index = 0; index < ready; index++) {
            struct peer *peer = events[index].data.ptr;
            if (events[index].data.ptr == &watched)
                return 0;
            if (peer == NULL) {
                welcome(listener);
                continue;
            }
            if (events[index].events & ~(uint32_t)EPOLLOUT && !take(peer)) {
                close(peer->socket);
                free(peer);
                events[index].data.ptr = NULL;
            }
        }
        /* Everybody is read before anybody gets a response: a response that leaves earlier only takes the processor from the others. */
        for (int index = 0; index < ready; index++)
            if (events[index].data.ptr != NULL)
                respond(events[index].data.ptr);
    }
}
