import { build } from "esbuild";
import { basename, extname } from "node:path";
import type { Origins } from "./config";
import { serve } from "./serve";

const TYPES: Record<string, string> = { ".html": "text/html", ".css": "text/css", ".js": "text/javascript" };

export async function bundlePage(origins: Origins, mode: "development" | "production") {
  const { outputFiles } = await build({
    absWorkingDir: import.meta.dirname,
    entryPoints: ["page/index.html", "page/style.css", "page/main.tsx"],
    loader: { ".html": "copy" },
    define: { ORIGINS: JSON.stringify(origins), "process.env.NODE_ENV": JSON.stringify(mode) },
    bundle: true,
    format: "esm",
    outdir: "/",
    write: false,
  });
  return outputFiles;
}

/** Serves the three files of the page. The board has no other backend. */
export async function startSite(origins: Origins) {
  const outputFiles = await bundlePage(origins, "development");
  return serve(origins.site, ({ url = "/" }, response) => {
    const name = url.slice(1).replace(/\?.*/, "") || "index.html";
    const file = outputFiles.find(({ path }) => basename(path) === name);
    if (file) response.writeHead(200, { "content-type": TYPES[extname(name)] }).end(file.contents);
    else response.writeHead(404).end();
  });
}
