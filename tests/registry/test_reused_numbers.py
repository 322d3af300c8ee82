"""A Protobuf field number cannot get another meaning, and a subject's other settings leave its compatibility level alone."""

import pytest

from tests.registry.asking import record


def proto(fields, name="Order"):
    return {"schemaType": "PROTOBUF", "schema": f'syntax = "proto3"; message {name} {{ {fields} }}'}


ID = "string id = 1;"
DROPPED = [f"{ID} string email = 2;", ID]
HISTORIES = {
    "another name after a gap": ([*DROPPED, f"{ID} string phone = 2;"], False),
    "another type after a gap": ([*DROPPED, f"{ID} int64 email = 2;"], False),
    "a gap of several versions": ([*DROPPED, f"{ID} bool paid = 3;", f"{ID} bool paid = 3; string phone = 2;"], False),
    "a lifted reservation": ([DROPPED[0], f"{ID} reserved 2;", f"{ID} string phone = 2;"], False),
    "a nested message": ([f"{ID} message Part {{ {fields} }}" for fields in (*DROPPED, f"{ID} string phone = 2;")], False),
    "swapped numbers": ([f"{ID} string email = 2; string phone = 3;", f"{ID} string phone = 2; string email = 3;"], False),
    "a number that passes to a remaining field": (
        [f"{ID} string email = 2; string phone = 7;", f"{ID} string phone = 2; reserved 3;"],
        False,
    ),
    "an enum constant": ([f"{ID} enum State {{ NEW = 0; {constant} }}" for constant in ("PAID = 1;", "", "REFUNDED = 1;")], False),
    "a new number": ([*DROPPED, f"{ID} string phone = 3;"], True),
    "a restored field": ([*DROPPED, f"{ID} string email = 2; bool paid = 3;"], True),
    "a rename": ([DROPPED[0], f"{ID} string mail = 2;"], True),
    "columns that are numbered by position": (
        [f"{ID} string email = 2; string phone = 3;", f"{ID} string phone = 2;", f"{ID} string phone = 2; string city = 3;"],
        True,
    ),
}


@pytest.mark.parametrize("case", HISTORIES)
def test_last_version_is_rejected_if_it_reuses_a_number(ask, subject, case):
    (*earlier, last), is_accepted = HISTORIES[case]
    for fields in earlier:
        assert ask(f"POST /subjects/{subject}/versions", proto(fields))[0] == 200
    _, check = ask(f"POST /compatibility/subjects/{subject}/versions/latest", proto(last))
    status, response = ask(f"POST /subjects/{subject}/versions", proto(last))
    assert (check["is_compatible"], status) == (is_accepted, 200 if is_accepted else 409)
    assert is_accepted or "FIELD_NUMBER_REUSED" in response["message"]


def test_number_of_a_soft_deleted_version_stays_in_use(ask, subject):
    for fields in DROPPED:
        ask(f"POST /subjects/{subject}/versions", proto(fields))
    ask(f"DELETE /subjects/{subject}/versions/1")
    assert ask.refusal(f"POST /subjects/{subject}/versions", proto(f"{ID} string phone = 2;")) == 409
    ask(f"DELETE /subjects/{subject}/versions/1?permanent=true")
    assert ask(f"POST /subjects/{subject}/versions", proto(f"{ID} string phone = 2;"))[0] == 200


@pytest.mark.parametrize(("level", "name"), [("NONE", "Order"), ("BACKWARD", "ConnectDefault1")])
def test_number_can_be_reused_without_checks_or_in_a_message_that_is_read_by_name(ask, subject, level, name):
    ask(f"PUT /config/{subject}", {"compatibility": level})
    for fields in (*DROPPED, f"{ID} string phone = 2;"):
        assert ask(f"POST /subjects/{subject}/versions", proto(fields, name))[0] == 200


@pytest.mark.parametrize("scope", ["", "/:.sales:"])
def test_other_setting_of_a_subject_keeps_the_inherited_level(ask, subject, scope):
    subject = scope.removeprefix("/") + subject
    ask(f"PUT /config{scope}", {"compatibility": "FULL_TRANSITIVE"})
    try:
        ask.register(subject, record("Order", id="int", note="string"))
        ask(f"PUT /config/{subject}", {"normalize": True})
        assert ask(f"GET /config/{subject}?defaultToGlobal=true")[1]["compatibilityLevel"] == "FULL_TRANSITIVE"
        without_note = '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}'
        assert ask.refusal(f"POST /subjects/{subject}/versions", {"schema": without_note}) == 409
        ask(f"PUT /config{scope}", {"compatibility": "NONE"})
        assert ask(f"POST /subjects/{subject}/versions", {"schema": without_note})[0] == 200
    finally:
        ask(f"DELETE /config{scope}")
