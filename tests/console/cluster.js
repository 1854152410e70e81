// Three real nodes with two cores each, logins, ACLs and an audit log, on free ports.
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

export const PATIENCE_MS = 60_000;

const SETTINGS = {
  "node.cores": 2,
  "node.spin_us": 0,
  "log.format": "text",
  "clients.metrics": true,
  "storage.wal_file_bytes": 16 << 20,
  "storage.min_free_bytes": 16 << 20,
  // A busy machine must not look like a failed node.
  "cluster.session_timeout_ms": 6000,
  "cluster.election_timeout_ms": 2000,
  "groups.initial_rebalance_delay_ms": 0,
  "groups.offsets_topic_num_partitions": 3,
  "transactions.state_log_num_partitions": 3,
  // Without this, no producer could leave a hanging transaction.
  "transactions.partition_verification_enable": false,
  "tracing.slow_request_ms": 1,
};

/** Calls `attempt` until it returns something truthy without throwing, and returns that. */
export async function until(what, attempt) {
  const deadline = Date.now() + PATIENCE_MS;
  for (let last; ; await sleep(150)) {
    try {
      last = await attempt();
      if (last) return last;
    } catch (error) {
      last = error;
    }
    if (Date.now() > deadline) throw new Error(`timed out waiting until ${what}: ${last}`);
  }
}

/** As in tests/harness/ports.rs: a process claims a block of ports by listening on the first. */
const BLOCKS = { first: 20_000, end: 29_000, ports: 100 };

/** The first port of a block that no other test run uses. */
async function claimPorts() {
  for (let first = BLOCKS.first; first < BLOCKS.end; first += BLOCKS.ports) {
    const claim = createServer().listen(first, "127.0.0.1").unref();
    if (await once(claim, "listening").catch(() => false)) return first + 1;
  }
  throw new Error("no block of ports is free");
}

export class Cluster {
  folder = mkdtempSync(join(tmpdir(), "streambus-console-"));
  password = randomUUID();
  nodes = [];
  #children = new Set();

  /** An open cluster has no logins. */
  constructor(binary, { open = false } = {}) {
    this.binary = binary;
    this.open = open;
    writeFileSync(join(this.folder, "password"), this.password, { mode: 0o600 });
  }

  async start(count, settings = {}) {
    for (let id = 0; id < count; id++) await this.#plan(settings);
    this.seeds = this.nodes.map(({ peer }) => `127.0.0.1:${peer}`).join(",");
    await Promise.all(this.nodes.map(({ id }) => this.startNode(id)));
    await this.healthy();
    return this;
  }

  /** Lets a further node join. */
  async addNode(settings = {}) {
    await this.#plan(settings);
    await this.startNode(this.nodes.length - 1);
  }

  async #plan(settings) {
    const first = await claimPorts();
    const [admin, peer, kafka] = [first, first + 1, first + 2];
    this.nodes.push({ id: this.nodes.length, kafka, peer, admin, url: `http://127.0.0.1:${admin}`, settings });
  }

  async startNode(id, more = {}) {
    const node = this.nodes[id];
    const security = {
      "security.authorize": true,
      "security.admin_user": "admin",
      "security.admin_password_file": join(this.folder, "password"),
      "cluster.tls_required": false,
      "audit.output": "file",
    };
    const settings = {
      ...SETTINGS,
      "tiering.url": `file://${join(this.folder, "store")}`,
      "tiering.upload_age_ms": 100,
      ...(!this.open && security),
      "node.id": id,
      "data.dir": join(this.folder, `node-${id}`),
      "listeners.main.port": node.kafka,
      "listeners.main.core_port_first": node.kafka + 1,
      "admin.address": `127.0.0.1:${node.admin}`,
      "cluster.address": `127.0.0.1:${node.peer}`,
      "cluster.seeds": this.seeds,
      ...node.settings,
      ...more,
    };
    const log = join(this.folder, `node-${id}.log`);
    const flags = Object.entries(settings).flatMap(([name, value]) => ["--set", `${name}=${value}`]);
    node.process = this.#spawn(["start", ...flags], ["ignore", "ignore", openSync(log, "a")]);
    const ended = () => node.process.exitCode !== null;
    await until(`node ${id} serves`, async () => ended() || (await fetch(`${node.url}/health/ready`)).ok);
    if (ended()) throw new Error(`node ${id} ended: ${readFileSync(log, "utf8").slice(-2000)}`);
  }

  async kill(id) {
    const { process } = this.nodes[id];
    process.kill("SIGKILL");
    await once(process, "exit");
  }

  healthy = () => until("the cluster is healthy", async () => (await this.api("GET /cluster/health")).healthy);

  /** Calls node 0 as the admin, as in `api("POST /topics", { name })`. Paths of the registry begin with /registry. */
  async api(route, body) {
    const [method, path] = route.split(" ");
    const headers = { "Content-Type": "application/json" };
    if (!this.open) headers.Authorization = `Basic ${btoa(`admin:${this.password}`)}`;
    const url = this.nodes[0].url + (path.startsWith("/registry") ? "" : "/api/v1") + path;
    const response = await fetch(url, { method, headers, body: JSON.stringify(body) });
    if (!response.ok) throw new Error(`${route}: ${response.status} ${await response.text()}`);
    return response.json();
  }

  /** Starts a command of the command line, as User:ANONYMOUS. It ends with the cluster at the latest. */
  command(...words) {
    const child = this.#spawn([...words, `--bootstrap=127.0.0.1:${this.nodes[0].kafka}`], ["pipe", "ignore", "ignore"]);
    child.stdin.on("error", () => {});
    return child;
  }

  #spawn(words, stdio) {
    const env = { ...process.env, HOME: this.folder, XDG_CONFIG_HOME: this.folder };
    const child = spawn(this.binary, words, { stdio, env });
    this.#children.add(child);
    return child;
  }

  stop() {
    for (const child of this.#children) child.kill("SIGKILL");
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 10 });
  }
}
