"""Protected releases: the upgrade of one, certificates and passwords that change, and the values of platforms."""

import base64
import re

from harness.broker import REPO
from harness.releases import LAST, released
from harness.waiting import until
from namespace import RUN, SMALL, sh

GET = """
import base64, ssl, sys, urllib.request as web
url, authority, login = sys.argv[1:]
request = web.Request(url, headers={"Authorization": "Basic " + base64.b64encode(login.encode()).decode()})
print(web.urlopen(request, timeout=20, context=ssl.create_default_context(cadata=authority)).status)
"""
CERTIFICATES = """
import ssl, sys
print(*{ssl.get_server_certificate((host, int(sys.argv[1])), timeout=20) for host in sys.argv[2:]})
"""
TOPICS = """
import sys, confluent_kafka
print(*confluent_kafka.Producer(dict(it.split("=", 1) for it in sys.argv[1:])).list_topics(timeout=10).topics)
"""


def get(space, url, **options):
    return space.python(GET, url, space.file("ca.pem"), f"admin:{space.password()}", **options)


def pod_name(space, number):
    return space.hosts[1].replace("*", f"shop-kafka-{number}")


def certificates(space, port=9092):
    """The different certificates of the three brokers."""
    return space.python(CERTIFICATES, port, *(pod_name(space, it) for it in range(3)))


def issue(space, *key, subject="/", addresses=()):
    """Makes the secret `issued` as cert-manager does: with no subject, and with a key in the form before PKCS#8."""
    names = ",".join([*(f"DNS:{it}" for it in space.hosts), *(f"IP:{it}" for it in addresses)])
    folder = space.folder / "tls"
    (folder / "tls.key").write_text(sh("openssl", *key))
    (folder / "ca.crt").write_text(space.file("ca.pem"))
    sign = f"openssl req -x509 -CA ca.pem -CAkey ca.key -key tls.key -out tls.crt -days 90 -subj {subject}"
    extensions = f"-addext basicConstraints=critical,CA:FALSE -addext subjectAltName=critical,{names}"
    sh(*sign.split(), *extensions.split(), cwd=folder)
    space.store("issued", "tls.crt", "tls.key", "ca.crt")
    return space.file("tls.crt").strip()


def type_in(space, heading):
    """Runs the first commands below a heading of docs/kubernetes.md, except those of Helm."""
    section = (REPO / "docs/kubernetes.md").read_text().split(f"# {heading}\n")[1]
    text = re.search(r"```sh\n(.*?)```", section, re.DOTALL)[1]
    sh("bash", "-euo", "pipefail", "-c", "helm() { :; }\n" + re.sub(r"\bprod\b", space.name, text), cwd=space.folder)


def the_last_release_upgrades_in_place_and_takes_new_certificates(space):
    def identity():
        cluster, address = space.describe(), space.get("service/shop-kafka")["spec"]["clusterIP"]
        brokers = [(it["id"], it["host"], it["port"]) for it in cluster["brokers"]]
        return cluster["cluster_id"], brokers, address, space.uids("pvc"), certificates(space)

    chart = space.folder / "released.tgz"
    sh("git", "-C", REPO, "archive", "--prefix=milena/", "-o", chart, f"{LAST}:deploy/helm/milena")
    space.make_files(released(LAST))
    image = {**SMALL["image"], "tag": f"{RUN}-released"}
    space.install(chart, image=image, settings={}, securitySecret="shop-files")
    before = identity()
    scheme = "https" if "milena.http.security=SSL" in space.file("server.properties") else "http"
    with space.load() as outcomes:
        space.upgrade(image=SMALL["image"])
        assert identity() == before
        assert get(space, f"{scheme}://{space.service}:8081/subjects") == "200"
        if scheme == "http":
            assert "passwords for the schema registry" in space.milena("security", "check", fails=True)

        first = issue(space, "genrsa", "-traditional", "2048")
        space.upgrade(tlsSecret="issued", settings={"milena.restart.delay.ms": 0, "milena.http.security": "SSL"})
        assert certificates(space) == first
        pods = space.uids("pods")
        second = issue(space, "ecparam", "-genkey", "-noout", "-name", "prime256v1")
        ports = 9092, 8081, 8082, 9644
        until(lambda: {certificates(space, it) for it in ports} == {second}, "the certificate is renewed", every=3)
        space.settle()
        assert space.uids("pods") == pods
        assert get(space, f"https://{space.service}:8082/topics/java") == "200"
        space.milena("security", "check")
    space.assert_kept(outcomes)


def the_page_protects_a_running_release_and_changes_its_password(space):
    space.install()
    with space.load() as outcomes:
        pass
    type_in(space, "TLS and logins")
    space.upgrade(securitySecret="shop-files")
    assert "nodes that know milena.peer.secret" in space.milena("security", "check")
    assert "Failed to get metadata" in space.python(TOPICS, "bootstrap.servers=shop-kafka", fails=True)
    for place in (
        "shop-kafka:8081/subjects",
        f"shop-kafka.{space.name}:8081/subjects",
        f"{space.service}.cluster.local:8082/topics",
        f"{pod_name(space, 0)}:9644/livez",
    ):
        assert get(space, f"https://{place}") == "200"
        assert re.search("Connection|Disconnected|BadStatusLine", get(space, f"http://{place}", fails=True))
    at = "--bootstrap-server=localhost:9092", "--command-config=/mnt/shared/config/client.properties"
    assert "java" in space.milena("kafka-topics", "--list", *at).split()

    type_in(space, "Topics and users")
    topic = {"kind": "KafkaTopic", "metadata": {"name": "shop.orders"}, "spec": {"partitions": 2}}
    acl = {"resource": {"type": "topic", "name": "shop.orders"}, "operations": ["Read"]}
    spec = {"authentication": {"type": "scram-sha-512"}, "authorization": {"type": "simple", "acls": [acl]}}
    space.upgrade(apply={"resources": [topic, {"kind": "KafkaUser", "metadata": {"name": "shop"}, "spec": spec}]})
    password = base64.b64decode(space.get("secret/shop")["data"]["password"]).decode()
    client = f"bootstrap.servers={space.service}", "security.protocol=SASL_SSL", f"ssl.ca.pem={space.file('ca.pem')}"
    login = "sasl.mechanism=SCRAM-SHA-512", "sasl.username=shop", f"sasl.password={password}"
    assert space.python(TOPICS, *client, *login) == "shop.orders"

    old = space.password()
    type_in(space, "A new password for the administrator")
    assert space.password() != old
    until(lambda: space.milena("topic", "list"), "the pod has the new password", ignoring=AssertionError, every=5)
    assert get(space, f"https://{space.service}:8081/subjects") == "200"
    space.assert_kept(outcomes)


def one_broker_runs_with_the_values_of_a_platform(space):
    space.kubectl("label", "namespace", space.name, "pod-security.kubernetes.io/enforce=restricted")
    nodes = space.kubectl("get", "nodes", "-o", 'jsonpath={..addresses[?(@.type=="InternalIP")].address}').split()
    space.make_files()
    certificate = issue(space, "genrsa", "2048", subject="/CN=shop", addresses=nodes)
    space.install(
        replicas=1,
        securitySecret="shop-files",
        tlsSecret="issued",
        listeners={"inside": {"protocol": "SSL"}},
        settings={"listener.name.inside.ssl.client.auth": "required"},
        external={"type": "NodePort"},
        console={"host": "kafka.example.org", "tlsSecret": "issued"},
        podSecurityContext={"runAsUser": 1000680000, "fsGroup": 1000680000},
        serviceAccount={"create": True},
        extraVolumes=[{"name": "more", "secret": {"secretName": "issued"}}],
        extraVolumeMounts=[{"name": "more", "mountPath": "/mnt/more"}],
    )
    said = space.kubectl("exec", "shop-kafka-0", "--", "sh", "-c", "id -u; cat /mnt/more/tls.crt")
    assert said.strip() == f"1000680000\n{certificate}"
    assert space.get("pod/shop-kafka-0")["spec"]["serviceAccountName"] == "shop-kafka"
    assert space.get("service/shop-kafka-console")["spec"]["ports"][0]["appProtocol"] == "https"
    with space.load(f"{nodes[0]}:31090") as outcomes:
        assert "from or to 1" in space.upgrade(replicas=3, fails=True)

    at = f"--bootstrap-server={space.service}:9095", "--command-config=/mnt/shared/config/client.properties"
    space.milena("kafka-acls", *at, "--add", "--allow-principal=User:CN=shop", "--producer", "--topic=java")
    client = f"bootstrap.servers={space.service}", "security.protocol=SSL", f"ssl.ca.pem={space.file('ca.pem')}"
    own = f"ssl.certificate.pem={certificate}", f"ssl.key.pem={space.file('tls.key')}"
    assert space.python(TOPICS, *client, *own) == "java"
    assert "Failed to get metadata" in space.python(TOPICS, *client, fails=True)
    assert get(space, f"https://{space.service}:8082/topics/java") == "200"
    space.upgrade(podLabels={"restarted": "once"})
    space.assert_kept(outcomes)
