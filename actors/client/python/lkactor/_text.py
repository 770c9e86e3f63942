"""Files and settings that users write, possibly with Windows encodings and line endings."""

# A child that is forked while decode imports a codec would hang.
import encodings.utf_8_sig
import encodings.utf_16  # noqa: F401
import json
import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


def read_text(path: str) -> str:
    """Return the text of a file in UTF-8 or UTF-16, without a byte order mark."""
    return _decode(Path(path).read_bytes())


def _decode(data: bytes) -> str:
    return data.decode(json.detect_encoding(data), errors="replace")


@contextmanager
def as_utf8(path: str) -> Iterator[str]:
    """Yield the path of a file's text in UTF-8, because ssl loads a key only from a path."""
    # A pipe can be read only once, so it is left to ssl.
    data = Path(path).read_bytes() if os.path.isfile(path) else b""
    if json.detect_encoding(data) == "utf-8":
        yield path
        return
    # The copy may be a private key, so it has no name, and stays in memory where that is possible.
    with open(os.memfd_create("pem"), "w+b") if hasattr(os, "memfd_create") else tempfile.TemporaryFile() as copy:
        copy.write(_decode(data).encode())
        copy.seek(0)
        yield f"/dev/fd/{copy.fileno()}"


def check_setting(name: str, value: str) -> None:
    """Raise ValueError if the value of the named argument or variable ends in a carriage return."""
    if value.endswith("\r"):
        raise ValueError(
            f"{name} ends in a carriage return; "
            "convert the file that sets it from Windows (CRLF) to Unix (LF) line endings"
        )
