#!/usr/bin/env node
// Writes the console's types from the OpenAPI document of a running node, or from a file.
// usage: ops/console/write-types.js http://127.0.0.1:9644/api/v1/openapi.json [OUTPUT]
import { readFileSync, writeFileSync } from "node:fs";

const PREFIX = "/api/v1";

/**
 * The parts of JSON Schema that the document uses.
 * @typedef {object} Schema
 * @property {string} [$ref]
 * @property {string | string[]} [type]
 * @property {unknown[]} [enum]
 * @property {Schema[]} [oneOf]
 * @property {Schema[]} [anyOf]
 * @property {Schema[]} [allOf]
 * @property {Schema} [items]
 * @property {Record<string, Schema>} [properties]
 * @property {string[]} [required]
 * @property {Schema | boolean} [additionalProperties]
 *
 * @typedef {{ content?: Record<string, { schema?: Schema }> }} Body
 * @typedef {{ name: string, in: string, required?: boolean, schema: Schema }} Parameter
 * @typedef {{ parameters?: Parameter[], requestBody?: Body, responses: Record<string, Body> }} Operation
 */

/** @param {string} name */
const identifier = (name) => name.replace(/\W/g, "_");

/** @type {(schema: Schema | undefined) => string} */
function typeOf(schema) {
  if (!schema) return "unknown";
  if (schema.$ref) return identifier(schema.$ref.slice(schema.$ref.lastIndexOf("/") + 1));
  if (schema.enum) return schema.enum.map((value) => JSON.stringify(value)).join(" | ");
  if (schema.allOf) return schema.allOf.map(typeOf).join(" & ");
  const choices = schema.oneOf ?? schema.anyOf;
  if (choices) return choices.map(typeOf).join(" | ");
  if (Array.isArray(schema.type)) return schema.type.map((type) => typeOf({ ...schema, type })).join(" | ");
  if (schema.type === "array") return `Array<${typeOf(schema.items)}>`;
  if (schema.type === "object") return objectOf(schema);
  return schema.type === "integer" ? "number" : (schema.type ?? "unknown");
}

/** @param {Schema} schema */
function objectOf({ properties, required = [], additionalProperties }) {
  if (!properties) {
    return `Record<string, ${typeof additionalProperties === "object" ? typeOf(additionalProperties) : "unknown"}>`;
  }
  const fields = Object.entries(properties).map(([name, schema]) => {
    const key = name === identifier(name) ? name : JSON.stringify(name);
    return `${key}${required.includes(name) ? "" : "?"}: ${typeOf(schema)}`;
  });
  return `{ ${fields.join("; ")} }`;
}

/** @param {Operation} operation */
function routeOf({ parameters = [], requestBody, responses }) {
  /** @param {Body | undefined} body */
  const json = (body) => typeOf(body?.content?.["application/json"]?.schema);
  const own = parameters.filter((parameter) => parameter.in !== "header" && parameter.name !== "int64");
  const params = objectOf({
    properties: Object.fromEntries(own.map((parameter) => [parameter.name, parameter.schema])),
    required: own.filter((parameter) => parameter.required).map((parameter) => parameter.name),
  });
  const answers = Object.entries(responses).filter(([status]) => status.startsWith("2"));
  const answer = [...new Set(answers.map(([, body]) => json(body)))].join(" | ") || "unknown";
  return `{ params: ${params}; body: ${requestBody ? json(requestBody) : "undefined"}; answer: ${answer} }`;
}

const [source, output = new URL("web/api.d.ts", import.meta.url)] = process.argv.slice(2);
if (!source) {
  console.error("usage: ops/console/write-types.js URL_OR_FILE_OF_OPENAPI_JSON [OUTPUT]");
  process.exit(2);
}
/** @type {{ components: { schemas: Record<string, Schema> }, paths: Record<string, Record<string, Operation>> }} */
const openapi = JSON.parse(/^https?:/.test(source) ? await (await fetch(source)).text() : readFileSync(source, "utf8"));
const lines = [
  "// Written by ops/console/write-types.js from the OpenAPI document. Do not edit.",
  ...Object.entries(openapi.components.schemas).map(
    ([name, schema]) => `export type ${identifier(name)} = ${typeOf(schema)};`,
  ),
  "export interface Routes {",
  ...Object.entries(openapi.paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(
      ([method, operation]) => `  "${method.toUpperCase()} ${path.replace(PREFIX, "")}": ${routeOf(operation)};`,
    ),
  ),
  "}",
];
writeFileSync(output, `${lines.join("\n")}\n`);
