"""ACLs and their enforcement, client quotas and SCRAM credentials."""

from odradek.security.acl import AclOperation
from tests.system.generated_requests.connections import USER
from tests.system.generated_requests.messages import errors_in
from tests.system.generated_requests.sequence import Generator, step

ANY = 1
TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID, DELEGATION_TOKEN, USER_RESOURCE = range(2, 8)
MATCH, LITERAL, PREFIXED = 2, 3, 4
DENY, ALLOW = 2, 3
LOOPBACK_RANGES = ("127.0.0.0/8", "127.0.0.1/32", "127.0.0.9/24", "127.000.0.0/31", "0.0.0.0/0")
OTHER_RANGES = ("10.0.0.0/8", "127.0.0.2/31", "2001:db8::/32", "::/0")
MALFORMED_RANGES = ("10.0.0.0/33", "10.0.0/8", "10.0.0.256/8", "10.0.0.0/", "/8", "10.0.0.0/255.0.0.0", "host/8", "::1/129", "::g/8")
ANY_ACL = {
    **dict.fromkeys(("resource_type_filter", "pattern_type_filter", "operation", "permission_type"), ANY),
    **dict.fromkeys(("resource_name_filter", "principal_filter", "host_filter")),
}


class Acls(Generator):
    """Manages the ACLs of a principal that never connects."""

    async def check_state(self):
        await self.query("DescribeAcls", ANY_ACL | {"principal_filter": f"User:{self.sequence.name}"})

    def _name(self):
        return self.mostly(self.pick("a", "ab", "*", "é"), "", "kafka-cluster")

    def _filter(self):
        narrow = {
            "resource_type_filter": self.pick(TOPIC, GROUP, CLUSTER),
            "resource_name_filter": self._name(),
            "host_filter": self.pick("*", "127.0.0.1", LOOPBACK_RANGES[0]),
            "operation": self.pick(2, 3, 4),
            "permission_type": self.pick(DENY, ALLOW),
        }
        own = {"principal_filter": f"User:{self.sequence.name}", "pattern_type_filter": self.pick(ANY, MATCH, LITERAL, PREFIXED)}
        return ANY_ACL | own | dict(self.some(narrow.items()))

    @step(3)
    async def create(self):
        creations = [
            {
                "resource_type": self.mostly(self.pick(TOPIC, GROUP, TRANSACTIONAL_ID), CLUSTER, DELEGATION_TOKEN, USER_RESOURCE),
                "resource_name": self._name(),
                "resource_pattern_type": self.pick(LITERAL, PREFIXED),
                "principal": self.mostly(f"User:{self.sequence.name}", "nobody", ""),
                "host": self.mostly(self.pick("*", "127.0.0.1", *LOOPBACK_RANGES, *OTHER_RANGES), "", *MALFORMED_RANGES),
                "operation": self.mostly(self.pick(2, 3, 4), *range(5, 16)),
                "permission_type": self.pick(DENY, ALLOW),
            }
            for _ in range(self.pick(1, 2, 3))
        ]
        await self.send("CreateAcls", {"creations": creations * self.mostly(1, 2)})

    @step(3)
    async def describe(self):
        await self.query("DescribeAcls", self._filter())

    @step(1)
    async def delete(self):
        await self.send("DeleteAcls", {"filters": [self._filter() for _ in range(self.pick(1, 2))]})


class Permissions(Generator):
    """Makes the sequence send its requests as an ordinary user, whose ACLs change."""

    async def set_up(self):
        self.sequence.situations.add("ordinary user")
        await self._grant({})

    @step(1)
    async def change(self):
        operations = [AclOperation[name] for name in ("READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE", "ALTER_CONFIGS")]
        await self._grant({self.pick(TOPIC, TOPIC, GROUP, TRANSACTIONAL_ID): self.some(operations, 4)[1:]})

    async def _grant(self, limited):
        prefix, topic = f"{self.sequence.name}-", self.sequence.topic_names[1]
        grants = [(kind, prefix, it, ALLOW) for kind in (TOPIC, GROUP, TRANSACTIONAL_ID) for it in limited.get(kind, [AclOperation.ALL])]
        if limited and self.chance(0.3):
            grants.append((TOPIC, topic, self.pick(AclOperation.ALL, AclOperation.READ, AclOperation.DESCRIBE), DENY))
        common = {"resource_pattern_type": PREFIXED, "principal": f"User:{USER}"}
        creations = [
            {"resource_type": kind, "resource_name": name, "operation": operation, "permission_type": permission}
            | common
            | {"host": self.mostly(self.pick("*", *LOOPBACK_RANGES), *OTHER_RANGES)}
            for kind, name, operation, permission in grants
        ]
        self.sequence.listener = "PLAINTEXT"
        await self.send("DeleteAcls", {"filters": [ANY_ACL | {"resource_name_filter": name} for name in (prefix, topic)]})
        await self.send("CreateAcls", {"creations": creations})
        self.sequence.listener = "USERS"


class Quotas(Generator):
    """Manages the quotas and credentials of users that never connect."""

    async def set_up(self):
        # The (user, mechanism) of each acknowledged credential.
        self._credentials = set()

    async def after_event(self):
        def situations(_, odradek):
            found = {(user.user, it.mechanism) for user in odradek.results for it in user.credential_infos}
            return ["exactly the acknowledged credentials"] * (found == self._credentials)

        for node in self.sequence.cluster.live:
            await self.query("DescribeUserScramCredentials", {"users": [{"name": it} for it in self._names()]}, node, situations=situations)

    async def check_state(self):
        await self.query("DescribeClientQuotas", {}, view=self.sequence.only_own("entries", "entity"))

    def _names(self):
        return [f"{self.sequence.name}-{it}" for it in ("a", "é /*")]

    def _name(self):
        return self.pick(*self._names())

    @step(4)
    async def alter_quotas(self):
        first, second = self.pick(("user", "client-id"), ("client-id", "user"))
        entity = [{"entity_type": self.mostly(first, "unknown", ""), "entity_name": self._name()}]
        if self.chance(0.4):
            entity.append({"entity_type": self.mostly(second, "unknown"), "entity_name": self.mostly(self.pick(None, self._name()), "")})
        keys = self.some(("producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"))
        operations = [
            {"key": key, "value": self.mostly(self.pick(1.0, 1e6), 0.0, -1.0, 1.5, 1e30), "remove": self.chance(0.25)}
            for key in self.mostly(keys, [], keys * 2, ["connection_creation_rate"], ["unknown"])
        ]
        entries = [{"entity": self.mostly(entity, []), "ops": operations}] * self.mostly(1, 2)
        await self.send("AlterClientQuotas", {"entries": entries, "validate_only": self.chance(0.1)})

    @step(3)
    async def describe_quotas(self):
        components = []
        for kind in self.mostly(self.some(("user", "client-id")), ["user", "ip"], ["user", "user"], ["unknown"], [""]):
            match_type = self.mostly(self.pick(0, 0, 1, 2), 3)
            components.append(
                {"entity_type": kind, "match_type": match_type, "match": self.mostly(None if match_type else self._name(), None, "x")}
            )
        request = {"components": components, "strict": self.chance(0.5)}
        await self.query("DescribeClientQuotas", request, view=self.sequence.only_own("entries", "entity"))

    @step(2)
    async def alter_credentials(self):
        credential = {"name": self.mostly(self._name(), ""), "mechanism": self.mostly(self.pick(1, 2), 0, 3)}
        upsertion = credential | {"iterations": self.mostly(4096, 4095, 16384, 16385), "salt": b"salt", "salted_password": bytes(32)}
        upsert, delete = {"upsertions": [upsertion]}, {"deletions": [credential]}
        request = self.mostly(self.pick(upsert, upsert, delete), upsert | delete)
        if not errors_in(await self.send("AlterUserScramCredentials", request)):
            (self._credentials.add if request is upsert else self._credentials.discard)(tuple(credential.values()))

    @step(1)
    async def describe_credentials(self):
        await self.query("DescribeUserScramCredentials", {"users": [{"name": self._name()} for _ in range(self.pick(1, 1, 2))]})
