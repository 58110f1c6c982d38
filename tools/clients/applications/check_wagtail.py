"""Starts Wagtail's site as a new user would, and publishes pages while two leaders are killed.

Arguments: the directory of a cluster that `stockade up` runs. It drops all tables of that cluster.
"""

import contextlib
import itertools
import json
import os
import re
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import stockadedb

GUIDE = Path(__file__).absolute().parents[3] / "docs/guides/django.md"
CLUSTER = Path(sys.argv[1]).absolute()
EDITOR_COUNT = 2
HOME_PAGE_ID = 3

WRITES_OF_PAGES = """
    SELECT slug, live,
        (SELECT count(*) FROM wagtailcore_revision WHERE object_id = CAST(page.id AS TEXT)),
        (SELECT count(*) FROM wagtailcore_pagelogentry
            WHERE page_id = page.id AND action = 'wagtail.publish')
    FROM wagtailcore_page AS page WHERE slug GLOB 'page-*'"""


def read_cluster():
    return json.loads((CLUSTER / "cluster.json").read_text())


def eventually(condition):
    deadline = time.monotonic() + 180
    while not (result := condition()):
        assert time.monotonic() < deadline, condition
        time.sleep(0.1)
    return result


def nodes_that_pass(path):
    cluster = read_cluster()
    context = ssl.create_default_context(cafile=cluster["ca"])
    passing = []
    for node in cluster["nodes"]:
        with contextlib.suppress(OSError):
            urllib.request.urlopen(node["url"] + path, timeout=10, context=context).close()
            passing.append(node)
    return passing


def create_site():
    """Only DATABASES changes, to the guide's."""
    subprocess.run([Path(sys.executable).with_name("wagtail"), "start", "mysite", "."], check=True)
    with open("mysite/settings/base.py", "a") as settings:
        settings.write(re.search(r"(?ms)^```python\n(.*?)^```", GUIDE.read_text())[1])
    os.environ["DJANGO_SUPERUSER_PASSWORD"] = "only for this check"
    for command in "migrate -v0", "createsuperuser --noinput --username ada --email a@example.com":
        subprocess.run([sys.executable, "manage.py", *command.split()], check=True)


class Editor:
    """A browser that has logged in to the admin."""

    def __init__(self, origin):
        self.origin = origin
        self.opener = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())
        password = os.environ["DJANGO_SUPERUSER_PASSWORD"]
        self.submit("/admin/login/", {"username": "ada", "password": password, "next": "/admin/"})

    def open(self, path, body=None):
        with self.opener.open(self.origin + path, body, 180) as response:
            return response.url, response.read().decode()

    def submit(self, path, fields):
        token = re.search(r'name="csrfmiddlewaretoken" value="(\w+)"', self.open(path)[1])[1]
        body = urllib.parse.urlencode({**fields, "csrfmiddlewaretoken": token}).encode()
        url, _ = self.open(path, body)
        assert not url.endswith(path), f"the form of {path} was refused"

    def publish(self, parent_id, slug):
        fields = {"title": slug, "slug": slug, "action-publish": "action-publish"}
        fields |= {"comments-TOTAL_FORMS": 0, "comments-INITIAL_FORMS": 0}
        self.submit(f"/admin/pages/add/home/homepage/{parent_id}/", fields)


def publish_through_two_kills(origin, db):
    """Returns the slugs of the pages that were published, and of those that got an error."""
    published, failed, is_done = [], [], threading.Event()

    def keep_publishing(number):
        # Each has a parent of its own, because Wagtail's tree does not take turns by itself.
        editor, section = Editor(origin), f"section-{number}"
        with first_pages:
            editor.publish(HOME_PAGE_ID, section)
        assert section in editor.open(f"/{section}/")[1]
        assert section in editor.open("/search/?query=section")[1]
        [(parent,)] = db().execute("SELECT id FROM wagtailcore_page WHERE slug = ?", [section])
        for count in itertools.takewhile(lambda _: not is_done.is_set(), itertools.count()):
            try:
                editor.publish(parent, slug := f"page-{number}-{count}")
                published.append(slug)
            except urllib.error.HTTPError as error:
                # With DEBUG, the page of an error names its cause.
                assert error.code == 500 and b"Nothing of this transaction" in error.read(), error
                failed.append(slug)

    def wait_for_progress():
        goal = len(published) + 2 * EDITOR_COUNT
        eventually(lambda: len(published) >= goal or any(one.done() for one in editors))

    first_pages = threading.Lock()
    with ThreadPoolExecutor(EDITOR_COUNT) as threads:
        editors = [threads.submit(keep_publishing, number) for number in range(EDITOR_COUNT)]
        try:
            for _ in range(2):
                wait_for_progress()
                eventually(lambda: len(nodes_that_pass("/readyz")) == 3)
                leader = eventually(lambda: nodes_that_pass("/readyz?leader"))[0]
                os.kill(leader["pid"], signal.SIGKILL)
            wait_for_progress()
        finally:
            is_done.set()
        for editor in editors:
            editor.result()
    return published, failed


def main():
    cluster = read_cluster()
    login = {
        "urls": ",".join(node["url"] for node in cluster["nodes"]),
        "token": (CLUSTER / "application.token").read_text().strip(),
        "ca": cluster["ca"],
    }
    os.environ.update({f"DATABASE_{name.upper()}": value for name, value in login.items()})
    db = stockadedb.connect(**login, foreign_keys=False)
    tables = "SELECT name FROM pragma_table_list WHERE type IN ('table', 'virtual')"
    for (name,) in db.execute(f"{tables} AND name NOT GLOB 'sqlite_*'"):
        db.execute(f'DROP TABLE "{name}"')
    create_site()
    listener = socket.create_server(("127.0.0.1", 0))
    origin = f"http://127.0.0.1:{listener.getsockname()[1]}"
    options = f"mysite.wsgi -b fd://{listener.fileno()} -w 2 --timeout 180 --log-level warning"
    command = [sys.executable, "-m", "gunicorn", *options.split()]
    with listener, subprocess.Popen(command, pass_fds=[listener.fileno()]) as server:
        try:
            published, failed = publish_through_two_kills(
                origin, lambda: stockadedb.connect(**login)
            )
        finally:
            server.terminate()
    pages = db.execute(WRITES_OF_PAGES).fetchall()
    assert max(Counter(slug for slug, *_ in pages).values()) == 1, pages
    # A request has several transactions, so one that failed may have left a part of its writes.
    assert all(max(counts) <= 1 for _, *counts in pages), pages
    complete = {slug for slug, *counts in pages if counts == [1, 1, 1]}
    assert set(published) <= complete, pages
    assert {slug for slug, *_ in pages} <= {*published, *failed}, pages
    print(f"wagtail: {len(published)} pages published, and {len(failed)} lost transactions")
    eventually(lambda: len(nodes_that_pass("/readyz")) == 3)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        main()
