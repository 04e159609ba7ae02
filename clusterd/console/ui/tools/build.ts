// Writes ../dist, which the server embeds. With --check it only compares ../dist with the sources.
import { build } from "esbuild";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { gzipSync } from "node:zlib";

const DIST = "../dist";
const GZIPPED_BYTES_MAX = 300_000;

const read = (...path: string[]) => readFileSync(join(...path), "utf8");

function licence(folder: string): string {
  const { name, version } = JSON.parse(read(folder, "package.json")) as { name: string; version: string };
  const file = readdirSync(folder).find((entry) => /^licen[cs]e/i.test(entry));
  if (!file) throw new Error(`${name} has no licence file`);
  return `=== ${name} ${version}\n\n${read(folder, file).trim()}\n`;
}

/** Goes by the lock file, not by the bundle's inputs: dagre ships with a copy of its dependency inside. */
function licences(): string {
  const { packages } = JSON.parse(read("package-lock.json")) as { packages: Record<string, { dev?: boolean }> };
  const shipped = Object.keys(packages).filter((folder) => folder && !packages[folder]?.dev);
  return ["The console of clusterd contains these libraries.\n", ...shipped.map(licence)].join("\n");
}

const { outputFiles } = await build({
  entryPoints: [
    { in: "src/main.tsx", out: "app" },
    { in: "src/styles/index.css", out: "app" },
  ],
  outdir: DIST,
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2023",
  legalComments: "none",
  banner: { js: "/* Generated from clusterd/console/ui. Licences: licenses.txt */" },
  write: false,
});
const files = new Map(outputFiles.map((file) => [basename(file.path), file.text]));
for (const name of ["index.html", "icon.svg"]) files.set(name, read("src", name));

const bytes = [...files.values()].reduce((sum, text) => sum + gzipSync(text).length, 0);
console.log(`The first load has ${bytes} bytes gzipped, of at most ${GZIPPED_BYTES_MAX}.`);
if (bytes > GZIPPED_BYTES_MAX) throw new Error("the bundle is too large");
files.set("licenses.txt", licences());

mkdirSync(DIST, { recursive: true });
for (const [name, text] of files) {
  if (!process.argv.includes("--check")) writeFileSync(join(DIST, name), text);
  else if (read(DIST, name) !== text) throw new Error(`dist/${name} differs from its sources: run "npm run build"`);
}
