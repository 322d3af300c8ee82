"""Dynamic configs. The names and types come from Kafka's DescribeConfigs response."""

from tests.system.generated_requests.sequence import Generator, step

TOPIC, BROKER, CLIENT_METRICS, GROUP = 2, 4, 16, 32
SET, DELETE, APPEND, SUBTRACT = range(4)
NUMBERS = ("-2", "-1", "0", "1", "2", "5", "100", "5000", "15000", "50000", "2000000", "2147483647", "2147483648", " 7 ", "+3")
WORDS = ("gzip", "producer", "LogAppendTime", "earliest", "LATEST", "by_duration:PT1H", "by_duration:-PT1H", "read_committed")
LISTS = ("compact", "delete", "compact, delete", "delete,delete", "", "*", "0:1", "0:1,1:2", "client_id=a.*", "a,,b")
# By DescribeConfigs' config type.
VALUES = {1: ("true", "false", "TRUE"), 2: WORDS, 3: NUMBERS, 5: NUMBERS, 6: ("0", "0.5", "1", "1.5", "1e-4"), 7: LISTS}
BROKER_CONFIGS = (
    "log.retention.ms",
    "message.max.bytes",
    "compression.type",
    "min.insync.replicas",
    "log.cleanup.policy",
    "num.partitions",
)


async def set_config(sequence, resource_type, resource_name, name, value):
    resource = {"resource_type": resource_type, "resource_name": resource_name, "configs": [{"name": name, "value": value}]}
    await sequence.send("IncrementalAlterConfigs", {"resources": [resource]})


def _repeats_policy(config):
    """Kafka appends a padded policy although the list has it, which is `delete` by default."""
    if config["name"] != "log.cleanup.policy":
        return False
    return config["value"] == "delete,delete" or (config["value"], config.get("config_operation")) == ("compact, delete", APPEND)


class Configs(Generator):
    async def set_up(self):
        sequence = self.sequence
        self._names = {TOPIC: sequence.topic_names[1], GROUP: f"{sequence.name}-configured", CLIENT_METRICS: f"{sequence.name}-metrics"}
        self._configs = {}
        for kind, name in (self._names | {BROKER: str(sequence.cluster.live[0])}).items():
            resource = {
                "resource_type": kind,
                "resource_name": name,
                "configuration_keys": list(BROKER_CONFIGS) if kind == BROKER else None,
            }
            self._configs[kind] = (await sequence.clients[0].call("DescribeConfigs", {"resources": [resource]})).results[0].configs

    async def check_state(self):
        resources = [{"resource_type": kind, "resource_name": name, "configuration_keys": None} for kind, name in self._names.items()]
        await self.query("DescribeConfigs", {"resources": resources})

    def _resource(self):
        kind = self.pick(TOPIC, TOPIC, TOPIC, GROUP, GROUP, CLIENT_METRICS, BROKER)
        name = self.pick("", "1") if kind == BROKER else self.mostly(self._names[kind], "", f"{self.sequence.name}-missing")
        return kind, {"resource_type": kind, "resource_name": name}

    @step(6)
    async def alter(self):
        kind, resource = self._resource()
        api, configs = self.pick("AlterConfigs", "IncrementalAlterConfigs", "IncrementalAlterConfigs"), []
        for known in self.some(self._configs[kind], self.pick(1, 1, 2)):
            value = self.mostly(self.pick(known.value, *self.some(VALUES[known.config_type], 3)), "", "x", None)
            configs.append({"name": self.mostly(known.name, "unknown"), "value": value})
            if api == "IncrementalAlterConfigs":
                operations = (SET, DELETE, APPEND, SUBTRACT) if known.config_type == 7 else (SET, SET, SET, DELETE)
                configs[-1]["config_operation"] = self.mostly(self.pick(*operations), APPEND)
        resources = [resource | {"configs": configs * self.mostly(1, 0, 2)}]
        # Kafka never responds to an AlterConfigs request that repeats a resource.
        if api == "IncrementalAlterConfigs":
            resources *= self.mostly(1, 2)
        # Broker configs affect all sequences, so only the cluster events change them.
        is_query = kind == BROKER or self.chance(0.4)
        # Kafka's controller accepts a padded number, and can then fail on it when a broker registers.
        is_query |= any(config["value"] == " 7 " for config in configs)
        # If min.insync.replicas changes, Kafka never elects a leader for an offline partition again.
        is_query |= any(it.leader_id < 0 for it in self.sequence.partitions_of(resource["resource_name"]))
        situations = ["repeated policy"] * any(map(_repeats_policy, configs))
        situations += ["dead letter topic"] * any(config["name"] == "errors.deadletterqueue.topic.name" for config in configs)
        situations += ["copied records"] * any(config["name"] == "errors.deadletterqueue.copy.record.enable" for config in configs)
        await self.send(api, {"resources": resources, "validate_only": is_query}, situations=situations, is_query=is_query)
        if not is_query:
            await self._describe(resource, [config["name"] for config in configs])

    @step(2)
    async def describe(self):
        kind, resource = self._resource()
        await self._describe(resource, [config.name for config in self.some(self._configs[kind], 4)])

    async def _describe(self, resource, keys):
        flags = {"include_synonyms": self.chance(0.5), "include_documentation": self.chance(0.2)}
        await self.query("DescribeConfigs", {"resources": [resource | {"configuration_keys": keys}], **flags})

    @step(0.4)
    async def list_resources(self):
        request = {"resource_types": self.mostly(self.some(self._names), [], [3])}
        await self.query("ListConfigResources", request, view=self.sequence.only_own("config_resources", "resource_name"))
