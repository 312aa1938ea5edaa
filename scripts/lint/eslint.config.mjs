// @ts-check
// The rules for the dashboard. conda-forge's ESLint comes without the packages `@eslint/js` and `globals`, so both lists are here.

/** The names of the browser that the dashboard uses. Add a name when `no-undef` reports it. */
const BROWSER_GLOBALS = [
  "AbortController", "AbortSignal", "Element", "FormData", "HTMLInputElement", "HTMLSelectElement", "HTMLTextAreaElement",
  "Headers", "Node", "ResizeObserver", "TextDecoder", "TextDecoderStream", "TextEncoder", "URLSearchParams", "addEventListener", "atob",
  "clearInterval", "clearTimeout", "crypto", "document", "fetch", "getSelection", "history", "localStorage", "location", "matchMedia",
  "navigator", "scrollTo", "sessionStorage", "setInterval", "setTimeout",
];

const RULES = [
  "constructor-super", "eqeqeq", "for-direction", "getter-return", "no-async-promise-executor", "no-case-declarations",
  "no-class-assign", "no-compare-neg-zero", "no-cond-assign", "no-const-assign", "no-constant-condition", "no-debugger",
  "no-delete-var", "no-dupe-args", "no-dupe-class-members", "no-dupe-keys", "no-duplicate-case", "no-empty",
  "no-empty-character-class", "no-empty-pattern", "no-eval", "no-ex-assign", "no-extra-boolean-cast", "no-extra-semi",
  "no-fallthrough", "no-func-assign", "no-global-assign", "no-implied-eval", "no-inner-declarations", "no-invalid-regexp",
  "no-irregular-whitespace", "no-misleading-character-class", "no-mixed-spaces-and-tabs", "no-new-native-nonconstructor",
  "no-obj-calls", "no-octal", "no-prototype-builtins", "no-redeclare", "no-regex-spaces", "no-self-assign",
  "no-shadow-restricted-names", "no-sparse-arrays", "no-this-before-super", "no-undef", "no-unexpected-multiline",
  "no-unreachable", "no-unsafe-finally", "no-unsafe-negation", "no-unused-labels", "no-unused-vars", "no-useless-catch",
  "no-useless-escape", "no-var", "no-with", "prefer-const", "require-atomic-updates", "require-yield", "use-isnan",
  "valid-typeof",
];

export default [
  {
    languageOptions: {
      ecmaVersion: 2022,
      sourceType: "module",
      globals: Object.fromEntries(BROWSER_GLOBALS.map((name) => [name, "readonly"])),
    },
    rules: Object.fromEntries(RULES.map((name) => [name, "error"])),
  },
];
