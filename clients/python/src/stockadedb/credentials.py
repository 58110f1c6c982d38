"""The token and the TLS context of a connection, which may change while the application runs."""

import codecs
import contextlib
import logging
import os
import pathlib
import re
import ssl
import stat
import tempfile
import weakref
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from .process import Stopwatch, process_identity

Path = str | os.PathLike[str]

#: Files that could not be loaded are tried again this often, even if they have not changed.
_RELOAD_SECONDS = 10

_UTF16_MARKS = codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE

_logger = logging.getLogger("stockadedb")


@dataclass(frozen=True)
class Credential:
    """What identifies the user of a request."""

    #: It has the CAs to trust, and the client certificate if there is one.
    context: ssl.SSLContext
    token: str | None = field(repr=False)


class Login(NamedTuple):
    """The arguments of `Connection` that have these names."""

    token: str | Callable[[], str] | None
    token_file: Path | None
    ca: Path | None
    cert: Path | None
    key: Path | None

    def __repr__(self) -> str:
        """A report of an error may show the local variables."""
        return "Login(...)"


class Credentials:
    """Follows a token function, and the files. See `Connection` for the errors."""

    def __init__(self, login: Login) -> None:
        token, token_file, ca, cert, key = login
        if token is not None and token_file is not None:
            raise ValueError("Give either `token` or `token_file`, and not both")
        if key is not None and cert is None:
            raise ValueError("A client certificate needs `cert` as well as `key`")
        self._token_function = token if callable(token) else None
        self._token = None if token is None or callable(token) else _token_from(token)
        paths = (
            _absolute("token_file", token_file),
            _absolute("ca", ca),
            _absolute("cert", cert),
            _absolute("key", key),
        )
        self._files = _files_in_use[paths] = _files_in_use.get(paths) or _Files(*paths)

    def current(self) -> Credential:
        """Raises what the token function does, and ValueError if that returns no token."""
        if self._token_function is not None:
            self._token = _token_from(self._token_function())
        token = self._token or self._files.current_token()
        return Credential(self._files.current_context(), token)


class _Files:
    """The content of a token file and of the files for TLS.

    A renewal is seldom atomic: a file may be empty for a moment, or a key may not match its
    certificate yet. So while the files are unusable, their last usable content stays in use.
    """

    def __init__(
        self, token_file: str | None, ca: str | None, cert: str | None, key: str | None
    ) -> None:
        self._token_file = token_file
        self._token = None if token_file is None else _read_token(token_file)
        self._tls_files = ca, cert, key
        #: One value, so that threads cannot pair a version with the context of another.
        self._loaded = self._tls_version(), _tls_context(*self._tls_files)
        self._since_failure: Stopwatch | None = None

    def current_token(self) -> str | None:
        if self._token_file is not None:
            try:
                self._token = _read_token(self._token_file)
            except (OSError, ValueError) as error:
                _logger.info("Keeping the last token, because its file is unusable: %s", error)
        return self._token

    def current_context(self) -> ssl.SSLContext:
        loaded_version, context = self._loaded
        version, since_failure = self._tls_version(), self._since_failure
        is_due = since_failure is not None and since_failure.seconds > _RELOAD_SECONDS
        if version == loaded_version and not is_due:
            return context
        try:
            context, self._since_failure = _tls_context(*self._tls_files), None
        except OSError as error:
            self._since_failure = Stopwatch()
            _logger.info("Keeping the last certificates, because a file is unusable: %s", error)
        self._loaded = version, context
        return context

    def _tls_version(self) -> object:
        """Changes with any of the files, and with a fork.

        gevent replaces `ssl.SSLContext` in a forked worker. The sockets of an older context would
        block all of that worker's requests, or fail.
        """
        return process_identity(), [_version_of(path) for path in self._tls_files if path]


#: Connections with the same files share them, because a pool may connect during a renewal.
_files_in_use: weakref.WeakValueDictionary[object, _Files] = weakref.WeakValueDictionary()


def _absolute(argument: str, path: Path | None) -> str | None:
    """The file is read again later, when the working directory may be another."""
    if path == "":
        # This is often a variable that is not set. For `ca`, Python would trust the system's CAs.
        raise ValueError(f"`{argument}` is empty; give the name of a file, or omit the argument")
    return None if path is None else str(pathlib.Path(path).absolute())


def _version_of(path: str) -> tuple[int, ...] | None:
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


def _text_of(content: bytes) -> str:
    """What an editor shows. PowerShell writes UTF-16, and each of joined files may have a mark."""
    encoding = "utf-16" if content.startswith(_UTF16_MARKS) else "utf-8"
    # An error of decoding would carry the secret.
    return content.decode(encoding, errors="replace").replace("\ufeff", "")


def _read_token(path: str) -> str:
    return _token_from(_text_of(pathlib.Path(path).read_bytes()))


def _token_from(text: object) -> str:
    """A token that was read from a file ends with a newline, and may have a byte order mark."""
    token = text.removeprefix("\ufeff").strip() if isinstance(text, str) else ""
    if not re.fullmatch(r"[!-~]+", token):
        raise ValueError("The token is empty or no string, or has characters that no token has")
    return token


def _tls_context(ca: str | None, cert: str | None, key: str | None) -> ssl.SSLContext:
    """Verifies the certificate and the host name. With `ca`, it trusts nothing else."""
    with _plain_pem(ca) as ca_file, _plain_pem(cert) as cert_file, _plain_pem(key) as key_file:
        context = ssl.create_default_context(cafile=ca_file)
        if cert_file is not None:
            context.load_cert_chain(cert_file, key_file)
    return context


@contextlib.contextmanager
def _plain_pem(path: str | None) -> Iterator[str | None]:
    """The file, or a private copy in UTF-8, because `ssl` takes a key only from a file."""
    # A pipe can be read only once. Unlike `ssl`, `stat` names a file that is missing.
    is_file = path and stat.S_ISREG(os.stat(path).st_mode)
    content = pathlib.Path(path).read_bytes() if path and is_file else b""
    # OpenSSL skips the mark of UTF-8 at the start of a file.
    if not content.startswith(_UTF16_MARKS) and codecs.BOM_UTF8 not in content[1:]:
        yield path
        return
    with tempfile.TemporaryDirectory() as directory:
        copy = pathlib.Path(directory, "copy.pem")
        copy.write_bytes(_text_of(content).encode())
        yield str(copy)
