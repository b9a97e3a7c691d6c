"""Builds the package with the standard library alone (PEP 517 and 660).

pip fetches no build tools, so ``pip install ./clients/python`` works on a machine
that reaches no package registry.
"""

import base64
import hashlib
import io
import os
import re
import tarfile
import zipfile

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
PACKAGE = "entropy_fabric"
EPOCH = 1980, 1, 1, 0, 0, 0  # of every file, so that the same tree makes the same wheel


def _read(*path):
    with open(os.path.join(ROOT, *path), "rb") as f:
        return f.read()


def _project():
    """Returns the plain values of the table [project]."""
    table = _read("pyproject.toml").decode().split("[project]", 1)[1].split("\n[", 1)[0]
    return dict(re.findall(r'^([a-z-]+) = "(.*)"$', table, re.M))


def _metadata():
    p = _project()
    p["classifiers"] = "".join("Classifier: %s\n" % c for c in re.findall(r'"(.* :: .*)"', _read("pyproject.toml").decode()))
    return ("Metadata-Version: 2.1\nName: %(name)s\nVersion: %(version)s\nSummary: %(description)s\nLicense: %(license)s\n"
            "Requires-Python: %(requires-python)s\n%(classifiers)sDescription-Content-Type: text/markdown\n\n" % p).encode() + _read("README.md")


def _sources():
    names = sorted(n for n in os.listdir(os.path.join(ROOT, PACKAGE)) if n.endswith(".py") or n == "py.typed")
    return {PACKAGE + "/" + name: _read(PACKAGE, name) for name in names}


def _wheel(directory, files):
    """Writes a wheel with these files and what every wheel has."""
    version = _project()["version"]
    info = "%s-%s.dist-info" % (PACKAGE, version)
    files = {**files, info + "/METADATA": _metadata(),
             info + "/WHEEL": b"Wheel-Version: 1.0\nGenerator: entropy_build\nRoot-Is-Purelib: true\nTag: py3-none-any\n"}
    record = ""
    for name, data in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")
        record += "%s,sha256=%s,%d\n" % (name, digest, len(data))
    files[info + "/RECORD"] = (record + info + "/RECORD,,\n").encode()
    wheel = "%s-%s-py3-none-any.whl" % (PACKAGE, version)
    with zipfile.ZipFile(os.path.join(directory, wheel), "w", zipfile.ZIP_DEFLATED) as z:
        for name, data in files.items():
            entry = zipfile.ZipInfo(name, EPOCH)
            entry.external_attr, entry.compress_type = 0o100644 << 16, zipfile.ZIP_DEFLATED
            z.writestr(entry, data)
    return wheel


def build_wheel(wheel_directory, config_settings=None, metadata_directory=None):
    return _wheel(wheel_directory, _sources())


def build_editable(wheel_directory, config_settings=None, metadata_directory=None):
    return _wheel(wheel_directory, {PACKAGE + ".pth": (ROOT + "\n").encode()})


def build_sdist(sdist_directory, config_settings=None):
    base = "%s-%s" % (PACKAGE, _project()["version"])
    files = {**_sources(), "PKG-INFO": _metadata(), **{n: _read(*n.split("/")) for n in ("README.md", "pyproject.toml", "backend/entropy_build.py")}}
    with tarfile.open(os.path.join(sdist_directory, base + ".tar.gz"), "w:gz") as t:
        for name, data in files.items():
            entry = tarfile.TarInfo(base + "/" + name)
            entry.size = len(data)
            t.addfile(entry, io.BytesIO(data))
    return base + ".tar.gz"
