"""A namespace for one test, with the release `shop` and a pod for clients. It needs only kubectl and helm."""

import contextlib
import json
import os
import secrets
import subprocess

import yaml
from harness.broker import MILENA
from harness.chart import CHART
from harness.waiting import until

# Tells the images and namespaces of this run from those of others.
RUN = secrets.token_hex(3)
BROKERS = "app.kubernetes.io/name=milena"
LOADS = {
    "java": ["java", "-Xmx96m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", "*:.", "Load"],
    "librdkafka": ["python", "load.py"],
}
SMALL = {
    "image": {"repository": "localhost/milena", "tag": RUN, "pullPolicy": "Never"},
    "resources": {"requests": {"cpu": "50m", "memory": "128Mi"}},
    "storage": {"size": "1Gi"},
}
QUICK = {"milena.restart.delay.ms": 0, "milena.balance.settle.ms": 2000}


def sh(*command, stdin="", fails=False, **options):
    """The output of a command. One that `fails` must do so, and its errors are returned too."""
    words = list(map(str, command))
    done = subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=600, check=False, **options)
    assert bool(done.returncode) == fails, f"{' '.join(words)}: exit code {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr if fails else done.stdout


class Namespace:
    def __init__(self, number, folder):
        self.name, self.folder = f"milena-test-{RUN}-{number}", folder
        self.service = f"shop-kafka.{self.name}.svc"
        self.hosts = [self.service, f"*.shop-kafka-brokers.{self.name}.svc"]
        self.flags = ["--kubeconfig", os.environ["MILENA_TEST_KUBECONFIG"], "--namespace", self.name]
        self.followers = {}

    def __enter__(self):
        self.folder.mkdir(parents=True)
        self.kubectl("create", "namespace", self.name)
        until(lambda: self.get("serviceaccounts")["items"], "the namespace has its account", every=1)
        # A pod without a request gets almost no CPU time on a busy node.
        image = {"image": f"localhost/milena-clients:{RUN}", "imagePullPolicy": "Never"}
        spec = {"containers": [{"name": "clients", "resources": {"requests": {"cpu": "100m"}}, **image}]}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "clients"}, "spec": spec}
        self.kubectl("create", "-f-", stdin=json.dumps(pod))
        return self

    def __exit__(self, *_):
        try:
            self.follow_logs()
            (self.folder / "objects.log").write_text(self.kubectl("get", "pods,jobs,pvc,events", "-o", "wide"))
            self.kubectl("delete", "statefulsets", "--all", "--cascade=orphan")
            self.kubectl("delete", "pods", "--all", "--grace-period=1", "--wait=false")
        finally:
            for follower in self.followers.values():
                follower.kill()
                follower.wait()
            self.kubectl("delete", "namespace", self.name, "--wait=false")

    def kubectl(self, *words, **options):
        return sh("kubectl", *self.flags, *words, **options)

    def get(self, *words):
        return json.loads(self.kubectl("get", *words, "-o", "json"))

    def uids(self, kind):
        return {it["metadata"]["name"]: it["metadata"]["uid"] for it in self.get(kind, "-l", BROKERS)["items"]}

    def helm(self, *words, **options):
        return sh("helm", *self.flags, *words, **options)

    def milena(self, *words, **options):
        return self.kubectl("exec", "-i", "shop-kafka-0", "--", "milena", *words, **options)

    def describe(self):
        return json.loads(self.milena("cluster", "describe", "--format=json"))

    def python(self, text, *arguments, **options):
        return self.kubectl("exec", "clients", "--", "python", "-c", text, *arguments, **options).strip()

    def install(self, chart=CHART, **values):
        self.helm("install", "shop", chart, "-f-", stdin=json.dumps({**SMALL, "settings": QUICK, **values}))
        self.settle()

    def upgrade(self, fails=False, **values):
        said = self.helm("upgrade", "shop", CHART, "--reuse-values", "-f-", stdin=json.dumps(values), fails=fails)
        self.settle()
        return said

    def sync(self, **values):
        """Applies the chart in Argo CD's order. Returns the log of a job that has failed, or else None."""
        text = self.helm("template", "shop", CHART, "-f-", stdin=json.dumps({**SMALL, "settings": QUICK, **values}))
        objects = [it for it in yaml.safe_load_all(text) if it]
        hooks = [((it["metadata"].get("annotations") or {}).get("helm.sh/hook", ""), it) for it in objects]
        (before,), (after,) = ([it for hook, it in hooks if f"{when}-upgrade" in hook] for when in ("pre", "post"))
        if (refusal := self.run_job(before)) is not None:
            return refusal
        self.kubectl("apply", "-f-", stdin=yaml.safe_dump_all(it for hook, it in hooks if not hook))
        self.settle()
        return self.run_job(after)

    def run_job(self, job):
        name = f"job/{job['metadata']['name']}"
        self.kubectl("create", "-f-", stdin=json.dumps(job))
        end = until(lambda: self.get(name)["status"].keys() & {"succeeded", "failed"}, f"{name} ends", every=2)
        log = self.kubectl("logs", name)
        self.kubectl("delete", name)
        with (self.folder / "jobs.log").open("a") as file:
            print(name, log, file=file)
        return log if "failed" in end else None

    def settle(self):
        """Waits until all pods are up to date and the cluster is healthy. No broker may have crashed."""
        self.kubectl("rollout", "status", "statefulset/shop-kafka", "--timeout=6m")
        self.follow_logs()
        self.milena("cluster", "health", "--wait", "--timeout=2m")
        restarts = self.kubectl("get", "pods", "-l", BROKERS, "-o", "jsonpath={..restartCount}")
        assert set(restarts.split()) == {"0"}, f"restarts of the brokers: {restarts}"

    def follow_logs(self):
        """Kubernetes deletes a log with its pod."""
        for pod, uid in self.uids("pods").items():
            if uid not in self.followers:
                with (self.folder / f"{pod}.log").open("a") as log:
                    command = ["kubectl", *self.flags, "logs", "--follow", pod]
                    self.followers[uid] = subprocess.Popen(command, stdout=log, stderr=log)

    def make_files(self, binary=MILENA):
        hosts = [f"--host={it}" for it in (*self.hosts, "localhost")]
        sh(binary, "security", "init", "--dir", self.folder / "tls", *hosts)
        self.store("shop-files", "server.properties", "client.properties", "broker.pem", "ca.pem")

    def file(self, name):
        return (self.folder / "tls" / name).read_text()

    def password(self):
        return self.file("client.properties").split('"')[3]

    def store(self, name, *files):
        data = {it: self.file(it) for it in files}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data}
        self.kubectl("apply", "-f-", stdin=json.dumps(secret))
        # A change of a pod makes the kubelet read its secrets now, and not within a minute.
        self.kubectl("annotate", "pods", "--all", "--overwrite", f"secrets={secrets.token_hex(4)}")

    def login(self, client):
        if not (self.folder / "tls").exists():
            return []
        if client == "java":
            lines = [it for it in self.file("client.properties").splitlines() if "truststore.location" not in it]
            return [*lines, f"ssl.truststore.certificates={self.file('ca.pem')}"]
        user = ["sasl.mechanism=SCRAM-SHA-512", "sasl.username=admin", f"sasl.password={self.password()}"]
        return ["security.protocol=SASL_SSL", f"ssl.ca.pem={self.file('ca.pem')}", *user]

    @contextlib.contextmanager
    def load(self, bootstrap=None, settings=("enable.idempotence=true",)):
        """Both clients write and read meanwhile, and every record must arrive. Gives their outcomes afterwards."""
        outcomes, running = {}, {}
        with contextlib.ExitStack() as stack:
            for client, program in LOADS.items():
                self.milena("topic", "create", client, "--partitions=6")
                config = [f"bootstrap.servers={bootstrap or self.service + ':9092'}", *settings, *self.login(client)]
                command = ["kubectl", *self.flags, "exec", "-i", "clients", "--", *program, client, *config]
                log = stack.enter_context((self.folder / f"{client}.log").open("w"))
                pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log}
                running[client] = stack.enter_context(subprocess.Popen(command, text=True, **pipes))
                stack.callback(running[client].kill)
            for client, process in running.items():
                assert (said := process.stdout.readline()) == "started\n", f"{client}: {said}"
            yield outcomes
            for client, process in running.items():
                outcomes[client] = json.loads(process.communicate(timeout=300)[0])
        print(f"       {self.folder.name}: {outcomes}", flush=True)
        assert all(it["read"] == it["sent"] and not it["errors"] for it in outcomes.values()), outcomes

    def assert_kept(self, outcomes):
        """The topics of a load still have each of its records once."""
        for topic, outcome in outcomes.items():
            records = self.milena("consume", topic, "--from-beginning", "--until=end", "--format=json").splitlines()
            assert sorted(int(json.loads(it)["key"]) for it in records) == list(range(outcome["sent"])), topic
