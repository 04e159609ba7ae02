import consoleRules from "../console/ui/eslint.config.js";

export default [
  ...consoleRules,
  { ignores: ["dist"] },
  { languageOptions: { parserOptions: { tsconfigRootDir: import.meta.dirname } } },
];
