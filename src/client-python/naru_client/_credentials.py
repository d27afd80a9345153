"""Reads keys and certificates as the command line does, and keeps them out of error messages."""

import asyncio
import contextlib
import functools
import json
import os
import re
import tempfile
from collections.abc import Callable
from pathlib import Path
from ssl import SSLContext, create_default_context
from typing import NamedTuple

from ._errors import NaruError

VARIABLE_PREFIX = "env:"
_LITERAL_SECRET = re.compile(r"\s*(env:)?\s*(naru_|eyJ[\w-]*\.[\w-]+\.|-----BEGIN)")
# Matches a blank text, or the start of an API key, a ticket or a JWT.
_CREDENTIAL = re.compile(r"\s*($|naru_|nt\d\.|e[wy][\w-]{12,}\.[\w-]+\.)")
_INVALID_KEY = "the key contains a line break or another control character"

KeySource = str | Callable[[], str] | None


def hide_secrets(text: str) -> str:
    """Hides the credentials in a text that a library or a proxy has written."""
    return re.sub(r"//\S*@", "//…@", re.sub(r"""(ticket=|Bearer )[^\s&"')]+""", r"\1…", text))


def find_key(given: KeySource) -> KeySource | Path:
    """Returns the source of the key. A wrong setting fails now, because a later failure is retried."""
    source: KeySource | Path = given
    if given is None and (name := os.environ.get("NARU_KEY_FILE")):
        source = _read_variable("NARU_KEY_FILE", name) or Path(name).absolute()
    if isinstance(source, Path):
        _read_text(source)
    elif isinstance(source, str):
        _clean_key(source)
    return source


def refuse_key_as_filter(key: KeySource) -> None:
    """A broker without authentication ignores `key`, so a reader that takes it for a filter would read every record."""
    if isinstance(key, str) and not _CREDENTIAL.match(key):
        raise ValueError(
            "key must be an API key or a JWT. To read only the records with certain keys, use record_keys. "
            "To send a proxy's token, pass a function that returns it"
        )


async def read_key(source: str | Path | Callable[[], str], timeout_s: float) -> str:
    try:
        if callable(source):
            return _clean_key(await asyncio.wait_for(asyncio.to_thread(source), timeout_s))
        return _clean_key(_read_text(source) if isinstance(source, Path) else source)
    except Exception as cause:
        message = f"The API key could not be read: {str(cause) or type(cause).__name__}"
        raise NaruError("unreachable", message, retryable=True) from cause


def _clean_key(key: str) -> str:
    if not (key := key.strip()).isprintable():
        raise ValueError(_INVALID_KEY)
    return key


def _read_text(path: Path) -> str:
    """Editors and shells on Windows add a byte order mark, or write UTF-16."""
    content = path.read_bytes()
    return content.decode(json.detect_encoding(content), errors="replace")


def _read_variable(setting: str, name: str) -> str | None:
    """Returns the variable that `env:NAME` names, or None for the name of a file."""
    if os.path.exists(name):
        return None
    if _LITERAL_SECRET.match(name):
        raise FileNotFoundError(f'{setting} looks like a secret. Set it to a path, or to env:NAME without "$"')
    if not name.startswith(VARIABLE_PREFIX):
        return None
    if not (text := os.environ.get(name.removeprefix(VARIABLE_PREFIX), "")).strip():
        raise FileNotFoundError(f'The environment variable that {setting} names after "env:" is not set or is empty')
    return text


def load_tls_files() -> SSLContext | None:
    settings = ["NARU_CA", "NARU_CLIENT_CERT", *(["NARU_CLIENT_KEY"] if os.environ.get("NARU_CLIENT_CERT") else [])]
    try:
        contents = [_find_pem(setting) for setting in settings]
        return _create_tls_context(*contents) if any(contents) else None
    except OSError as cause:
        raise ValueError(f"Cannot load the file in NARU_CA, NARU_CLIENT_CERT or NARU_CLIENT_KEY: {cause}") from cause


class _Pem(NamedTuple):
    """A file with its version, or the text of a variable."""

    path: str | None
    version_or_text: object

    def to_path(self, stack: contextlib.ExitStack) -> str:
        """OpenSSL loads a private key only from a file, so a variable is put in a private folder for a moment."""
        if self.path is not None:
            return self.path
        path = Path(stack.enter_context(tempfile.TemporaryDirectory()), "pem")
        path.write_text(str(self.version_or_text))
        return str(path)


def _find_pem(setting: str) -> _Pem | None:
    if not (name := os.environ.get(setting)):
        return None
    if (text := _read_variable(setting, name)) is not None:
        return _Pem(None, text)
    status = os.stat(name)
    return _Pem(name, (status.st_ino, status.st_size, status.st_ctime_ns))


@functools.lru_cache(maxsize=4)
def _create_tls_context(authority: _Pem | None, certificate: _Pem | None, key: _Pem | None = None) -> SSLContext:
    """Clients share a context until the files change, because only requests with the same context share connections."""
    with contextlib.ExitStack() as stack:
        context = create_default_context(cafile=authority.to_path(stack) if authority else None)
        if certificate:
            context.load_cert_chain(certificate.to_path(stack), key.to_path(stack) if key else None)
    return context
