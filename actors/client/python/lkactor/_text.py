"""Files that users write, possibly in a Windows encoding."""

# A child that is forked while decode imports a codec would hang.
import encodings.utf_8_sig
import encodings.utf_16  # noqa: F401
import errno
import json
import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager

MAX_FILE_BYTES = 16 << 20  # keeps a wrong path, such as /dev/zero, from exhausting the memory


def read_file(path: str) -> bytes:
    """Return the contents of a file or pipe. Raise OSError if they exceed MAX_FILE_BYTES."""
    with open(path, "rb") as file:
        data = file.read(MAX_FILE_BYTES + 1)
    if len(data) > MAX_FILE_BYTES:
        problem = f"the file is larger than {MAX_FILE_BYTES >> 20} MiB; check that the path names the right file"
        raise OSError(errno.EFBIG, problem, path)
    return data


def decode_text(data: bytes) -> str:
    """Return the text of a file in UTF-8 or UTF-16, without a byte order mark."""
    return data.decode(json.detect_encoding(data), errors="replace")


@contextmanager
def as_utf8(path: str) -> Iterator[str]:
    """Yield the path of a file's text in UTF-8, because ssl loads a key only from a path."""
    data = read_file(path)
    # A pipe can be read only once, so ssl needs a copy of it too.
    if os.path.isfile(path) and json.detect_encoding(data) == "utf-8":
        yield path
        return
    # The copy may be a private key, so it has no name, and stays in memory where that is possible.
    with open(os.memfd_create("pem"), "w+b") if hasattr(os, "memfd_create") else tempfile.TemporaryFile() as copy:
        copy.write(decode_text(data).encode())
        copy.seek(0)
        yield f"/dev/fd/{copy.fileno()}"
