// Writes src/api.gen.ts: the types of the HTTP API, from its OpenAPI document.
import { readFileSync, writeFileSync } from "node:fs";
import { parse } from "yaml";

const document = parse(readFileSync("../../api/openapi.yaml", "utf8"));

/** type returns the TypeScript type of a schema. */
function type(s) {
  if (!s || Object.keys(s).length === 0) return "unknown";
  if (s.$ref) return s.$ref.split("/").pop();
  if (s.allOf) return s.allOf.map(type).join(" & ");
  const several = s.anyOf ?? s.oneOf;
  if (several) return "(" + several.map(type).join(" | ") + ")";
  if (Array.isArray(s.type)) return "(" + s.type.map((t) => type({ ...s, type: t })).join(" | ") + ")";
  switch (s.type) {
    case "string": return "string";
    case "integer": case "number": return "number";
    case "boolean": return "boolean";
    case "null": return "null";
    case "array": return type(s.items) + "[]";
    case "object": return s.properties ? fields(s) : `{ [key: string]: ${type(s.additionalProperties === true ? {} : s.additionalProperties)} }`;
  }
  return "unknown";
}

/** fields marks as optional whatever the server may leave out, so that using it unchecked does not compile. */
const fields = (s) => "{ " + Object.entries(s.properties).map(([k, v]) => `${JSON.stringify(k)}${s["x-always-present"]?.includes(k) ? "" : "?"}: ${type(v)}`).join("; ") + " }";

const lines = Object.entries(document.components.schemas).map(([name, s]) => `export type ${name} = ${type(s)};`);
writeFileSync("src/api.gen.ts", "// Written by types.mjs from ../../api/openapi.yaml.\n" + lines.join("\n") + "\n");
