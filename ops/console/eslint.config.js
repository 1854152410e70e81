// Run from the root of the repository, as .ci/lint-scripts does.
import js from "@eslint/js";
import globals from "globals";

const AS_TEXT = "Users' text must stay text: build elements with html`...`.";

export default [
  { ignores: ["**/vendor/"] },
  js.configs.recommended,
  { rules: { eqeqeq: ["error", "always", { null: "ignore" }], "prefer-const": "error", "no-var": "error" } },
  { ignores: ["ops/console/web/**"], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
  {
    files: ["ops/console/web/**"],
    languageOptions: { globals: globals.browser },
    rules: {
      "no-eval": "error",
      "no-new-func": "error",
      "no-restricted-syntax": [
        "error",
        {
          selector: "Identifier[name=/^(innerHTML|outerHTML|insertAdjacentHTML|dangerouslySet.*)$/]",
          message: AS_TEXT,
        },
        { selector: "TemplateElement[value.raw=/innerHTML/i]", message: AS_TEXT },
      ],
    },
  },
];
