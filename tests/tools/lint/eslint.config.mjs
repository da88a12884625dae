// linters.sh copies this file next to the packages that it imports.

import js from "@eslint/js";

const globals = { console: "readonly", process: "readonly", TextDecoder: "readonly", TextEncoder: "readonly" };

export default [js.configs.recommended, { languageOptions: { globals } }];
