// A rule for the JavaScript template that uses every verdict and a key.

import { accept, change, drop } from "./glue.js";

const encoder = new TextEncoder();
let suffix = new Uint8Array();

/** @type {import("./glue.js").Configure} */
export function configure(keys) {
  for (const key of keys.keys()) {
    if (key !== "suffix") return `unknown key \`${key}\``;
  }
  if (!keys.has("suffix")) return "the key `suffix` is required";
  suffix = encoder.encode(keys.get("suffix"));
}

/** @type {import("./glue.js").Judge} */
export function judge({ key, value, headers }, timestamp) {
  if (value === undefined) return accept();
  const word = value.length === 4 ? String.fromCharCode(...value) : "";
  if (word === "drop") return drop();
  if (word === "boom") throw new Error("boom");
  const longer = new Uint8Array(value.length + suffix.length);
  longer.set(value);
  longer.set(suffix, value.length);
  const seen = { key: "seen", value: encoder.encode(String(timestamp)) };
  return change({ key, value: longer, headers: [...headers, seen] });
}
