import { readFileSync } from "node:fs";
import { join } from "node:path";

const GUIDE = readFileSync(join(import.meta.dirname, "../../../../docs/guides/team-board.md"), "utf8");

/** The code blocks of the guide "A team board" whose language matches a pattern. */
export function codeOfGuide(languages: string): string[] {
  return Array.from(GUIDE.matchAll(new RegExp(`\`\`\`(?:${languages})\n([^]*?)\`\`\``, "g")), ([, code = ""]) => code);
}
