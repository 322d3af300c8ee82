"""The order in which retiring voters hand over their votes, and the choice of their successors."""

from itertools import combinations, product

from odradek.balancer.brokers import Brokers
from odradek.balancer.votes import choose_successors, handover_steps, has_live_majority


def subsets(node_ids):
    return [set(chosen) for size in range(len(node_ids) + 1) for chosen in combinations(node_ids, size)]


def test_majority_runs_after_every_step_of_every_handover():
    brokers = Brokers(dict.fromkeys(range(10)))
    for size, spare_count in product(range(1, 6), range(4)):
        spare = list(range(size, size + spare_count))
        for leaving, down in product(subsets(range(size)), subsets(range(1, size))):
            voters = set(range(size))
            running = (voters - down).union(spare)
            successors = choose_successors(voters - leaving, spare, brokers, size)
            target = (voters - leaving).union(successors)
            if not (has_live_majority(voters, running) and has_live_majority(target, running)):
                continue
            for step in handover_steps(leaving, successors, running, leader_id=0):
                voters = voters | {step.node_id} if step.is_added else voters - {step.node_id}
                assert len(voters & running) > len(voters - running), (size, leaving, down, spare)
            assert voters == target


def test_successors_make_an_odd_number_of_voters():
    brokers = Brokers(dict.fromkeys(range(10)))

    assert choose_successors([4, 5], [6, 7], brokers, 5) == [6]
    assert choose_successors([4, 5], [6, 7, 8, 9], brokers, 5) == [6, 7, 8]


def test_successor_is_in_another_rack_and_on_another_machine():
    places = {1: "a", 2: "b", 4: "a", 5: "c"}

    assert choose_successors([1, 2], [4, 5], Brokers(places), 3) == [5]
    assert choose_successors([1, 2], [4], Brokers(places, machines=places), 3) == []
