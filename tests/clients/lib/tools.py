"""Brings what the programs need onto this machine: tools by apt where they are missing, packages by
each language's own client at the versions in the committed lock files. All of it lands under target/."""

import functools
import hashlib
import os
import pathlib
import re
import shutil
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
HERE = ROOT / "tests" / "clients"
WORK = ROOT / "target" / "clients"
# A first build fetches some hundred megabytes over a slow line.
BUILD_TIMEOUT_S = 900
APT_TIMEOUT_S = 600
# Debian's name of each command's package. Its compilers and runtimes are too old.
APT_PACKAGES = {"cargo": "cargo", "kcat": "kcat", "make": "make", "openssl": "openssl"}
# The oldest version of each compiler and runtime, and the argument that prints the version.
VERSIONS_MIN = {
    "gcc": ("16", "-dumpfullversion"), "g++": ("16", "-dumpfullversion"), "go": ("1.27", "version"),
    "java": ("25", "--version"), "javac": ("25", "--version"), "mvn": ("3.10", "--version"),
    "node": ("26", "--version"),
}


class Missing(Exception):
    """A runtime is not to be had on this machine: the part is skipped. Its text says what."""


class Broken(Exception):
    """A program of ours, or a package of its lock file, does not install or build: the part fails."""


def run(command, cwd=ROOT, timeout=BUILD_TIMEOUT_S, extra=None):
    """Runs a build step; on failure says its last words."""
    environment = {**os.environ, **(extra or {})}
    try:
        done = subprocess.run([str(word) for word in command], cwd=cwd, env=environment, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=timeout, check=False)
    except subprocess.TimeoutExpired:
        raise Broken(f"{command[0]} took more than {timeout} s") from None
    except FileNotFoundError:
        raise Missing(f"{command[0]} is not installed") from None
    text = done.stdout.decode(errors="replace")
    if done.returncode != 0:
        raise Broken(f"{' '.join(str(word) for word in command[:4])} failed: {' '.join(text.split())[-400:]}")
    return text


def need(*commands):
    """Makes sure that commands exist and are new enough, by apt where this is Debian and we are root."""
    apt(sorted({APT_PACKAGES[command] for command in commands
                if command in APT_PACKAGES and shutil.which(command) is None}))
    for command in commands:
        if shutil.which(command) is None:
            raise Missing(f"{command} is not installed")
        if command in VERSIONS_MIN:
            refuse_old(command)


def need_packages(*packages):
    """Makes sure of Debian packages that bring no command (headers)."""
    if shutil.which("dpkg-query") is None:
        return  # another system: the build itself will tell
    apt([package for package in packages if subprocess.run(
        ["dpkg-query", "-W", "-f", "${db:Status-Status}", package], capture_output=True, check=False
    ).stdout != b"installed"])


def apt(packages):
    """Installs Debian packages by name."""
    if packages and shutil.which("apt-get") and os.geteuid() == 0:
        quiet = {"DEBIAN_FRONTEND": "noninteractive"}
        try:
            run(["apt-get", "update", "-qq"], timeout=APT_TIMEOUT_S, extra=quiet)
            run(["apt-get", "install", "-y", "-qq", "--no-install-recommends", *packages], timeout=APT_TIMEOUT_S,
                extra=quiet)
        except Broken as broken:
            raise Missing(str(broken)) from None


def fresh(place, *sources):
    """Whether `place` was built from exactly these files; `built` says so afterwards."""
    stamp = place / ".built-from"
    return stamp.is_file() and stamp.read_text() == digest(sources)


def built(place, *sources):
    """Marks `place` as built from these files."""
    (place / ".built-from").write_text(digest(sources))


def digest(sources):
    """One checksum of all files, and of the Python whose virtual environments they describe."""
    every = hashlib.sha256(sys.version.encode())
    for source in sources:
        every.update(pathlib.Path(source).read_bytes())
    return every.hexdigest()


def python():
    """The interpreter of a virtual environment with the pinned packages."""
    place, wanted = WORK / "python", HERE / "python" / "requirements.txt"
    if not fresh(place, wanted):
        if shutil.which("python3") == "/usr/bin/python3":
            need_packages("python3-venv")  # Debian's own Python comes without it
        shutil.rmtree(place, ignore_errors=True)
        run(["python3", "-m", "venv", place])
        run([place / "bin" / "pip", "install", "-q", "--disable-pip-version-check", "--no-deps", "-r", wanted])
        built(place, wanted)
    return place / "bin" / "python"


def node_modules():
    """The directory in which the packages of package-lock.json are installed, with the programs."""
    need("node", "npm")
    place = WORK / "js"
    source = HERE / "js"
    sources = [source / "package.json", source / "package-lock.json", *sorted(source.glob("*.js"))]
    if not fresh(place, *sources):
        place.mkdir(parents=True, exist_ok=True)
        for file in sources:
            shutil.copy(file, place)
        run(["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=place)
        built(place, *sources)
    return place


def go_programs():
    """The directory of the built Go programs."""
    need("go")
    place = WORK / "go"
    place.mkdir(parents=True, exist_ok=True)
    # Go itself knows what is built already. GOTOOLCHAIN: never another compiler than this machine's.
    build = ["go", "build", "-mod=readonly"]
    for arguments in (["-o", f"{place}/", "./franz", "./sarama", "./sequencer", "./shares"],
                      ["-modfile=sarama-1.43.mod", "-o", f"{place}/sarama-1.43", "./sarama"]):
        run([*build, *arguments], cwd=HERE / "go", extra={"GOTOOLCHAIN": "local"})
    return place


def java_classpath(version: str = "") -> str:
    """The class path of the built Java programs. The pom has the usual version of the client."""
    need("java", "javac", "mvn")
    place = WORK / f"java{version}"
    sources = [HERE / "java" / "pom.xml", *sorted((HERE / "java/src/main/java").glob("*.java"))]
    if not fresh(place, *sources):
        # Maven would leave the jars of another version on the class path.
        shutil.rmtree(place / "dependency", ignore_errors=True)
        run(["mvn", "-B", "-q", f"-Doutput.directory={place}", "compile", "dependency:copy-dependencies",
             *([f"-Dkafka.version={version}"] if version else [])], cwd=HERE / "java")
        built(place, *sources)
    return f"{place}/classes:{place}/dependency/*"


def librdkafka():
    """The directory of the built librdkafka with its test runner."""
    need("cargo", "gcc", "g++", "make")
    need_packages("libssl-dev", "zlib1g-dev", "libzstd-dev", "rapidjson-dev")
    return pathlib.Path(run([HERE / "librdkafka-build"]).splitlines()[-1])


@functools.cache
def refuse_old(command):
    """Refuses a compiler or a runtime that is older than VERSIONS_MIN says."""
    wanted, argument = VERSIONS_MIN[command]
    text = run([command, argument])
    found = re.search(r"(?:^(?:openjdk |java |javac |v)?|Apache Maven |version go)(\d+(?:\.\d+)*)", text, re.MULTILINE)
    if not found or [*map(int, found[1].split("."))] < [*map(int, wanted.split("."))]:
        raise Missing(f"{command} is {found[1] if found else text.strip()}, needs {wanted} or later")


def quiet_environment():
    """For the programs: Python leaves no compiled files beside its sources."""
    return {**os.environ, "PYTHONDONTWRITEBYTECODE": "1"}
