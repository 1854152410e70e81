import assert from "node:assert/strict";
import { Cluster, until } from "../cluster.js";

export async function a_link_is_created_verified_and_failed_over(visitor, cluster) {
  const other = new Cluster(cluster.binary, { open: true });
  try {
    await other.start(1);
    await other.api("POST /topics", { name: "mirrored", partitions: 1 });
    await other.api("POST /topics/mirrored/records", { records: [{ value: "a" }, { value: "b" }] });
    await visitor.open("mirrors");
    await visitor.see("No links");
    await visitor.click("Create link");
    visitor.expectError(/status of 409.*mirrors/);
    const Source = `127.0.0.1:${other.nodes[0].kafka}`;
    for (const [values, refusal] of [
      // The other cluster's block of ports has this one to spare.
      [{ Source: `127.0.0.1:${other.nodes[0].kafka + 50}` }, /cannot be used.*refused/i],
      [{ Source: `127.0.0.1:${cluster.nodes[0].kafka}` }, /The source is this cluster/],
      [{ Source, "User at the source": "nobody", Password: "wrong" }, /cannot be used.*(login|authentication)/i],
    ]) {
      await visitor.fill({ Name: "dr", ...values });
      await visitor.click("Create");
      await visitor.see(refusal);
    }
    assert.equal((await cluster.api("GET /mirrors")).total, 0);
    await visitor.fill({ "User at the source": "", Password: "", Topics: "mirror.*", "Bytes a second": "1000000" });
    await visitor.submit("Create");
    await visitor.row("Mirrored topics", "mirrored", "Mirroring").waitFor();
    await until("the records arrive", async () => Number((await cluster.api("GET /topics/mirrored")).records) === 2);
    const { settings } = await cluster.api("GET /mirrors/dr");
    await visitor.click("Edit");
    await visitor.fill({ "Excluded topics": "mirror-tmp" });
    await visitor.check("mirror-edit");
    await visitor.submit("Save");
    assert.deepEqual((await cluster.api("GET /mirrors/dr")).settings, { ...settings, exclude: "mirror-tmp" });
    await visitor.click("Verify");
    await visitor.submit("Verify link");
    await visitor.row("Compared topics", "mirrored", "Equal").waitFor();
    await visitor.check("mirror");

    await visitor.click("Fail over");
    await visitor.fill({ "Type dr to confirm": "dr" });
    await visitor.click("Preview");
    await visitor.row("Partitions", "mirrored", "2").waitFor();
    await visitor.submit("Fail over now");
    await visitor.row("Mirrored topics", "mirrored", "Writable").waitFor();
    visitor.expectError(/status of 404.*mirrors\/dr/);
    await visitor.click("Delete");
    await visitor.fill({ "Type dr to confirm": "dr" });
    await visitor.submit("Delete link");
    await visitor.see("No links");
    assert.equal((await cluster.api("GET /mirrors")).total, 0);
    for (const topic of ["mirrored", "_mirrors"]) await cluster.api(`DELETE /topics/${topic}`);
  } finally {
    other.stop();
  }
}

export async function a_link_that_does_not_work_does_not_look_well(visitor, { binary }) {
  const own = new Cluster(binary, { open: true });
  try {
    await own.start(1);
    await own.api("PUT /mirrors/loop?check=false", { source: `127.0.0.1:${own.nodes[0].kafka}` });
    await visitor.page.goto(`${own.nodes[0].url}/ui/mirrors`);
    const row = visitor.row("Links", "loop", /Failing|Source down/);
    assert.doesNotMatch(await row.innerText(), /0 ms/);
    await visitor.follow("loop");
    await visitor.see("They appear once the link works.");
    await visitor.page.goto("about:blank");
  } finally {
    own.stop();
  }
}
