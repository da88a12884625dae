"""A container image without a base image, in the formats of both OCI and `docker load`."""

import datetime
import gzip
import hashlib
import json
import pathlib
import re
import sys

from common import LEVEL, SOURCE, SUMMARY, Program, Tar, changed_at
from licenses import third_party

CERTIFICATES = pathlib.Path("/etc/ssl/certs/ca-certificates.crt")
GLIBC_LICENSE = pathlib.Path("/usr/share/doc/libc6/copyright")
MANIFEST = "application/vnd.oci.image.manifest.v1+json"
CONFIG = "application/vnd.oci.image.config.v1+json"
LAYER = "application/vnd.oci.image.layer.v1.tar+gzip"


def build(program, folder):
    """Builds the image and returns the path of its archive."""
    files = layer(program)
    created = datetime.datetime.fromtimestamp(changed_at(), datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")
    labels = {
        "org.opencontainers.image.description": SUMMARY,
        "org.opencontainers.image.licenses": "Apache-2.0",
        "org.opencontainers.image.title": "verbatim",
        "org.opencontainers.image.version": program.version,
    }
    config = {
        "architecture": "amd64",
        "os": "linux",
        "created": created,
        "config": {**settings((SOURCE / "packages/Dockerfile").read_text()), "Labels": labels},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{sha256(files)}"]},
        "history": [{"created": created, "created_by": "packages/image.py"}],
    }
    archive, blobs = Tar(), {}
    for folder_name in ("blobs", "blobs/sha256"):
        archive.add(folder_name, mode=0o755)

    def blob(kind, contents):
        """Adds a file that is named by its digest, and returns its descriptor."""
        blobs[kind] = f"blobs/sha256/{sha256(contents)}"
        archive.add(blobs[kind], contents)
        return {"mediaType": kind, "digest": f"sha256:{sha256(contents)}", "size": len(contents)}

    manifest = {"schemaVersion": 2, "mediaType": MANIFEST}
    manifest["config"] = blob(CONFIG, to_json(config))
    manifest["layers"] = [blob(LAYER, gzip.compress(files, LEVEL, mtime=changed_at()))]
    names = {"io.containerd.image.name": f"docker.io/library/verbatim:{program.version}"}
    names["org.opencontainers.image.ref.name"] = program.version
    index = {"schemaVersion": 2, "manifests": [{**blob(MANIFEST, to_json(manifest)), "annotations": names}]}
    archive.add("index.json", to_json(index))
    archive.add("oci-layout", to_json({"imageLayoutVersion": "1.0.0"}))
    # Docker reads this file.
    tags = [f"verbatim:{program.version}"]
    archive.add("manifest.json", to_json([{"Config": blobs[CONFIG], "RepoTags": tags, "Layers": [blobs[LAYER]]}]))
    package = folder / f"verbatim-{program.version}-image.tar"
    package.write_bytes(archive.bytes())
    return package


def layer(program):
    """Returns the files of the image as a tar archive."""
    files = Tar()
    files.add("data", mode=0o750, owner=65532)
    files.add("tmp", mode=0o1777)
    for file, package in ((CERTIFICATES, "ca-certificates"), (GLIBC_LICENSE, "libc6")):
        if not file.is_file():
            raise SystemExit(f"{file} is missing; install the Debian package {package}")
    files.add(str(CERTIFICATES)[1:], CERTIFICATES.read_bytes())
    files.add("licenses/LICENSE", (SOURCE / "LICENSE").read_bytes())
    files.add("licenses/THIRD-PARTY-LICENSES", third_party().encode())
    files.add("verbatim", program.contents, mode=0o755)
    libraries = program.libraries()
    # The image has no cache for the loader, which therefore looks only in its default folders.
    folder = next(library.parent for library in libraries if library.name == "libc.so.6")
    for library in libraries:
        path = library if library.name.startswith("ld-linux") else folder / library.name
        files.add(str(path)[1:], library.read_bytes(), mode=0o755)
    files.add("licenses/GLIBC", GLIBC_LICENSE.read_bytes())
    return files.bytes()


def settings(dockerfile):
    """Returns the settings in the last stage of a Dockerfile, as Docker stores them."""
    lines = dockerfile.rpartition("\nFROM ")[2].splitlines()
    found = [line.split(" ", 1) for line in lines if re.match(r"[A-Z]+ ", line)]
    value = dict(found)
    times, check = re.fullmatch(r"(.*) CMD (\[.*\])", value["HEALTHCHECK"]).groups()
    seconds = {name: int(time) * 10**9 for name, time in re.findall(r"--([a-z-]+)=(\d+)s", times)}
    return {
        "User": value["USER"],
        "WorkingDir": value["WORKDIR"],
        "Env": [setting for name, setting in found if name == "ENV"],
        "Entrypoint": json.loads(value["ENTRYPOINT"]),
        "Cmd": json.loads(value["CMD"]),
        "Volumes": {path: {} for path in json.loads(value["VOLUME"])},
        "ExposedPorts": {f"{port}/tcp": {} for port in value["EXPOSE"].split()},
        "Healthcheck": {
            "Test": ["CMD", *json.loads(check)],
            "Interval": seconds["interval"],
            "Timeout": seconds["timeout"],
            "StartPeriod": seconds["start-period"],
        },
    }


def to_json(value):
    """Returns a value as compact JSON."""
    return json.dumps(value, separators=(",", ":")).encode()


def sha256(contents):
    """Returns the digest of a file."""
    return hashlib.sha256(contents).hexdigest()


if __name__ == "__main__":
    # The Dockerfile unpacks the files itself.
    sys.stdout.buffer.write(layer(Program(sys.argv[1])))
