"""Checks the claims of docs/reference/connectors-kafka.md against Apache Kafka, with librdkafka and Java's client at the other end.

run.sh starts it. All servers listen on loopback addresses. Each case has its own RaftMQ and topics. After a failure, the logs are kept.
"""

import argparse
import importlib
import os
import shutil
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from kafka_brokers import (
    Kafka,
)
from kafka_trial import CASES, Trial

# Importing a module registers its cases.
for subject in ("records", "connections", "topics", "groups", "failures", "switch"):
    importlib.import_module(f"cases_{subject}")


def try_case(kafka: Kafka, name: str) -> str:
    chosen, trial, began = CASES[name], Trial(kafka, name), time.monotonic()
    if kafka.version < chosen.since:
        return "skipped"
    try:
        with trial:
            kafka.start(*set(kafka.ids) - set(kafka.processes))
            trial.begin(chosen.nodes)
            chosen.body(trial)
        verdict = "passed" if trial.is_good else "FAILED"
    except Exception as error:
        trial.expect(False, repr(error))
        verdict = "FAILED"
    print("\n".join([f"{verdict} {trial.id} ({time.monotonic() - began:.0f} s)", *trial.notes]), flush=True)
    return verdict


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, epilog=" ".join(CASES), formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("jars", type=Path)
    parser.add_argument("cases", nargs="*", help="cases or groups; by default all")
    parser.add_argument("--zookeeper", action="store_true", help="instead of KRaft; for Kafka before 4.0")
    parser.add_argument("--requests", action="store_true", help="let Kafka log each request with its answer, and keep the logs")
    parser.add_argument("--jobs", type=int, default=4, help="cases at a time, with one broker")
    options = parser.parse_intermixed_args()
    if unknown := set(options.cases) - set(CASES) - {it.group for it in CASES.values()}:
        parser.error(f"no such case: {', '.join(unknown)}")
    if "RAFTMQ" not in os.environ or not any(options.jars.glob("kafka-clients-*.jar")):
        parser.error("RAFTMQ must name the program, and JARS a folder with Kafka's jars")
    chosen = [name for name, it in CASES.items() if not options.cases or {name, it.group} & set(options.cases)]
    folder, verdicts = Path(tempfile.mkdtemp(prefix="apache-kafka-")), list[str]()
    for brokers, jobs in ((1, options.jobs), (3, 1)):
        if names := [name for name in chosen if (CASES[name].group == "three") == (brokers == 3)]:
            with closing(Kafka(folder / f"{brokers}-brokers", brokers, options)) as kafka, ThreadPoolExecutor(jobs) as pool:
                kafka.begin()
                verdicts += pool.map(try_case, [kafka] * len(names), names)
    failures = verdicts.count("FAILED")
    if failures or options.requests:
        print(f"The logs are in {folder}")
    else:
        shutil.rmtree(folder)
    print(f"{verdicts.count('passed')} passed, {failures} failed, {verdicts.count('skipped')} skipped")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
