"""Runs the suite with both dialects, and lists each test that only the built-in one passes.

It fails unless the reason of each is a difference that docs/guides/python.md has.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from pathlib import Path
from xml.etree import ElementTree

#: Most skips have their reasons in features.py. These recognize the rest by a message or a name.
DOCUMENTED_FAILURES = {
    "test_schema": "documented: there is no ATTACH",
    "SameNamedSchemaTableTest": "documented: there is no ATTACH",
}


def run_suite(url, directory):
    """Returns the outcome and the message of each test."""
    report = Path(directory, "report.xml")
    command = [sys.executable, "-m", "pytest", "--dburi", url, "--junitxml", report, "--tb=line"]
    subprocess.run(command, cwd=directory, capture_output=True)
    results = {}
    for case in ElementTree.parse(report).iter("testcase"):
        suite = re.sub(r"_sqlite\+.*", "", case.get("classname"))
        name = f"{suite}.{case.get('name')}"
        results[name] = (case[0].tag, case[0].get("message")) if len(case) else ("passed", "")
    report.unlink()
    print(url.partition(":")[0], dict(Counter(outcome for outcome, _ in results.values())))
    return results


def reason_of(name, outcome, message):
    if outcome == "skipped" and (reason := re.search(r"documented: [\w ]+", message)):
        return reason[0]
    reasons = (reason for text, reason in DOCUMENTED_FAILURES.items() if text in name + message)
    return next(reasons, f"{outcome}: {message[:200]}")


def main():
    host = os.environ["DATABASE_URLS"].removeprefix("https://")
    login = f":{os.environ['DATABASE_TOKEN']}@{host}?ca={os.environ['DATABASE_CA']}"
    with tempfile.TemporaryDirectory() as directory:
        shutil.copytree(Path(__file__).parent, directory, dirs_exist_ok=True)
        built_in = run_suite("sqlite:///suite.db", directory)
        # The suite is written for `sqlite3`, where foreign keys are off.
        ours = run_suite(f"sqlite+stockade://{login}&foreign_keys=false", directory)
    by_reason = defaultdict(list)
    for name, (outcome, _) in built_in.items():
        # The suite leaves out a class whose requirements are not met.
        own = ours.get(name, ("missing", ""))
        if outcome == "passed" and own[0] != "passed":
            by_reason[reason_of(name, *own)].append(name)
    for reason, names in by_reason.items():
        print(f"{len(names)} tests, {reason}", *names, sep="\n  ")
    has_run = any(outcome == "passed" for outcome, _ in built_in.values())
    return 0 if has_run and all(reason.startswith("documented") for reason in by_reason) else 1


if __name__ == "__main__":
    sys.exit(main())
