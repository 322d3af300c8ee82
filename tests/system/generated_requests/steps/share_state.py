"""The requests that brokers send to the share coordinator."""

from tests.system.generated_requests.messages import errors_in
from tests.system.generated_requests.sequence import Generator, step


def _record_states(response):
    batches = [it for topic in response.results or () for partition in topic.partitions for it in partition.state_batches or ()]
    return [(offset, it.delivery_state, it.delivery_count) for it in batches for offset in range(it.first_offset, it.last_offset + 1)]


class ShareState(Generator):
    async def set_up(self):
        self._state_epoch = self._leader_epoch = self._start_offset = 0
        await self.initialize()

    async def check_state(self):
        await self._call("ReadShareGroupStateSummary", {})

    async def _call(self, api, fields, *, is_valid=False):
        """The coordinator depends on the topic id, so each cluster's brokers are tried in turn."""
        topic_id, version = self.sequence.topic_id(self.sequence.topic_names[0]), self.version(api)
        topics = [{"topic_id": topic_id, "partitions": [{"partition": self.mostly(0, 9, -1)} | fields]}]
        request = {"group_id": f"{self.sequence.name}-state", "topics": topics}
        if not is_valid:
            request |= self.mostly({}, {"group_id": ""}, {"topics": []})

        async def call(client):
            for node in client.cluster.live:
                response = await client.call(api, request, node, version)
                if "NOT_COORDINATOR" not in errors_in(response):
                    break
            return response

        responses = await self.sequence.on_both(call)
        is_same = _record_states(responses[0]) == _record_states(responses[1])
        self.sequence.record(api, version, "any", request, responses, ["same record states"] * is_same)

    @step(1)
    async def initialize(self):
        self._state_epoch += 1
        fields = {"state_epoch": self.mostly(self._state_epoch, 0), "start_offset": self.pick(-1, self._start_offset)}
        await self._call("InitializeShareGroupState", fields)
        # As a leader does. Odradek rejects its writes until then.
        await self._call("ReadShareGroupState", {"partition": 0, "leader_epoch": self._leader_epoch}, is_valid=True)

    @step(3)
    async def read(self):
        self._leader_epoch += self.chance(0.2)
        await self._call("ReadShareGroupState", {"leader_epoch": self.mostly(self._leader_epoch, 0, -1)})

    @step(5)
    async def write(self):
        self._start_offset += self.pick(0, 0, 1, 3)
        first = self._start_offset + self.pick(0, 1, 4, 7)
        batch = {"first_offset": first, "last_offset": first + self.pick(0, 2, 5)}
        fields = {
            "state_epoch": self.mostly(self._state_epoch, 0, -1),
            "leader_epoch": self.mostly(self._leader_epoch, 0, -1),
            "start_offset": self.mostly(self._start_offset, -1),
            "delivery_complete_count": self.pick(0, 2),
            "state_batches": [batch | {"delivery_state": self.pick(0, 2, 4), "delivery_count": self.pick(1, 2)}],
        }
        await self._call("WriteShareGroupState", fields)

    @step(2)
    async def summarize(self):
        await self.check_state()

    @step(0.3)
    async def delete(self):
        await self._call("DeleteShareGroupState", {})
