"""Compares the hand-written C modules with their Python equivalents, under AddressSanitizer and UndefinedBehaviorSanitizer.

python -m tests.system.fuzz.c_modules CASES [SEED]
"""

import os
import random
import subprocess
import sys
import sysconfig
import tempfile
from collections import Counter
from importlib import import_module
from pathlib import Path

import odradek
from odradek.net.file_reads import read_into_in_python
from odradek.records.builder import encode_batch
from odradek.records.header import HEADER_SIZE
from odradek.records.key_values import NotPlain
from odradek.records.record import Record
from odradek.records.record_survey import RecordSurvey
from tests.system.fuzz import avro_decoding, json_fields, tls_records

OPTIONS = ["-shared", "-fPIC", "-O1", "-g", "-Wall", "-Wextra", "-Werror", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"]
# Large enough that no delta makes a timestamp negative, which the survey would clamp.
BASE_TIMESTAMP = 1 << 58
# A TLS case takes two handshakes.
CASES_PER_TLS_CASE = 50
CASES_PER_JSON_CASE = 4
CASES_PER_AVRO_SCHEMA = 50
NOISE = (b"", b"\0", b"\1", b"\2", b"\x7f", b"\x80", b"\xff", b"\x80\0", b"\xfe\xff\xff\x7f", b"\xff" * 7 + b"\x7f", b"\xff" * 11)


def random_records(rng):
    def field():
        return rng.choice((None, b"", rng.randbytes(rng.choice((1, 3, 63, 64, 9_000 if rng.random() < 0.02 else 2)))))

    count = rng.choice((1, 1, 2, 5, 70 if rng.random() < 0.1 else 3))
    records = [
        Record(index, rng.getrandbits(rng.choice((1, 8, 41, 56))), field(), field(), [("h", field())] * rng.choice((0, 0, 1, 3)))
        for index in range(count)
    ]
    body = bytearray(encode_batch(records)[HEADER_SIZE:])
    for _ in range(rng.choice((0, 1, 1, 3))):
        position = rng.randrange(rng.choice((12, len(body) + 1)))
        noise = rng.choice((*NOISE, rng.randbytes(1)))
        body[position : position + rng.choice((len(noise), len(noise), 1, len(body)))] = noise
    return bytes(body), max(1, count + rng.choice((0,) * 9 + (-1, 1, 1 << 30)))


def scan_in_python(data, start, end, count):
    survey = RecordSurvey()
    survey.start(start, end, count, BASE_TIMESTAMP)
    try:
        survey.go_on(data, count)
    except NotPlain:
        return None
    return survey.min_timestamp - BASE_TIMESTAMP, survey.max_timestamp - BASE_TIMESTAMP, survey.has_null_key, survey.is_in_sequence


def compare_scan(rng, scan):
    body, count = random_records(rng)
    before, after = rng.choice(NOISE), rng.choice((b"", b"\0\0"))
    arguments = (before + body + after, len(before), len(before) + len(body), count)
    expected = scan_in_python(*arguments)
    assert scan(*arguments) == expected, arguments
    return "malformed" if expected is None else "valid"


def compare_reads(rng, read_into, descriptor):
    def number():
        return rng.randrange(110) if rng.random() < 0.97 else rng.choice((-1, 200, 1 << 62))

    def outcome(read):
        buffer = bytearray(200)
        try:
            return str(read(memoryview(buffer), reads)), buffer
        except (ValueError, OSError) as error:
            return type(error).__name__, buffer

    reads = [(descriptor if rng.random() < 0.98 else -1, number(), number(), number()) for _ in range(rng.randrange(5))]
    expected = outcome(read_into_in_python)
    assert outcome(read_into) == expected, reads
    return expected[0]


def compare(directory, cases, seed):
    sys.path.insert(0, directory)
    scan, read_into = import_module("_record_scan").scan, import_module("_file_reads").read_into
    json_fields.use_module(import_module("_json_fields"))
    rng, outcomes = random.Random(seed), Counter()
    with tempfile.TemporaryFile(buffering=0) as file:
        file.write(rng.randbytes(180))
        for _ in range(cases):
            outcomes.update([compare_scan(rng, scan), compare_reads(rng, read_into, file.fileno())])
    outcomes.update(json_fields.compare_json(rng) for _ in range(cases // CASES_PER_JSON_CASE))
    decode = import_module("_avro_decoding").decode
    for _ in range(cases // CASES_PER_AVRO_SCHEMA):
        outcomes.update(avro_decoding.compare_schema(rng, decode))
    assert outcomes["avro equal"] > outcomes["avro declined"]
    decryption = import_module("_tls_records")
    contexts = tls_records.new_contexts(directory)
    tls_records.check_handles(contexts, decryption)
    for _ in range(cases // CASES_PER_TLS_CASE):
        outcomes.update(tls_records.compare_decryption(rng, contexts, decryption))
    print(f"seed {seed}: no difference in {dict(outcomes)}")
    own_outcomes = {"valid", "malformed", "True", "False", "ValueError", "OSError"}
    assert set(outcomes) == {*own_outcomes, *tls_records.OUTCOMES, *json_fields.OUTCOMES, *avro_decoding.OUTCOMES}


def run_sanitized(cases, seed):
    """Build the modules, and compare them in a process that loads the sanitizer first. Returns its exit code."""
    runtime = subprocess.check_output(["gcc", "-print-file-name=libasan.so"], text=True).strip()
    environment = os.environ | {"LD_PRELOAD": runtime, "ASAN_OPTIONS": "detect_leaks=0", "PYTHONMALLOC": "malloc"}
    with tempfile.TemporaryDirectory() as directory:
        for source in Path(odradek.__file__).parent.glob("*/_*.c"):
            headers = sysconfig.get_path("include")
            subprocess.run(["gcc", *OPTIONS, "-isystem", headers, source, "-o", f"{directory}/{source.stem}.so"], check=True)
        program = f"from tests.system.fuzz.c_modules import compare; compare({directory!r}, {cases}, {seed})"
        return subprocess.run([sys.executable, "-c", program], env=environment, cwd=Path(__file__).parents[3]).returncode


if __name__ == "__main__":
    chosen = int(sys.argv[2]) if len(sys.argv) > 2 else random.randrange(1 << 32)
    print(f"seed {chosen}", flush=True)
    sys.exit(run_sanitized(int(sys.argv[1]), chosen))
