"""A Debian package with the program and two services for systemd, built by dpkg-deb."""

import email.utils
import gzip
import os
import pathlib
import shutil
import subprocess
import tempfile

from common import SOURCE, SUMMARY, changed_at
from licenses import third_party

FILES = SOURCE / "packages/debian"
MAINTAINER = "The maintainers of Verbatim <maintainers@verbatim.invalid>"
CONTROL = """\
Package: verbatim
Version: {version}
Architecture: amd64
Maintainer: {maintainer}
Installed-Size: {size}
Depends: libc6 (>= 2.{glibc}), libgcc-s1, passwd
Suggests: libgssapi-krb5-2
Section: net
Priority: optional
Description: exact copies of Kafka topics
 Verbatim copies topics of any Kafka cluster byte for byte, with the same
 offsets and leader epochs. Consumers move to the copy, and back, without
 translated offsets.
 .
 The package contains the command and two services: verbatim stores copies, and
 verbatim-gateway forwards the clients of a cluster. To start one:
 systemctl enable --now NAME
"""
COPYRIGHT = """\
Format: https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/
Upstream-Name: verbatim

Files: *
Copyright: 2026 the contributors of Verbatim
License: Apache-2.0
 The text of this license is in /usr/share/common-licenses/Apache-2.0.
 .
 The program contains libraries with other licenses, which are listed in
 /usr/share/doc/verbatim/third-party-licenses.gz.
"""
CHANGELOG = """\
verbatim ({version}) unstable; urgency=medium

  * Version {version}. CHANGELOG.md in the source lists the changes.

 -- {maintainer}  {date}
"""


def build(program, folder):
    """Builds the package and returns its path."""
    if not shutil.which("dpkg-deb"):
        raise SystemExit("dpkg-deb is missing; install the package dpkg")
    package = folder / f"verbatim_{program.version}_amd64.deb"
    with tempfile.TemporaryDirectory() as root:
        root = pathlib.Path(root)
        values = {"version": program.version, "maintainer": MAINTAINER}
        values["date"] = email.utils.formatdate(changed_at())
        for path, contents in contents_of(program, values).items():
            write(root / path, contents, 0o755 if path == "usr/bin/verbatim" else 0o644)
        size = sum(path.stat().st_size for path in root.rglob("*") if path.is_file()) // 1024
        control = CONTROL.format(size=size, glibc=program.glibc, **values)
        write(root / "DEBIAN/control", control.encode(), 0o644)
        write(root / "DEBIAN/conffiles", b"/etc/verbatim/gateway.toml\n/etc/verbatim/verbatim.toml\n", 0o644)
        for script in ("postinst", "prerm", "postrm"):
            write(root / "DEBIAN" / script, (FILES / script).read_bytes(), 0o755)
        for path in (root, *root.rglob("*")):
            if path.is_dir():
                path.chmod(0o755)
        command = ["dpkg-deb", "--root-owner-group", "-Zxz", "-z1", "--build", root, package]
        environment = {**os.environ, "SOURCE_DATE_EPOCH": str(changed_at())}
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, env=environment)
    return package


def contents_of(program, values):
    """Returns the files of the package by path."""
    documentation = {
        "changelog.gz": CHANGELOG.format(**values).encode(),
        "third-party-licenses.gz": third_party().encode(),
    }
    files = {
        "usr/bin/verbatim": program.contents,
        "etc/verbatim/verbatim.toml": (FILES / "verbatim.toml").read_bytes(),
        "usr/lib/systemd/system/verbatim.service": (FILES / "verbatim.service").read_bytes(),
        "etc/verbatim/gateway.toml": (FILES / "gateway.toml").read_bytes(),
        "usr/lib/systemd/system/verbatim-gateway.service": (FILES / "verbatim-gateway.service").read_bytes(),
        "usr/share/doc/verbatim/copyright": COPYRIGHT.encode(),
    }
    completions = program.completions()
    files["usr/share/bash-completion/completions/verbatim"] = completions["verbatim.bash"]
    files["usr/share/zsh/vendor-completions/_verbatim"] = completions["_verbatim"]
    files["usr/share/fish/vendor_completions.d/verbatim.fish"] = completions["verbatim.fish"]
    for name, text in documentation.items():
        files[f"usr/share/doc/verbatim/{name}"] = gzip.compress(text, mtime=0)
    for name, page in program.man_pages().items():
        files[f"usr/share/man/man1/{name}.gz"] = gzip.compress(page, mtime=0)
    return files


def write(path, contents, mode):
    """Writes a file, and the folders above it."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(contents)
    path.chmod(mode)
