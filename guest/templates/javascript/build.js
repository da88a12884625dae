// Bundles the rule with its imports, and builds target/rule.wasm, which also contains a JavaScript engine.

import { mkdirSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { SourceMap } from "node:module";
import { componentize } from "@bytecodealliance/componentize-js";
import { build } from "esbuild";

const ENTRY = `
  import { connect } from "./glue.js";
  import * as rule from "./rule.js";
  import { judge } from "./rule.js";
  export const recordPath = connect({ ...rule, judge }, (line) => BUNDLE_PLACES[line - 1]);
`;

/** Returns one module with all code, and with the origin of each line for the messages of exceptions. */
async function bundle() {
  const { outputFiles } = await build({
    stdin: { contents: ENTRY, resolveDir: "." },
    bundle: true,
    format: "esm",
    target: "es2023",
    external: ["verbatim:*"],
    sourcemap: "external",
    outfile: "bundle.js",
    write: false,
    logLevel: "silent",
  });
  const [map, code] = [".map", ".js"].map((end) => outputFiles.find(({ path }) => path.endsWith(end))?.text ?? "");
  const origins = new SourceMap(JSON.parse(map));
  const places = code.split("\n").map((text, line) => {
    const origin = origins.findEntry(line, text.length);
    const known = "originalSource" in origin && origin.originalSource !== "<stdin>";
    return known ? `${origin.originalSource}:${origin.originalLine + 1}` : "";
  });
  return `${code}\nconst BUNDLE_PLACES = ${JSON.stringify(places)};\n`;
}

/** Returns wit/ as one text, because the option `witPath` of ComponentizeJS 0.23 fails to read folders. */
function contract() {
  const files = readdirSync("wit").filter((name) => name.endsWith(".wit"));
  const texts = files.sort().map((name) => readFileSync(`wit/${name}`, "utf8"));
  return texts.map((text, index) => (index === 0 ? text : text.replace(/^package .*;/m, ""))).join("\n");
}

try {
  mkdirSync("target", { recursive: true });
  writeFileSync("target/bundle.js", await bundle());
  const options = { sourcePath: "target/bundle.js", witWorld: contract(), worldName: "rule" };
  const { component } = await componentize({
    ...options,
    disableFeatures: ["stdio", "random", "clocks", "http", "fetch-event"],
  });
  writeFileSync("target/rule.wasm", component);
} catch (error) {
  console.error(error instanceof Error ? error.message : error);
  process.exitCode = 1;
}
