"""Which query gets a free slot."""

import random
from collections import Counter

from odradek.sql.runtime.server.fair_queue import FairQueue, Ticket
from tests.sampling import random_seed


def arrive(queue, users, share=100):
    tickets = [Ticket(user, share) for user in users]
    for ticket in tickets:
        if not queue.try_start(ticket):
            queue.enqueue(ticket)
    return tickets


def test_users_take_turns_when_one_has_many_queries():
    queue = FairQueue(1)
    running, *_ = arrive(queue, "aaaaabbc")
    order = ""
    while started := queue.leave(running):
        (running,) = started
        order += running.user

    assert order == "abcabaa"


def test_free_slot_goes_to_the_user_who_holds_the_fewest():
    queue = FairQueue(3)
    tickets = arrive(queue, "aaaab")

    assert queue.leave(tickets[0]) == [tickets[4]]


def test_user_waits_for_their_share_while_others_use_the_free_slots():
    queue = FairQueue(4)
    tickets = arrive(queue, "aaab", share=2)

    assert (queue.running_of("a"), queue.running_of("b"), queue.waiting_of("a")) == (2, 1, 1)
    assert [queue.leave(tickets[3]), queue.leave(tickets[0])] == [[], [tickets[2]]]


def test_random_arrivals_and_departures_keep_the_invariants():
    seed = random_seed()
    rng, queue = random.Random(seed), FairQueue(4)
    shares = {"a": 1, "b": 2, "c": 2, "admin": 4}
    running, waiting = [], []
    for _ in range(3_000):
        if rng.random() < 0.5 or not running:
            user = rng.choice(list(shares))
            (ticket,) = arrive(queue, [user], shares[user])
            (waiting if queue.waiting_count > len(waiting) else running).append(ticket)
        else:
            holder = rng.choice([running, waiting or running])
            for ticket in queue.leave(holder.pop(rng.randrange(len(holder)))):
                assert ticket is next(other for other in waiting if other.user == ticket.user), seed
                waiting.remove(ticket)
                running.append(ticket)
        held = Counter(ticket.user for ticket in running)
        assert (queue.running_count, queue.waiting_count) == (len(running), len(waiting)), seed
        assert len(running) <= 4, seed
        assert all(held[user] <= share for user, share in shares.items()), seed
        assert len(running) == 4 or all(held[ticket.user] == ticket.share for ticket in waiting), seed
