"""Runs parts of Django's own suite on SQLite and on a temporary node, and compares the outcomes.

    python compare.py [PART...]

It tests the Django that is installed, and downloads its tests into build/. It fails if a test fails
only on Stockade. The backend's features list those that must be skipped, by reason.
"""

import json
import os
import subprocess
import sys
import tarfile
import tempfile
from collections import defaultdict
from pathlib import Path

import django

PARTS = """basic queries lookup aggregation annotations expressions db_functions datetimes timezones
    bulk_create delete transactions schema migrations model_fields"""

HERE = Path(__file__).parent.absolute()
ROOT = HERE.parents[3]
TEMPORARY_NODE = ["node", ROOT / "tools/run.mjs", "src/cli/main.ts", "up", "--temporary", "--"]


def find_tests():
    """Only the source distribution has them."""
    sources = ROOT / "build" / f"django-{django.__version__}"
    if not sources.exists():
        sources.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=sources.parent) as directory:
            download = [sys.executable, "-m", "pip", "download", "-q", "--no-deps", "-d", directory]
            package = ["--no-binary", "django", f"django=={django.__version__}"]
            subprocess.run([*download, *package], check=True)
            with tarfile.open(Path(directory, f"{sources.name}.tar.gz")) as archive:
                archive.extractall(directory, filter="data")
            Path(directory, sources.name).rename(sources)
    return sources / "tests"


def run_suite(database, parts):
    """Returns the outcome of each test."""
    command = [sys.executable, find_tests() / "runtests.py", "--settings=suite_settings"]
    command += ["--parallel=1", "--noinput", *parts]
    with tempfile.TemporaryDirectory() as directory:
        report = Path(directory, "report.json")
        variables = {"PYTHONPATH": HERE, "SUITE_DATABASE": database, "SUITE_REPORT": report}
        prefix = TEMPORARY_NODE if database == "Stockade" else []
        subprocess.run([*prefix, *command], env={**os.environ, **variables})
        return json.loads(report.read_text())


def main(parts):
    expected = [name for name, one in run_suite("SQLite", parts).items() if one == "passed"]
    ours = run_suite("Stockade", parts)
    by_outcome = defaultdict(list)
    for name in expected:
        by_outcome[ours.get(name, "failed: it did not run")].append(name)
    count = len(by_outcome.pop("passed", []))
    for outcome, names in by_outcome.items():
        print(f"{len(names)} tests, {outcome}", *names, sep="\n  ")
    share = count / len(expected)
    print(f"Django {django.__version__}: {count} of {len(expected)} pass ({share:.1%})")
    return int(any(outcome.startswith("failed") for outcome in by_outcome))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] or PARTS.split()))
