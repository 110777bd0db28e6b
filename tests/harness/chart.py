"""Renders the Helm chart, without a cluster."""

import json
import os
import shutil
import subprocess

import yaml

from harness.broker import CACHE, REPO

CHART = REPO / "deploy/helm/milena"
HELM = shutil.which("helm") or CACHE / "helm/bin/helm"


def helm(values, *command, chart=CHART):
    words = [HELM, *command, chart, "--namespace=prod", "--values=-", "--kubeconfig", os.devnull]
    return subprocess.run(words, input=json.dumps(values), capture_output=True, text=True, timeout=120, check=False)


def render(chart=CHART, **values):
    """The objects of the release `shop`, by kind and name."""
    done = helm(values, "template", "shop", chart=chart)
    assert done.returncode == 0, done.stderr
    return {(it["kind"], it["metadata"]["name"]): it for it in yaml.safe_load_all(done.stdout) if it}


def pod_of(objects):
    return objects["StatefulSet", "shop-kafka"]["spec"]["template"]["spec"]


def container_of(objects):
    return pod_of(objects)["containers"][0]
