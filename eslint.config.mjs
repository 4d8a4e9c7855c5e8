// scripts/lint installs these packages, and names their folder in NODE_PATH.

import { createRequire } from "node:module";

const require = createRequire(import.meta.url);
const [js, globals] = [require("@eslint/js"), require("globals")];

export default [
  js.configs.recommended,
  {
    rules: {
      eqeqeq: "error",
      "no-eval": "error",
      "no-var": "error",
      "prefer-const": "error",
      // Text from users stays text only while nothing is parsed as HTML.
      "no-restricted-properties": ["error", ...["innerHTML", "outerHTML", "insertAdjacentHTML"].map((property) => ({ property }))],
    },
  },
  { files: ["fe/ui/**"], languageOptions: { globals: globals.browser } },
  { ignores: ["fe/ui/**"], languageOptions: { globals: globals.node } },
];
