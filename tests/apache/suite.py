"""Apache Kafka's own integration tests on Milena: see README.md."""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

import verdicts
from harness.broker import CACHE, KIND, MILENA

JARS = CACHE / "apache-tests"
NEWEST, EARLIER = "4.4.0", "4.3.1"
# The first pattern that matches `JAR CLASS` decides the part. The earlier release gives what Maven has of no later one.
PARTS = [
    ("apache-streams", EARLIER, r"kafka-streams-integration-tests-.*"),
    ("apache-clients", EARLIER, r"kafka-clients-integration-tests-.*"),
    ("apache-clients", EARLIER, r"kafka_.*\.(AddPartitions|CreateTopicsRequest|PlaintextConsumer)Test"),
    ("apache-connect", EARLIER, r"connect-mirror-.*"),
    ("apache-connect", NEWEST, r"connect-.*"),
    ("apache-api", NEWEST, r"kafka_.*kafka\.api\..*"),
    ("apache-requests", NEWEST, r"kafka_.*"),
    ("apache-tools", NEWEST, r"kafka-tools-.*"),
    ("apache-server", NEWEST, r".*"),
]
# The tests mostly wait.
WORKERS = int(os.environ.get("MILENA_APACHE_WORKERS", "6"))
FINISHED = 42
# Each worker has its own ports, processes and data.
ISOLATED = ["unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc", "sh", "-ec"]
# With a raised priority, the heartbeats of so many nodes would starve the tests.
SET_UP = 'ip link set lo up; mount -t tmpfs none "$0"; cd "$0"; setpriv --bounding-set -sys_nice "$@"'


def classes():
    """Part, release and name of each class that has a cluster."""
    for release in (NEWEST, EARLIER):
        for line in (JARS / release / "with-cluster.txt").read_text().splitlines():
            parts = [part for part, of, pattern in PARTS if of == release and re.fullmatch(pattern, line)]
            if parts:
                yield parts[0], release, line.split()[1]


def named(word):
    """Release, class and pattern of methods for `CLASS` or `CLASS.PATTERN`. The class's package may be left out."""
    name, methods = re.fullmatch(r"((?:[a-z]+\.)*[A-Z]\w+)\.?(.*)", word).groups()
    found = [(release, it, methods or ".*") for _, release, it in classes() if f".{it}".endswith(f".{name}")]
    return found or sys.exit(f"no class with a cluster has the name {name}")


def start_worker(release, out):
    path = ":".join(str(JARS / release / it) for it in ("patched", "classes", "libs/*"))
    java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xms512m", "-Xmx2g", "-cp", path]
    java += [f"-Djava.io.tmpdir={out}/data", "-Djava.net.preferIPv4Stack=true"]
    # Mockito cannot attach it later within the namespaces.
    java += [f"-javaagent:{it}" for it in (JARS / release).glob("libs/byte-buddy-agent-*.jar")]
    java += ["-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote", "-XX:-UsePerfData"]
    java += [f"-Dlog4j2.configurationFile={out}/quiet.properties", "adapter.Run", out]
    return subprocess.Popen(
        [*ISOLATED, SET_UP, out / "data", *java],
        env=os.environ | {"MILENA": "" if KIND == "apache" else os.path.abspath(MILENA)},
        stdin=subprocess.DEVNULL,
        stdout=(out / "console.log").open("ab"),
        stderr=subprocess.STDOUT,
    )


def run(chosen, out, workers):
    """Verdict and cause by test. A method that has begun and has no result has failed."""
    for folder in ("data", "begun"):
        (out / folder).mkdir(parents=True)
    # Some tests read what their classes log.
    (out / "quiet.properties").write_text("rootLogger.level=INFO\n")
    (out / "results.tsv").touch()
    results = {}
    for release in sorted({it[0] for it in chosen}):
        (out / "list.txt").write_text("\n".join(f"{name} {methods}" for of, name, methods in chosen if of == release))
        for worker in [start_worker(release, out) for _ in range(workers)]:
            if worker.wait() != FINISHED:
                results[f"worker.{worker.pid}"] = ("FAIL", f"it has ended with {worker.returncode}; see console.log")
    for line in (out / "results.tsv").read_text().split("\n")[:-1]:
        verdict, name, _, why = line.split("\t")
        results[name] = (verdict, why)
    lost = {it.name for it in (out / "begun").iterdir()} - {verdicts.method_of(it) for it in results}
    return results | dict.fromkeys(lost, ("FAIL", "it has no result"))


def main(part, words):
    """Runs the part, or else what the words name."""
    out = pathlib.Path(tempfile.mkdtemp(prefix="milena-apache-"))
    print(f"results, and the logs of failed tests: {out}", flush=True)
    known = verdicts.Known(is_milena=KIND != "apache")
    whole = [(release, name, ".*") for of, release, name in classes() if of == part and not known.leaves_out(name)]
    chosen = [it for word in words for it in named(word)] or whole
    results = run(chosen, out, min(WORKERS, len(chosen)) if words else WORKERS)
    faults = list(known.faults_of(results))
    if not words and KIND != "apache":
        faults += known.faults_of_part(part, results, [it[1] for it in whole], [it[2] for it in classes()], JARS)
    passed = sum(verdict == "pass" for verdict, _ in results.values())
    print("".join(f"FAILED {it}\n" for it in sorted(faults)), end="")
    print(f"{passed} passed, {len(faults)} failed, {sum(bool(known.reason_of(it)) for it in results)} skipped")
    if not faults and not os.environ.get("MILENA_APACHE_KEEP"):
        shutil.rmtree(out)
    return 1 if faults else 0
