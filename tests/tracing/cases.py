"""The cases of `run`. usage: cases.py CASE BROKER [ZIPKIN_JAR]"""

import concurrent.futures
import contextlib
import datetime
import http.server
import json
import os
import pathlib
import re
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request

import attributes as span_attributes
import grpc
from launcher import SMALL_FILES, Node, clean_environment, free_ports
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2 as messages
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2_grpc as services

BROKER = sys.argv[2]
TRACE, CALLER = "0af7651916cd43dd8448eb211c803100", "b7ad6b7169203300"
STAGES = ["parse", "queue", "sync", "respond"]
PATIENCE_S = 240
SETTINGS = {**SMALL_FILES, "node.cores": 1, "log.level": "warn"}


def eventually(what, look):
    deadline = time.monotonic() + PATIENCE_S
    while not (found := look()):
        assert time.monotonic() < deadline, f"never came true: {what}"
        time.sleep(0.1)
    return found


@contextlib.contextmanager
def running(command, **options):
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def node(*settings, **variables):
    """Yields the bootstrap and admin addresses of a node with the topic `t`."""
    with Node(BROKER, settings={**SETTINGS, **dict(one.split("=", 1) for one in settings), **variables}) as started:
        started.anonymous.run("topic", "create", "t")
        yield started.bootstrap["core"], started.admin


def produce(bootstrap, records=b"v\n"):
    command = ["kcat", "-P", "-b", bootstrap, "-t", "t", "-H", f"traceparent=00-{TRACE}-{CALLER}-01"]
    subprocess.run(command, input=records, check=True)


def get(url):
    """The JSON at an address, or None while there is none."""
    with contextlib.suppress(OSError):
        return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=60))
    return None


def certificates():
    """Returns the files of an authority, and of its certificate and key for localhost."""
    subprocess.run([BROKER, "security", "init", "--dir", "pki"], check=True, capture_output=True)
    return [pathlib.Path("pki", name).resolve() for name in ("ca.pem", "node-localhost.pem", "node-localhost.key")]


def check_otlp(received, admin):
    """`received` fills with the headers and the message of each request."""
    def traced():
        return [(headers, of_node.resource, span) for headers, request in received
                for of_node in request.resource_spans for scope in of_node.scope_spans for span in scope.spans
                if span.trace_id.hex() == TRACE]
    (headers, resource, span), *stages = eventually("the trace arrives", traced)
    assert headers["x-token"] == "hush hush", headers
    of_node = {one.key: one.value.string_value for one in resource.attributes}
    assert (of_node["service.name"], of_node["zone"]) == ("orders-bus", "a,b"), of_node
    attributes = {one.key: one.value for one in span.attributes}
    assert (span.name, span.kind, span.parent_span_id.hex()) == ("Produce", span.SPAN_KIND_SERVER, CALLER), span
    assert attributes["messaging.destination.name"].string_value == "t", span
    assert attributes["streambus.core"].WhichOneof("value") == "int_value", span
    assert abs(span.start_time_unix_nano / 1e9 - time.time()) < 2 * PATIENCE_S, span
    assert [(stage.name, stage.parent_span_id) for _, _, stage in stages] == [(one, span.span_id) for one in STAGES]
    assert stages[-1][2].end_time_unix_nano == span.end_time_unix_nano
    eventually("the node counts it", lambda: get(f"http://{admin}/debug/stats")["spans"]["exported"])


def otlp_grpc():
    """Set up by the standard variables alone, with and without TLS."""
    received = []

    class Receiver(services.TraceServiceServicer):
        def Export(self, request, context):  # noqa: N802
            received.append((dict(context.invocation_metadata()), request))
            return messages.ExportTraceServiceResponse()

    authority, certificate, key = certificates()
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(1))
    services.add_TraceServiceServicer_to_server(Receiver(), server)
    identity = grpc.ssl_server_credentials([(key.read_bytes(), certificate.read_bytes())])
    endpoints = [f"http://127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}",
                 f"https://localhost:{server.add_secure_port('127.0.0.1:0', identity)}"]
    server.start()
    for endpoint in endpoints:
        received.clear()
        with node(OTEL_EXPORTER_OTLP_ENDPOINT=endpoint, OTEL_EXPORTER_OTLP_PROTOCOL="grpc",
                  OTEL_EXPORTER_OTLP_CERTIFICATE=authority, OTEL_EXPORTER_OTLP_HEADERS="x-token=hush%20hush",
                  OTEL_SERVICE_NAME="orders-bus", OTEL_RESOURCE_ATTRIBUTES="zone=a%2Cb") as (bootstrap, admin):
            produce(bootstrap)
            check_otlp(received, admin)
    server.stop(None)


def otlp_http():
    """Set up by settings, with TLS."""
    received = []

    class Receiver(http.server.BaseHTTPRequestHandler):
        def do_POST(self):  # noqa: N802
            body = self.rfile.read(int(self.headers["Content-Length"]))
            assert (self.path, self.headers["Content-Type"]) == ("/v1/traces", "application/x-protobuf")
            received.append((self.headers, messages.ExportTraceServiceRequest.FromString(body)))
            self.send_response_only(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

    authority, certificate, key = certificates()
    server, tls = http.server.HTTPServer(("127.0.0.1", 0), Receiver), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    headers = pathlib.Path("headers").resolve()
    headers.write_bytes(b"\xef\xbb\xbfX-Token: hush hush\r\n")
    with node("tracing.exporter=otlp-http", f"tracing.endpoint=https://localhost:{server.server_port}",
              f"tracing.ca_file={authority}", f"tracing.headers_file={headers}", "tracing.service_name=orders-bus",
              OTEL_RESOURCE_ATTRIBUTES="zone=a%2Cb,service.name=other") as (bootstrap, admin):
        produce(bootstrap)
        check_otlp(received, admin)


def zipkin():
    port = free_ports(1)
    listener = [f"--armeria.ports[0].{one}" for one in ("ip=127.0.0.1", f"port={port}", "protocols[0]=http")]
    address = f"http://127.0.0.1:{port}"
    with running(["java", "-XX:TieredStopAtLevel=1", "-jar", sys.argv[3], *listener], stdout=subprocess.DEVNULL):
        eventually("Zipkin starts", lambda: get(f"{address}/health"))
        with node("tracing.exporter=zipkin", f"tracing.endpoint={address}") as (bootstrap, _):
            produce(bootstrap)
            spans = eventually("the trace arrives", lambda: get(f"{address}/api/v2/trace/{TRACE}"))
    span = next(span for span in spans if span["name"] == "produce")
    assert (span["kind"], span["parentId"], span["localEndpoint"]["serviceName"]) == ("SERVER", CALLER, "streambus")
    assert span["tags"]["messaging.destination.name"] == "t", span
    assert {one["name"] for one in spans if one["parentId"] == span["id"]} == set(STAGES), spans


def pprof():
    def top(url):
        command = ["go", "tool", "pprof", "-top", "-cum", "-nodefraction=0", url]
        return subprocess.run(command, env={**clean_environment(home), "PPROF_TMPDIR": "."}, check=True, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT).stdout

    def under_load():
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            taking = pool.submit(top, f"http://{admin}/debug/pprof/profile?seconds=2")
            while not taking.done():
                produce(bootstrap, (b"v" * 99 + b"\n") * 2_000)
            return "streambus_broker_kafka::" in taking.result() and taking.result()

    with node("profiling.enabled=true", "topics.retention_bytes=16MiB") as (bootstrap, admin):
        assert "Type: cpu" in eventually("a handler is sampled", under_load)
        subprocess.run([BROKER, "topic", "create", "wide", "--partitions=10000", "--bootstrap", bootstrap],
                       check=True, capture_output=True)
        heap = top(f"http://{admin}/debug/pprof/heap")
        assert "Type: inuse_space" in heap and "streambus" in heap.split("cum%")[1], heap


def waits() -> None:
    """Five fetches wait for records throughout a profile, so their handler gets five times its duration."""
    route, wire = "/debug/pprof/block?seconds=1", span_attributes.wire
    topics = [{"topic": "t", "partitions": [{"partition_max_bytes": 1_000}]}]
    fetch = wire.request(span_attributes.APIS["Fetch"], 11, {"max_wait_ms": 30_000, "min_bytes": 1, "topics": topics})

    def fetches_waiting() -> float:
        command = ["go", "tool", "pprof", "-top", "-unit=s", "-nodefraction=0", "-focus=kafka::api::fetch",
                   "-tagfocus=thread=core", started.url + route]
        top = subprocess.run(command, env={**clean_environment(home), "PPROF_TMPDIR": "."}, check=True, text=True,
                             capture_output=True).stdout
        assert "Type: delay" in top, top
        return float(re.search(r"accounting for ([\d.]+)", top)[1]) / float(re.search(r"Duration: ([\d.]+)s", top)[1])

    settings = {**SETTINGS, "profiling.enabled": True}
    with Node(BROKER, settings=settings) as started, contextlib.ExitStack() as opened:
        started.anonymous.run("topic", "create", "t")
        assert fetches_waiting() == 0
        connections = [opened.enter_context(span_attributes.connect(started.bootstrap["core"])) for _ in range(5)]
        for connection in connections:
            connection.socket.sendall(fetch * (PATIENCE_S // 30))
        eventually("the profile has five waits", lambda: abs(fetches_waiting() - 5) < 0.1)
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            def graph_beside_a_refusal() -> bool:
                answers = dict(pool.map(started.exchange, [f"GET {route}&format=svg"] * 2))
                return set(answers) == {200, 429} and "kafka::api::fetch" in answers[200]
            eventually("one profile runs at a time", graph_beside_a_refusal)
        assert started.exchange(f"GET {route}&hertz=0")[0] == 400
    with Node(BROKER, settings=SETTINGS) as started:
        status, words = started.exchange(f"GET {route}")
        assert status == 404 and "profiling.enabled" in words, words


def attributes() -> None:
    span_attributes.check(BROKER)


def log_times() -> None:
    for form, start in (("json", '{"timestamp":"'), ("text", "")):
        began = time.time()
        with Node(BROKER, settings={**SETTINGS, "log.level": "info", "log.format": form}) as started:
            started.stop()
            times = re.findall(rf"^{start}(\d\S+?)\.(\d+)Z", started.output(), re.M)
        assert times, form
        for seconds, decimals in times:
            assert len(decimals) == 9, decimals
            assert began - 1 <= datetime.datetime.fromisoformat(f"{seconds}Z").timestamp() <= time.time(), seconds


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="streambus-tracing-") as home:
        os.chdir(home)
        os.environ["XDG_CONFIG_HOME"] = home
        cases = (attributes, log_times, waits, otlp_grpc, otlp_http, zipkin, pprof)
        {case.__name__: case for case in cases}[sys.argv[1]]()
