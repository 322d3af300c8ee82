"""Every value and error that a package exports survives `pickle` and `copy`. A new export is tested unless it is listed in `HANDLES`."""

import copy
import enum
import importlib
import inspect
import pickle
import re
import sys
import uuid

import pytest

from odradek.client import BrokerError, ConsumedBatch, ConsumerRecord, ErrorCode, Header, Misuse, RecordMetadata, TopicPartition
from odradek.streams import serdes
from odradek.testing import Group
from tools.generate_reference import PACKAGES

# These hold connections, threads or a topology, or are interfaces for the application to implement.
HANDLES = """
    Admin AdminClient BlockDelivery Connector Consumer ConsumerHistory Delivery Interceptor PartitionAssignor Producer RecordDeserializer
    RecordSerializer ShareConsumer StreamsGroupMember Worker
    AvroSerde ChangeSerde FrameSerializer JsonSchemaSerde ProtobufSerde RegistryClient
    GlobalTable KeyValueStore Processor ProcessorContext Serde SessionStore Stream Streams Table ValueTransformer VersionedStore WindowStore
    Connection Result Subscription SinkConnector SinkContext SourceConnector SourceContext
    Fault Faults Kafka KafkaCluster KafkaContainer Progress
"""
PARTITION = TopicPartition("orders", 1)
RECORD = ConsumerRecord("orders", 1, 7, 1_000, b"anna", {"cups": 2}, (Header("trace", b"1"),))
# A compiled class has no annotations to build an example from.
COMPILED = {ConsumerRecord: RECORD, RecordMetadata: RecordMetadata("orders", 1, 7, 1_000)}
# Arguments by annotation. One that names another class is built from that class's constructor.
ARGUMENTS = {
    r"str|(Key|Value)(OrBytes)?|[KVT]|RowT|Any|object|TypeName": "string",
    r"int|float|float \| str": 3,
    r"Operation": "insert",
    r"list\[(str|RowT)\]": ["string"],
    r"list\[Update\[RowT\]\]": [],
    r"bool": True,
    r"bytes|Uuid": bytes(range(16)),
    r"UUID": uuid.UUID(int=7),
    r"(Base)?Exception": ValueError("no tea"),
    r"ConsumerRecord|RawRecord": RECORD,
    r"Iterable\[ConsumerRecord.*": [RECORD],
    r"(Iterable|Sequence|Collection)\[int\]": [1, 2],
    r"Literal\[.create.*": "create",
    r"tuple\[(str|PlannedChange), \.\.\.\]": (),
    r"tuple\[tuple\[.*TopologyNode.*": (),
    r"frozenset\[str\]": frozenset({"orders"}),
    r"Mapping\[TopicPartition, BrokerError\]": {PARTITION: BrokerError(ErrorCode.NOT_LEADER_OR_FOLLOWER)},
    r"Mapping\[.*": {"name": "text"},
    r"Sequence\[Header\]": RECORD.headers,
    r"Addresses": lambda: ["127.0.0.1:1"],
}
COPIERS = [copy.copy, copy.deepcopy, lambda value: pickle.loads(pickle.dumps(value))]


def exported_classes():
    for package in PACKAGES:
        module = importlib.import_module(f"odradek.{package}")
        for name in module.__all__:
            exported = getattr(module, name)
            if type(exported) is not type(dict[str, str]) and inspect.isclass(exported) and name not in HANDLES.split():
                yield pytest.param(exported, id=f"{package}.{name}")


def example_of(cls):
    if cls is Group:
        # Its ID has two keywords, so no parameter is required.
        return Group("readers", lambda: ["127.0.0.1:1"])
    if issubclass(cls, enum.Enum):
        return next(iter(cls))
    if cls in COMPILED:
        return COMPILED[cls]
    constructor = cls.__init__ if inspect.isfunction(cls.__init__) else cls.__new__
    if not inspect.isfunction(constructor):
        return cls("message")
    parameters = list(inspect.signature(constructor).parameters.values())[1:]
    owner = next(base for base in cls.__mro__ if constructor.__name__ in vars(base))
    required = [parameter for parameter in parameters if parameter.default is parameter.empty]
    return cls(**{parameter.name: argument_for(parameter.annotation, sys.modules[owner.__module__]) for parameter in required})


def argument_for(annotation, module):
    text = getattr(annotation, "__forward_arg__", annotation)
    if text is inspect.Parameter.empty:
        return 3
    text = str(getattr(text, "__name__", text)).removesuffix(" | None")
    for pattern, argument in ARGUMENTS.items():
        if re.fullmatch(pattern, text):
            return argument
    assert hasattr(module, text), f"add an example of {text} to ARGUMENTS"
    return example_of(getattr(module, text))


def state_of(value):
    """A comparable description, because errors and some records have no `__eq__`."""
    if isinstance(value, BaseException):
        return type(value), str(value), state_of(value.args), state_of(vars(value))
    if isinstance(value, dict):
        return {key: state_of(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return type(value), [state_of(item) for item in value]
    if type(value).__eq__ is object.__eq__ and not callable(value) and not isinstance(value, enum.Enum):
        members = {name: getattr(value, name) for name in dir(value) if name[0] != "_"}
        return type(value), {name: state_of(member) for name, member in members.items() if not callable(member)}
    return type(value), value


@pytest.mark.parametrize("cls", list(exported_classes()))
def test_exported_value_or_error_survives(cls):
    original = example_of(cls)
    if isinstance(original, BaseException):
        original.add_note("while billing")
    for copier in COPIERS:
        assert state_of(copier(original)) == state_of(original)


@pytest.mark.parametrize("name", [name for name in serdes.__all__ if name.isupper()])
def test_primitive_serde_keeps_its_identity(name):
    assert all(copier(getattr(serdes, name)) is getattr(serdes, name) for copier in COPIERS)


def test_copying_a_transaction_s_records_does_not_count_as_processing_them():
    batch = ConsumedBatch([RECORD, RECORD])
    next(iter(batch))
    pickle.dumps(batch)
    with pytest.raises(Misuse, match="left its loop"):
        batch.check_processed()
