import { accept, parseJson, refuse } from "./glue.js";

/** @type {import("./glue.js").Judge} */
export function judge(record) {
  if (record.value === undefined) return accept(); // A tombstone.
  if (typeof parseJson(record.value)?.id === "string") return accept();
  return refuse("the value must be JSON with a string field id");
}
