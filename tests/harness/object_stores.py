"""Servers of S3 on loopback: one of our own that fails on request, Garage and MinIO.

Their settings give keys and allow no other host: without keys a broker would ask a cloud's metadata address.
"""

import collections
import contextlib
import http.server
import pathlib
import random
import re
import shutil
import subprocess
import threading
import time
import urllib.parse
from typing import Any, Self

from harness.broker import CACHE, free_port
from harness.waiting import until

BUCKET, REGION = "records", "test-region"
KEY, SECRET = "GK" + "1a" * 12, "5e" * 32
PAGE_KEYS = 5


def settings_for(port: int) -> dict[str, str]:
    return {
        "milena.tier.store": f"s3://{BUCKET}/kafka",
        "milena.tier.allowed.hosts": "127.0.0.1",
        "rsm.config.storage.s3.endpoint.url": f"http://127.0.0.1:{port}",
        "rsm.config.storage.s3.region": REGION,
        "rsm.config.storage.aws.access.key.id": KEY,
        "rsm.config.storage.aws.secret.access.key": SECRET,
    }


class FaultyS3(http.server.ThreadingHTTPServer):
    """One bucket in memory. It checks no signature."""

    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.settings = settings_for(self.server_port)
        self.objects: dict[str, bytes] = {}
        self.requests: collections.Counter[str] = collections.Counter()
        self.reads: collections.Counter[str] = collections.Counter()
        self.overwritten: list[str] = []
        # The status with which an operation is refused.
        self.refusals: dict[str, int] = {}
        # The share of requests that are throttled, and of answers that are lost.
        self.faults, self.random = 0.0, random.Random(1)
        self.delay_s = 0.0
        # Variants of S3: Object Lock needs a checksum with each write, and some servers refuse DeleteObjects.
        self.needs_checksums, self.bulk_refusal = False, 0
        # What a listing adds to each size.
        self.size_error = 0
        self.archived: set[str] = set()
        self.refusal_body = b"<Error><Code>Refused</Code></Error>"

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def go_away(self) -> None:
        self.refusals = dict.fromkeys(("put", "get", "list", "delete"), 500)

    def names(self, part: str = "/d/") -> list[str]:
        return sorted(it for it in self.objects.copy() if part in it)


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True
    server: FaultyS3

    def handle(self) -> None:
        # Brokers are killed.
        with contextlib.suppress(ConnectionError):
            super().handle()

    def log_message(self, format: str, *args: Any) -> None:
        pass

    def serve(self) -> None:
        store, url = self.server, urllib.parse.urlsplit(self.path)
        length = int(self.headers.get("Content-Length", 0))
        self.key, self.body = url.path.removeprefix(f"/{BUCKET}").lstrip("/"), self.rfile.read(length)
        self.query, self.extra = dict(urllib.parse.parse_qsl(url.query)), {"ETag": '"1"'}
        if len(self.body) < length:
            raise ConnectionError
        operation = {"PUT": "put", "GET": "get" if self.key else "list"}.get(self.command, "delete")
        store.requests[operation] += 1
        store.reads[self.key] += operation == "get"
        time.sleep(store.delay_s)
        refusal = 503 if store.random.random() < store.faults else store.refusals.get(operation)
        status, content = (refusal, store.refusal_body) if refusal else getattr(self, operation)()
        if store.random.random() < store.faults:
            raise ConnectionError
        self.send_response(status)
        for name, value in (self.extra | {"Content-Length": str(len(content))}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)

    do_PUT = do_GET = do_POST = do_DELETE = serve

    def put(self) -> tuple[int, bytes]:
        if self.server.needs_checksums != ("x-amz-checksum-sha256" in self.headers):
            return 400, b"<Error><Code>InvalidRequest</Code><Message>about x-amz-checksum-</Message></Error>"
        if self.headers["x-amz-storage-class"] == "GLACIER":
            self.server.archived.add(self.key)
        if self.server.objects.setdefault(self.key, self.body) != self.body:
            self.server.overwritten.append(self.key)
        return 200, b""

    def get(self) -> tuple[int, bytes | memoryview]:
        if (content := self.server.objects.get(self.key)) is None:
            return 404, b"<Error><Code>NoSuchKey</Code></Error>"
        if self.key in self.server.archived:
            return 403, b"<Error><Code>InvalidObjectState</Code></Error>"
        if "Range" not in self.headers:
            return 200, content
        first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
        if first >= len(content):
            return 416, b"<Error><Code>InvalidRange</Code></Error>"
        last = min(last, len(content) - 1)
        self.extra["Content-Range"] = f"bytes {first}-{last}/{len(content)}"
        return 206, memoryview(content)[first : last + 1]

    def delete(self) -> tuple[int, bytes]:
        if self.command == "POST" and self.server.bulk_refusal:
            return self.server.bulk_refusal, b""
        keys = re.findall(r"<Key>(.*?)</Key>", self.body.decode()) or [self.key]
        for key in keys:
            self.server.objects.pop(key, None)
        deleted = "".join(f"<Deleted><Key>{it}</Key></Deleted>" for it in keys)
        return 200, f"<DeleteResult>{deleted}</DeleteResult>".encode()

    def list(self) -> tuple[int, bytes]:
        prefix, after = self.query.get("prefix", ""), self.query.get("continuation-token", "")
        keys = [it for it in self.server.names("") if it.startswith(prefix) and it > after]
        if "delimiter" in self.query:
            folders = sorted({it.removeprefix(prefix).split("/")[0] for it in keys})
            text = "".join(f"<CommonPrefixes><Prefix>{prefix}{it}/</Prefix></CommonPrefixes>" for it in folders)
        else:
            rest = "<LastModified>2026-01-01T00:00:00Z</LastModified>"
            sizes = {it: len(self.server.objects.get(it, b"")) for it in keys[:PAGE_KEYS]}
            text = "".join(
                f"<Contents><Key>{it}</Key><Size>{sizes[it] + self.server.size_error}</Size>{rest}</Contents>"
                for it in sizes
            )
            if len(keys) > PAGE_KEYS:
                text += f"<NextContinuationToken>{keys[PAGE_KEYS - 1]}</NextContinuationToken>"
        return 200, f"<ListBucketResult>{text}</ListBucketResult>".encode()


class Garage:
    """It checks signatures, and has no conditional writes."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder, port = folder, free_port(2)
        self.settings = settings_for(port)
        self.command = [CACHE / "garage/bin/garage", "--config", folder / "garage.toml"]
        (folder / "garage.toml").write_text(
            f'metadata_dir = "{folder}/meta"\ndata_dir = "{folder}/data"\ndb_engine = "sqlite"\n'
            f'replication_factor = 1\nrpc_secret = "{"0a" * 32}"\nrpc_bind_addr = "127.0.0.1:{port + 1}"\n'
            f'rpc_public_addr = "127.0.0.1:{port + 1}"\n'
            f'[s3_api]\ns3_region = "{REGION}"\napi_bind_addr = "127.0.0.1:{port}"\n'
        )

    def run(self, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        return subprocess.run([*self.command, *words], capture_output=True, text=True, timeout=60, check=check)

    def start(self) -> None:
        log = self.folder / "garage.log"
        self.process = subprocess.Popen([*self.command, "server"], stdout=log.open("ab"), stderr=subprocess.STDOUT)
        until(lambda: self.run("status", check=False).returncode == 0, log.read_text)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as after_failure:
            after_failure.callback(self.kill)
            self.start()
            self.run("layout", "assign", "--zone", "one", "--capacity", "1G", self.run("node", "id", "-q").stdout[:16])
            self.run("layout", "apply", "--version", "1")
            self.run("key", "import", "--yes", KEY, SECRET)
            self.run("bucket", "create", BUCKET)
            self.run("bucket", "allow", "--read", "--write", "--key", KEY, BUCKET)
            after_failure.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()


class MinIO:
    """With one drive. It does not look for updates."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder, self.port = folder, free_port(1)
        self.settings = settings_for(self.port)

    def start(self) -> None:
        (self.folder / "drive").mkdir(parents=True)
        variables = {"ROOT_USER": KEY, "ROOT_PASSWORD": SECRET, "REGION": REGION, "UPDATE": "off", "BROWSER": "off"}
        self.process = subprocess.Popen(
            [CACHE / "minio/bin/minio", "server", "--address", f"127.0.0.1:{self.port}", self.folder / "drive"],
            env={f"MINIO_{name}": value for name, value in variables.items()} | {"HOME": str(self.folder)},
            stdout=(self.folder / "minio.log").open("ab"),
            stderr=subprocess.STDOUT,
        )

    def create_bucket(self) -> None:
        login = ["--aws-sigv4", f"aws:amz:{REGION}:s3", "--user", f"{KEY}:{SECRET}"]
        request = [
            "-X",
            "PUT",
            "-H",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
            f"http://127.0.0.1:{self.port}/{BUCKET}",
        ]
        until(lambda: subprocess.run(["curl", "-sf", "--noproxy", "*", *login, *request], check=False).returncode == 0)

    def lose_drive(self) -> None:
        self.__exit__()
        shutil.rmtree(self.folder / "drive")
        self.start()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()
