#!/usr/bin/env python3
"""Installs the Debian package, unpacks the archive, and runs the image's files. It needs root, and changes no file of
the machine.

usage: k8s/with-tools k8s/tests/packages.py BROKER [TEST...]
"""

import configparser
import json
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from control_plane import K8S, run, wait_for
from images import Image, isolate


class Packages(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def round_trip(self, *streambus):
        wait_for("the node", lambda: run(*streambus, "health"))
        run(*streambus, "topic", "create", "orders")
        run(*streambus, "topic", "produce", "orders", given="book\n")
        self.assertEqual(run(*streambus, "topic", "consume", "orders"), "book\n")

    def mount(self, *words):
        run("mount", *words)
        self.addCleanup(run, "umount", "--lazy", words[-1])

    def start_container(self, *flags: str) -> tuple[str, ...]:
        """Runs the image as the container `bus`. Returns the command of its Podman."""
        Image("broker", BROKER, self.folder / "files/image")
        podman = ("podman", f"--root={self.folder}/store", f"--runroot={self.folder}/run", "--storage-driver=vfs")
        podman += ("--runtime=runc", "--cgroup-manager=cgroupfs", "--events-backend=none")
        given = f"--build-context=broker-files={self.folder}/files"
        run(*podman, "build", "--pull=never", given, "--file", K8S / "Containerfile", "--tag=streambus", K8S / "base")
        limits = ("--ulimit=nofile=8192:8192", "--ulimit=nproc=4096:4096", *flags)
        self.addCleanup(run, *podman, "rm", "--all", "--force", "--volumes")
        run(*podman, "run", "--detach", "--name=bus", "--pull=never", "--log-driver=k8s-file", *limits, "streambus")
        return podman

    def copy_of_the_machine(self):
        """The command that runs a program on a copy of the root file system. Changes stay in memory."""
        self.mount("-t", "tmpfs", "tmpfs", self.folder)
        upper, work, root = (self.folder / name for name in ("upper", "work", "root"))
        for one in (upper, work, root):
            one.mkdir()
        self.mount("-t", "overlay", "overlay", "-o", f"lowerdir=/,upperdir={upper},workdir={work}", root)
        for name in ("proc", "sys", "dev"):
            self.mount("--bind", f"/{name}", root / name)
        self.mount("-t", "tmpfs", "tmpfs", root / "run")
        return root, ("chroot", root)

    def test_the_package_installs_and_serves_and_keeps_the_records_when_it_goes(self):
        root, inside = self.copy_of_the_machine()
        archive, package = run(K8S.parent / "ops/package/build", BROKER, root / "packages").split()
        run("sha256sum", "--check", "SHA256SUMS", cwd=root / "packages")
        run("tar", "--extract", "--strip-components=1", "--file", archive, "--directory", root / "packages")
        self.assertEqual(run(root / "packages/streambus", "version"), run(BROKER, "version"))
        # A start in the unpacked folder would take the settings of a server.
        self.assertEqual(list((root / "packages").glob("*.toml")), [])

        run(*inside, "dpkg", "--install", f"/packages/{Path(package).name}")
        docs = root / "packages/unpacked/usr/share/doc/streambus"
        # A small system may tell dpkg to install no documentation.
        run("dpkg", "--extract", package, root / "packages/unpacked")
        self.assertTrue((docs / "manual/runbooks/outage.md").exists())
        for page in (root / "packages").rglob("*.md"):
            links = re.findall(r"\]\(([^):#]+)[)#]", re.sub(r"`.*?`", "", page.read_text()))
            self.assertEqual([link for link in links if not (page.parent / link).exists()], [], page)
        unit = configparser.ConfigParser()
        unit.read(root / "usr/lib/systemd/system/streambus.service")
        service = unit["Service"]
        user = (f"--reuid={service['User']}", f"--regid={service['User']}", "--init-groups", "--no-new-privs")
        start = ("env", f"--chdir={service['WorkingDirectory']}", "setpriv", *user, *service["ExecStart"].split())
        node = subprocess.Popen(
            [*inside, *start, "--cores=1", "--log-level=error"], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL
        )
        self.addCleanup(node.kill)
        self.round_trip(*inside, "/usr/bin/streambus")
        node.terminate()
        self.assertEqual(node.wait(), 0)

        run(*inside, "dpkg", "--purge", "streambus")
        self.assertFalse((root / "usr/bin/streambus").exists())
        self.assertTrue((root / "var/lib/streambus/data/lane-0").is_dir())

    @unittest.skipUnless(shutil.which("podman") and shutil.which("runc"), "podman or runc is not installed")
    def test_the_image_serves_without_root_or_io_uring_and_through_one_port(self):
        # The host's network is the one that `isolate` has made.
        podman = self.start_container("--network=host", "--read-only", "--read-only-tmpfs=false", "--cap-drop=all")
        self.round_trip(BROKER)
        brokers = json.loads(run(BROKER, "cluster", "info", "--format=json"))["brokers"]
        self.assertEqual([(one["host"], one["port"]) for one in brokers], [("localhost", 9092)])
        self.assertIn("epoll", run(*podman, "logs", "bus"))
        run(*podman, "stop", "--time=60", "bus")
        ended = run(*podman, "inspect", "--format={{.Config.User}} {{.State.ExitCode}}", "bus")
        self.assertEqual(ended, "65532:65532 0\n")

    def test_the_image_has_the_library_of_kerberos(self):
        root = Image("broker", BROKER, self.folder / "image").folder / "root"
        (root / "keytab").write_bytes(b"\5\2\0\0\0\17\0\2\0\1R\0\5kafka\0\1h")
        settings = ("--set=listeners.main.sasl=GSSAPI", "--set=security.kerberos_keytab_file=/keytab")
        done = subprocess.run(["chroot", root, "/usr/bin/streambus", "check", *settings], capture_output=True)
        # This advice comes only after the library has been loaded.
        self.assertIn(b"a host in the keytab", done.stdout)

    @unittest.skipUnless(shutil.which("buildah"), "buildah is not installed")
    def test_buildah_builds_the_last_stage(self):
        Image("broker", BROKER, self.folder / "files/image")
        buildah = ("buildah", f"--root={self.folder}/store", f"--runroot={self.folder}/run", "--storage-driver=vfs")
        given = f"--build-context=broker-files={self.folder}/files"
        run(*buildah, "build", "--pull-never", given, "--file", K8S / "Containerfile", "--tag=streambus", K8S / "base")
        root = Path(run(*buildah, "mount", run(*buildah, "from", "--pull-never", "streambus").strip()).strip())
        self.assertEqual(
            [(root / path).stat().st_uid for path in ("usr/bin/streambus", "var/lib/streambus")], [0, 65532]
        )
        self.assertEqual(run("chroot", root, "/usr/bin/streambus", "version"), run(BROKER, "version"))

    @unittest.skipUnless(shutil.which("podman") and shutil.which("runc"), "podman or runc is not installed")
    def test_a_container_with_little_memory_outlasts_load_and_a_heavy_query(self):
        podman = self.start_container("--memory=512m", "--network=none")
        inside = (*podman, "exec", "--interactive", "bus", "streambus")
        self.round_trip(*inside)
        self.assertRegex(run(*podman, "logs", "bus"), r"(?s)512 MiB.*epoll.*seccomp")

        run(*inside, "topic", "create", "wide")
        lines = "".join(f'{{"id":{number},"text":"{"x" * 10_000}"}}\n' for number in range(10_000))
        run(*inside, "topic", "produce", "wide", given=lines)
        # A gigabyte of keys.
        heavy = "SELECT count(*) AS n FROM wide GROUP BY repeat(text, 10) || CAST(id AS VARCHAR)"
        run(*inside, "query", "create", "heavy", "--sql", f"INSERT INTO counts {heavy}")
        wait_for("the query's limit", lambda: "it is paused" in run(*inside, "query", "describe", "heavy"))
        self.assertEqual(run(*inside, "topic", "consume", "orders"), "book\n")
        run(*podman, "stop", "--time=60", "bus")
        self.assertEqual(run(*podman, "inspect", "--format={{.State.ExitCode}}", "bus").strip(), "0")


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    if subprocess.run(["unshare", "--net", "--mount", "true"]).returncode:
        print("SKIP the package and the image: this user may not make namespaces")
        sys.exit(77)
    isolate()
    BROKER = Path(sys.argv.pop(1)).resolve()
    result = unittest.main(verbosity=2, exit=False).result
    sys.exit(1 if not result.wasSuccessful() else 77 if result.skipped else 0)
