#!/usr/bin/env python3
"""Starts a Kubernetes with three kubelets, runs a command in it, and removes everything.

It needs root. The images are named as in the manual. No network leads out.
"""

import argparse
import json
import os
import socket
import subprocess
import sys
import tomllib
from pathlib import Path

import sandbox
import volumes
from control_plane import K8S, ControlPlane, condition, run, wait_for
from images import Image, pack_pause

VERSION = tomllib.loads((K8S.parent / "Cargo.toml").read_text())["workspace"]["package"]["version"]
GATEWAY = "10.244.0.1"
ZONES = ("zone-a", "zone-b", "zone-c")
NETWORK = f"""link set lo up
link add pods address 02:00:00:00:00:01 up type bridge
address add {GATEWAY}/16 dev pods
route add 10.96.0.0/16 dev pods
"""
# Many clusters keep answers for 30 s. That slows each restart, so only two namespaces have it.
COREFILE = f""". {{
  bind {GATEWAY}
  kubernetes cluster.local in-addr.arpa {{
    kubeconfig kubeconfig own
    ttl 30
  }}
  cache 30 default.svc.cluster.local helm.svc.cluster.local
}}
"""


def parser_with_binaries(description: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--broker", required=True, type=Path, help="the broker's binary")
    parser.add_argument("--operator", type=Path, help="the operator's binary")
    parser.add_argument("--released", type=Path, help="streambus-COMMIT of .ci/released, for streambus:released")
    return parser


def pack_images(folder: Path, options: argparse.Namespace) -> None:
    pack_pause(folder / "pause")
    for name, stage, tag in (
        ("broker", "broker", f"streambus:{VERSION}"),
        ("operator", "operator", f"streambus-operator:{VERSION}"),
        ("released", "broker", "streambus:released"),
    ):
        if binary := getattr(options, name):
            Image(stage, binary, folder / name).pack([tag, f"registry.example.com/{tag}"])


def write_profiles(folder: Path) -> None:
    """The default profile bans io_uring only from containerd 2 on, so `epoll.json` does it here."""
    folder.mkdir()
    profile = json.loads((K8S / "seccomp/streambus.json").read_text())
    (folder / "streambus.json").write_text(json.dumps(profile))
    (rule,) = (rule for rule in profile["syscalls"] if "io_uring_setup" in rule["names"])
    rule |= {"action": "SCMP_ACT_ERRNO", "errnoRet": 1}
    (folder / "epoll.json").write_text(json.dumps(profile))


def make_network(folder: Path) -> None:
    run("ip", "-batch", "-", given=NETWORK)
    if not Path("/proc/sys/net/bridge").exists():
        sandbox.skip("Services need the kernel's module br_netfilter; load it with modprobe")
    for name in ("ipv4/ip_forward", "bridge/bridge-nf-call-iptables"):
        Path("/proc/sys/net", name).write_text("1")
    (folder / "resolv.conf").write_text(f"nameserver {GATEWAY}\n")


def start(options: argparse.Namespace) -> ControlPlane:
    """Afterwards, kubectl and helm in any child process use this cluster."""
    folder = sandbox.enter()
    make_network(folder)
    pack_images(folder / "images", options)
    write_profiles(folder / "seccomp")
    plane = ControlPlane(folder, GATEWAY)
    for name in [name for name in os.environ if name.startswith(("HELM_", "XDG_", "KUBE", "CONTAINERD_"))]:
        del os.environ[name]
    os.environ |= {"HOME": str(folder), "KUBECONFIG": str(plane.kubeconfig)}
    plane.start(with_kubelets=True)
    for number, zone in enumerate(ZONES):
        name = f"machine-{number}"
        plane.spawn(K8S / "tests/machine", folder / name, str(number), zone, name=name)
    # The size of the table of connections is the whole host's, and 0 leaves it alone.
    plane.spawn(
        "kube-proxy", "--kubeconfig=kubeconfig", "--cluster-cidr=10.244.0.0/16", "--conntrack-max-per-core=0",
        "--hostname-override=machine-0", f"--oom-score-adj={int(Path('/proc/self/oom_score_adj').read_text())}",
    )  # fmt: skip
    (folder / "Corefile").write_text(COREFILE)
    plane.spawn("coredns")
    volumes.serve(plane)
    wait_for("the machines, DNS and Services", lambda: is_ready(plane))
    return plane


def is_ready(plane: ControlPlane) -> bool:
    ended = [process.args for process in plane.processes if process.poll() is not None]
    assert not ended, f"{ended} ended:\n{run('tail', '--lines=5', *plane.folder.glob('*.log'))}"
    machines = plane.call("GET", "/api/v1/nodes")["items"]
    if [condition(one, "Ready")["status"] for one in machines] != ["True"] * sandbox.MACHINES:
        return False
    socket.create_connection(("kubernetes.default.svc.cluster.local", 443), timeout=5).close()
    return True


def main() -> int:
    parser = parser_with_binaries(__doc__)
    parser.add_argument("command", nargs="*", default=["bash"], help="what to run, after -- (default: bash)")
    options = parser.parse_args()
    print(f"the cluster runs; its logs are in {start(options).folder}", file=sys.stderr)
    return subprocess.run(options.command).returncode


if __name__ == "__main__":
    sys.exit(main())
