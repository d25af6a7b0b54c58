"""Commands on the node that `node` has started, and on the host beside it."""

import base64
import json
import re
import shlex
import subprocess
import time
from pathlib import Path

NODE = "10.10.0.1"
OUTSIDE = "10.10.0.2"
COREDNS = "10.96.0.10"
ON_OUTSIDE = "nsenter --net=/run/netns/outside"
CHART = "lictor chart -f test/config/values.yaml"


class Failed(Exception):
    """A command has failed, or a deadline has passed."""


def run(command, stdin=""):
    result = subprocess.run(shlex.split(command), input=stdin, capture_output=True, text=True, timeout=400, check=False)
    if result.returncode != 0:
        raise Failed(f"{command}\n{result.stdout}{result.stderr}")
    return result.stdout.strip()


def error_of(command):
    try:
        output = run(command)
    except Failed as error:
        return str(error).partition("\n")[2]
    raise Failed(f"{command} has succeeded: {output}")


def until(what, condition, seconds=120):
    """Returns the first true result of the condition, whose commands may fail until then."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if last := condition():
                return last
        except Failed as error:
            last = error
        if time.monotonic() > deadline:
            raise Failed(f"not within {seconds} s: {what}: {last}")
        time.sleep(0.5)


def get(what):
    return json.loads(run(f"kubectl get {what} -o json"))


def secret(name):
    return {key: base64.b64decode(value).decode() for key, value in get(f"secret {name}")["data"].items()}


def credentials():
    return [secret(f"lictor-{name}") for name in ("admin", "sync", "sidecar")]


def selector(component):
    return f"-l app.kubernetes.io/component={component}"


def pods(component):
    """The UIDs of a component's pods, by name."""
    return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in get(f"pods {selector(component)}")["items"]}


def wait_for_pods(component, count):
    def are_ready():
        found = get(f"pods {selector(component)}")["items"]
        states = [state["ready"] for pod in found for state in pod["status"].get("containerStatuses", [])]
        return states == [True] * count

    until(f"{count} pods of {component} are ready", are_ready, seconds=300)


def helm(arguments):
    run(f"helm {arguments} --wait --wait-for-jobs")


def upgrade(flags):
    helm(f"upgrade {CHART} --reuse-values {flags}")


def admin(arguments, namespace="lictor"):
    return run(f"kubectl -n {namespace} exec lictor-server-0 -- lictor {arguments}")


def wait_for_voters(count):
    until(f"{count} servers vote", lambda: admin("operator raft list-peers").split().count("true") == count)


def pod_finds(service, address, seconds=120):
    lookup = f"kubectl -n default exec web -- nslookup -type=a {service}.service.consul"
    until(f"a pod finds {service}", lambda: address in run(lookup).split(), seconds)


def outside_finds(service, address):
    lookup = f"{ON_OUTSIDE} dig +short @127.0.0.1 -p 8600 {service}.service.consul"
    until(f"the host outside finds {service}", lambda: run(lookup) == address)


def start_outside(name, flags):
    command = f"{ON_OUTSIDE} lictor agent -node={name} -data-dir=/var/lib/{name} {flags}"
    with open(f"logs/{name}.log", "a") as log:
        subprocess.Popen(shlex.split(command), stdout=log, stderr=log)
    run(f"{ON_OUTSIDE} lictor ready -wait=2m")


def start_service(name):
    """Starts a web server with a Service in the namespace `default`, and returns the address of its pod."""
    run(f"kubectl -n default run {name} --image=lictor:test --port=80 --expose -- httpd -f -h /etc")
    return until(f"{name} runs", lambda: get(f"-n default pod {name}")["status"].get("podIP"))


def create_volume(name):
    """Kubernetes applies fsGroup to a local volume, as to a cloud's disk."""
    path = Path("/var/lib/volumes", name)
    path.mkdir(parents=True)
    any_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
    spec = {
        "capacity": {"storage": "10Gi"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": str(path)},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [any_node]}},
    }
    volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}
    run("kubectl apply -f -", json.dumps(volume))


def prepare(volumes):
    """Creates volumes, each for one claim, and selects the namespace `lictor`."""
    for number in range(volumes):
        create_volume(f"volume-{number}")
    run("kubectl config set-context --current --namespace=lictor")


def follow_manual(heading):
    """Runs the commands below a heading of the page about recovery, in the directory `files`."""
    section = Path("kubernetes-recovery.md").read_text().split(f"# {heading}\n")[1].split("\n#")[0]
    commands = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)
    assert commands, heading
    script = "cd files\nchart=../chart\n" + "".join(commands)
    return run(f"bash -ec {shlex.quote(script)}")


def run_steps(steps):
    for step in steps:
        print(step.__name__.replace("_", " "))
        began = time.monotonic()
        try:
            step()
        except Exception:
            print(run("kubectl get pods --all-namespaces -o wide"))
            Path("logs/events.log").write_text(run("kubectl events --all-namespaces"))
            raise
        print(f"   ok after {time.monotonic() - began:.0f} s")
