// What a small shop has in its cluster: topics, schemas, groups, and a steady flow of records.
import { until } from "./cluster.js";

export const ORDER = {
  type: "record",
  name: "Order",
  fields: [
    { name: "id", type: "long" },
    { name: "item", type: "string" },
  ],
};
const SHIPMENT =
  'syntax = "proto3";\npackage shop;\n\nmessage Shipment {\n  string carrier = 1;\n  int32 parcels = 2;\n}\n';
const ITEMS = ["lamp", "chair", "desk", "shelf", "rug", "mirror", "clock"];
const CITIES = ["Lisbon", "Osaka", "Nairobi", "Oslo", "Quito"];
export const ORDERS = 300;

export async function seed(cluster) {
  // Commands and raw requests come without a login.
  const anonymous = (resource_type) => ({
    principal: "User:ANONYMOUS",
    resource_type,
    resource_name: "*",
    operation: "all",
  });
  await until("ACLs are taken", () =>
    cluster.api("POST /acls", { acls: ["topic", "group", "transactional_id"].map(anonymous) }),
  );
  for (const [name, partitions, settings] of [
    ["orders", 3],
    ["page-views", 6],
    ["payments", 1],
    ["prices", 2, { "cleanup.policy": "compact" }],
    ["shipments", 1],
  ]) {
    await cluster.api("POST /topics", { name, partitions, replication_factor: 3, settings });
  }
  await cluster.healthy();

  const first = Date.now() - ORDERS * 1000;
  const orders = Array.from({ length: ORDERS }, (_, id) => ({
    key: `order-${id}`,
    value: JSON.stringify({ id, item: ITEMS[id % 7], count: 1 + (id % 4), city: CITIES[id % 5], paid: id % 3 > 0 }),
    headers: [{ name: "source", value: id % 2 ? "web" : "app" }],
    partition: id % 3,
    timestamp_ms: first + id * 1000,
  }));
  await cluster.api("POST /topics/orders/records", { records: orders });
  await cluster.api("POST /topics/prices/records", {
    records: ["11.00", "12.50"].map((value) => ({ key: "lamp", value })),
  });
  await until("the registry takes schemas", () =>
    cluster.api("POST /registry/subjects/payments-value/versions", { schema: JSON.stringify(ORDER) }),
  );
  await cluster.api("POST /registry/subjects/shipments-value/versions", { schemaType: "PROTOBUF", schema: SHIPMENT });
  await until("billing has offsets", () => cluster.api("POST /groups/billing/seek", { topics: ["orders"], to: "40" }));
  await cluster.api("POST /groups/archive/seek", { topics: ["page-views"], to: "start" });

  cluster.command("topic", "consume", "page-views", "--group=analytics", "--follow");
  const producer = cluster.command("topic", "produce", "page-views");
  const view = (index) => `${JSON.stringify({ page: `/shop/${ITEMS[index % 7]}`, city: CITIES[index % 5] })}\n`;
  const wave = () => Math.round(30 + 12 * Math.sin(Date.now() / 9000) + 6 * Math.sin(Date.now() / 2300));
  setInterval(
    () => producer.stdin.write(Array.from({ length: wave() }, (_, index) => view(index)).join("")),
    500,
  ).unref();
}
