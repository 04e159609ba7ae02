import { rules } from "../../client/eslint.config.js";

export default [...rules, { languageOptions: { parserOptions: { tsconfigRootDir: import.meta.dirname } } }];
