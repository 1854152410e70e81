import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request } from "node:http";

export async function the_console_works_below_the_prefix_of_a_proxy(visitor, cluster) {
  const prefix = "/tools/bus";
  const proxy = createServer((asked, answer) => {
    const { url, method, headers } = asked;
    if (!url.startsWith(`${prefix}/`)) return answer.writeHead(404).end();
    const passed = request(cluster.nodes[0].url + url.slice(prefix.length), { method, headers }, (got) =>
      got.pipe(answer.writeHead(got.statusCode, got.headers)),
    );
    asked.pipe(passed.on("error", () => answer.destroy()));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  try {
    const base = `http://127.0.0.1:${proxy.address().port}${prefix}`;
    const headers = { Authorization: `Basic ${btoa(`admin:${cluster.password}`)}` };
    await visitor.context.request.post(`${base}/api/v1/session`, { headers });
    await visitor.page.goto(`${base}/`);
    await visitor.follow("Topics");
    await visitor.follow("orders");
    await visitor.page.reload();
    await visitor.row("Records", "order-299").waitFor();
    assert.equal(visitor.page.url(), `${base}/ui/topics/orders`);
  } finally {
    await visitor.page.goto("about:blank");
    proxy.close().closeAllConnections();
  }
}
