"""Validates events, one JSON object per line, against the OpenAPI document: run.sh's check of event streams."""

import json
import sys

import jsonschema_rs


def main(document_path: str, events_path: str, endpoint: str, expected: str) -> None:
    with open(document_path, encoding="utf-8") as file:
        document = json.load(file)
    stream = document["paths"][f"/api/v1{endpoint}"]["get"]["responses"]["200"]["content"]["text/event-stream"]
    schema = {**stream["x-event-data"], "components": document["components"]}
    validator = jsonschema_rs.validator_for(schema)
    with open(events_path, encoding="utf-8") as file:
        events = [json.loads(line) for line in file if line.strip()]
    for event in events:
        validator.validate(event)
    names = {event["event"] for event in events}
    assert names == {"listening", expected}, names
    print(f"{len(events)} events as the document says")


if __name__ == "__main__":
    main(*sys.argv[1:])
