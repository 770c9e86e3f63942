"""A PEP 517 backend without dependencies, so that pip can install this folder offline."""

import base64
import hashlib
import io
import tarfile
import zipfile
from pathlib import Path

VERSION = "0.1.0"
STEM = f"lkactor-{VERSION}"
METADATA = f"""\
Metadata-Version: 2.2
Name: lkactor
Version: {VERSION}
Summary: Distributed locks with fencing tokens
Requires-Python: >=3.10
""".encode()
WHEEL = b"Wheel-Version: 1.0\nGenerator: lkactor\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
MODULES = sorted(path.as_posix() for path in Path("lkactor").glob("*.py"))
SOURCES = [*MODULES, "lkactor/py.typed"]
# The license is at the top of the repository, or of an unpacked sdist.
TOP = Path("../../..") if Path.cwd().match("actors/client/python") else Path()
LICENSES = sorted(TOP.glob("LICENSE*"))


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    name = f"{STEM}-py3-none-any.whl"
    info = f"{STEM}.dist-info"
    files = {path: Path(path).read_bytes() for path in SOURCES}
    files |= {f"{info}/METADATA": METADATA, f"{info}/WHEEL": WHEEL}
    files |= {f"{info}/licenses/{file.name}": file.read_bytes() for file in LICENSES}
    record = f"{info}/RECORD,,\n"
    with zipfile.ZipFile(Path(wheel_directory, name), "w") as wheel:
        for path, data in files.items():
            wheel.writestr(path, data)
            digest = hashlib.sha256(data).digest()
            encoded = base64.urlsafe_b64encode(digest).decode().rstrip("=")
            record += f"{path},sha256={encoded},{len(data)}\n"
        wheel.writestr(f"{info}/RECORD", record)
    return name


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    name = f"{STEM}.tar.gz"
    with tarfile.open(Path(sdist_directory, name), "w:gz") as sdist:
        for path in [*SOURCES, "README.md", "pyproject.toml", "build_backend.py"]:
            sdist.add(path, f"{STEM}/{path}")
        for file in LICENSES:
            sdist.add(file, f"{STEM}/{file.name}")
        info = tarfile.TarInfo(f"{STEM}/PKG-INFO")
        info.size = len(METADATA)
        sdist.addfile(info, io.BytesIO(METADATA))
    return name
