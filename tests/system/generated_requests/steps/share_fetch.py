"""Two members that compete for the records of one share partition.

A session has one partition, because Kafka responds as soon as the first of several has loaded its state.
"""

import asyncio

from tests.system.generated_requests.messages import errors_in
from tests.system.generated_requests.sequence import Generator, step
from tests.system.generated_requests.steps.configs import GROUP, set_config
from tests.system.generated_requests.steps.share_groups import wait_for_share_state

OPEN, CLOSE = 0, -1
LATEST, EARLIEST = -1, -2
GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
# With a delivery limit of 5, a record that was delivered this often is redelivered in smaller groups.
ISOLATING_COUNT = 3
UNHELD_BATCHES = [{"first_offset": 0, "last_offset": 1, "acknowledge_types": [ACCEPT]}]
# Kafka responds immediately, without records, to the fetch that finds the log start past the share partition's.
LATE_FETCHES_MAX = 2
LOADING_PAUSES_S = (0.05, 0.3, 1.5, 5)


def _partitions(response):
    return [partition for topic in response.responses or () for partition in topic.partitions]


def _acquired(response):
    return [acquired for partition in _partitions(response) for acquired in partition.acquired_records or ()]


def _delivery_counts(response):
    return [(offset, it.delivery_count) for it in _acquired(response) for offset in range(it.first_offset, it.last_offset + 1)]


def _record_state_errors(_, odradek):
    errors = errors_in(odradek)
    return ["record not held"] * ("INVALID_RECORD_STATE" in errors) + ["unknown topic id"] * ("UNKNOWN_TOPIC_ID" in errors)


class ShareFetches(Generator):
    def __init__(self, sequence):
        super().__init__(sequence)
        sequence.situations.add("share members")

    async def set_up(self):
        self._name = self.sequence.topic_names[0]
        self._target = None
        self._delivery_count_max = 0
        # By member id: the next epoch of its session, and the offset ranges that it holds.
        self._epochs, self._held = {}, {"a": [], "b": []}
        await set_config(self.sequence, GROUP, self.sequence.group, "share.auto.offset.reset", "earliest")
        await self._set_kafkas_defaults()
        await set_config(self.sequence, GROUP, self.sequence.group, "share.delivery.count.limit", self.pick("2", "5"))

    async def _set_kafkas_defaults(self):
        await set_config(self.sequence, GROUP, self.sequence.group, "share.isolation.level", "read_uncommitted")
        await set_config(self.sequence, GROUP, self.sequence.group, "errors.deadletterqueue.topic.name", "")
        # Kafka has no backoff, and rejects the setting.
        backoff = {"name": "share.redelivery.backoff.ms", "value": "0"}
        resource = {"resource_type": GROUP, "resource_name": self.sequence.group, "configs": [backoff]}
        await self.sequence.clients[1].call("IncrementalAlterConfigs", {"resources": [resource]}, self.sequence.cluster.live[0])

    async def check_state(self):
        """Also closes the sessions. Whether a broker that stops still stores their released records depends on timing."""
        await self._close_sessions()
        await self.describe_offsets()

    async def _close_sessions(self):
        for member_id in list(self._epochs):
            await self._acknowledge(member_id, CLOSE)
        self._target = None

    async def _follow_partition(self):
        """Subscribe, and start new sessions if the topic was recreated or its leader has moved."""
        target = (self.sequence.topic_id(self._name), *self.sequence.leader(self._name, 0))
        if target != self._target:
            await self._close_sessions()
            self._target = target
            request = {"group_id": self.sequence.group, "member_id": "a", "subscribed_topic_names": [self._name]}
            if not (await self.send("ShareGroupHeartbeat", request, await self.sequence.coordinator())).error_code:
                await wait_for_share_state(self.sequence, self.sequence.group)

    def _request(self, member_id, epoch, batches):
        topics = [{"topic_id": self._target[0], "partitions": [{"acknowledgement_batches": batches}]}]
        return {"group_id": self.sequence.group, "member_id": member_id, "share_session_epoch": epoch, "topics": topics}

    async def _wait_for_loaded_state(self, member_id):
        """Both products reject an acknowledgement of completed records while a new leader loads the state, and confirm it afterwards.

        Only a member that holds no records can send one that early, and it changes nothing.
        """
        if member_id not in self._epochs:
            return
        node = self._target[1]
        for pause_s in LOADING_PAUSES_S:
            epoch = self._epochs[member_id]
            request = self._request(member_id, epoch, UNHELD_BATCHES)
            responses = await self.sequence.on_both(lambda client, request=request: client.call("ShareAcknowledge", request, node, 2))
            self._advance(member_id, epoch, responses[0])
            if sorted(map(errors_in, responses)) != [[], ["INVALID_RECORD_STATE"]]:
                break
            await asyncio.sleep(pause_s)
        self.sequence.record("ShareAcknowledge", 2, node, request, responses, _record_state_errors(*responses))

    async def _batches(self, member_id, types):
        held = self._held[member_id]
        if not held:
            batches = self.mostly([], UNHELD_BATCHES)
            if batches:
                await self._wait_for_loaded_state(member_id)
            return batches
        first, last = held.pop(self.sequence.random.randrange(len(held)))
        if first < last and self.chance(0.3):
            held.append((first + 1, last))
            last = first
        chosen = [self.pick(*types) for _ in range(self.pick(1, last - first + 1))]
        batch = {"first_offset": first, "last_offset": last, "acknowledge_types": chosen}
        return [batch | self.mostly({}, {"acknowledge_types": []}, {"acknowledge_types": [9]}, {"last_offset": first - 1})]

    def _advance(self, member_id, epoch, response):
        if epoch == CLOSE or response.error_code == "SHARE_SESSION_NOT_FOUND":
            self._epochs.pop(member_id, None)
            self._held[member_id].clear()
        elif not response.error_code:
            self._epochs[member_id] = epoch + 1

    @step(6)
    async def fetch(self):
        await self._follow_partition()
        member_id, version, node = self.pick("a", "b"), self.version("ShareFetch"), self._target[1]
        wrong_epoch = self.mostly(None, 99)
        is_opening = wrong_epoch is None and member_id not in self._epochs
        # Kafka fetches while it stores the acknowledgements, so a record that the same request releases may or may not be delivered.
        batches = await self._batches(member_id, (ACCEPT, REJECT)) if not is_opening and self.chance(0.5) else []
        epoch = wrong_epoch or self._epochs.get(member_id, OPEN)
        limits = {"max_wait_ms": 50, "min_bytes": 1, "max_records": self.pick(1, 3, 500), "batch_size": self.pick(2, 500)}
        limits["share_acquire_mode"] = self.pick(0, 1)
        request = self._request(member_id, epoch, batches) | limits
        responses = await self.sequence.on_both(lambda client: client.call("ShareFetch", request, node, version))
        for _ in range(LATE_FETCHES_MAX):
            if sum(bool(_acquired(response)) for response in responses) != 1 or any(it.error_code for it in responses):
                break
            epoch += 1
            await self._fetch_late_records(self._request(member_id, epoch, []), limits, version, responses)
        for response in responses:
            # Whether a partition without any result is listed depends on whether its state was loaded in time.
            if not batches and not _acquired(response) and not errors_in(response):
                response["responses"] = []
        kafka, ours = map(_delivery_counts, responses)
        situations = ["same records acquired"] * (kafka == ours)
        fewer, more = sorted((kafka, ours), key=len)
        is_soft_limit_reached = len(fewer) >= limits["max_records"] and (version < 2 or not limits["share_acquire_mode"])
        if fewer and fewer != more and more[: len(fewer)] == fewer:
            situations += ["redelivery beyond the soft limit"] * (is_soft_limit_reached and more[-1][1] > 1)
            situations += ["shorter isolated redelivery"] * (self._delivery_count_max >= ISOLATING_COUNT)
        self._delivery_count_max = max([self._delivery_count_max, *(count for _, count in kafka)])
        if kafka != ours and "records deleted" in self.sequence.situations:
            log_start = await self._log_offset(EARLIEST)
            undeleted = [(offset, count) for offset, count in kafka if offset >= log_start]
            situations += ["Kafka acquired deleted records"] * (undeleted != kafka and undeleted == ours[: len(undeleted)])
        situations += _record_state_errors(*responses)
        self.sequence.record("ShareFetch", version, node, request, responses, situations)
        self._advance(member_id, epoch, responses[0])
        self._held[member_id] += [(it.first_offset, it.last_offset) for it in _acquired(responses[0])]

    async def _log_offset(self, timestamp):
        request = {"replica_id": -1, "topics": [{"name": self._name, "partitions": [{"timestamp": timestamp}]}]}
        response = await self.query("ListOffsets", request, self.sequence.leader(self._name, 0)[0])
        return response.topics[0].partitions[0].offset

    async def _fetch_late_records(self, request, limits, version, responses):
        """Give the cluster that returned no records more time. An empty request keeps the other's session epoch in step."""
        for client, response in zip(self.sequence.clients, responses, strict=True):
            if _acquired(response):
                await client.call("ShareAcknowledge", request | {"topics": []}, self._target[1])
                continue
            late = await client.call("ShareFetch", request | limits | {"max_wait_ms": 5000}, self._target[1], version)
            if not errors_in(late) and _acquired(late):
                for partition in _partitions(response):
                    partition.update(records=_partitions(late)[0].records, acquired_records=_acquired(late))
                response["responses"] = response.responses or late.responses

    @step(5)
    async def acknowledge(self):
        await self._follow_partition()
        member_id = self.pick(*self._epochs or "a")
        await self._acknowledge(member_id, self.mostly(None, OPEN, CLOSE, CLOSE, 99))

    async def _acknowledge(self, member_id, epoch):
        """Without an epoch, it uses the session's next one."""
        is_renewal = self.chance(0.1)
        batches = await self._batches(member_id, (RENEW, ACCEPT) if is_renewal else (ACCEPT, RELEASE, RELEASE, REJECT))
        if epoch is None:
            epoch = self._epochs.get(member_id, 1)
        request = self._request(member_id, epoch, batches) | {"is_renew_ack": is_renewal}
        self._advance(member_id, epoch, await self.send("ShareAcknowledge", request, self._target[1], situations=_record_state_errors))

    @step(2)
    async def describe_offsets(self):
        request = {"groups": [{"group_id": self.sequence.group, "topics": None}]}
        situations = ["fetched partition has had records"] * (await self._log_offset(LATEST) > 0)
        await self.query("DescribeShareGroupOffsets", request, await self.sequence.coordinator(), situations=situations)
