// Imports that are written for Deno: names of an import map, `npm:`, `jsr:`, `https:`, and texts.
// Packages of `npm:`, `jsr:` and `https://esm.sh/` are the installed ones of npm.
const { existsSync, readFileSync } = require("node:fs");
const { dirname, join, resolve } = require("node:path");

const PACKAGE = /^(?:npm:|jsr:|https:\/\/esm\.sh\/)\/?((?:@[^/@]+\/)?[^/@?]+)(?:@[^/?]+)?(\/[^?]*)?/;
const SERVE = /^https:\/\/deno\.land\/.*\/http\/server\.ts$/;
/** How long a module may take to come. */
const DOWNLOAD_MS_MAX = 30_000;

/** JSON with comments, as `deno.jsonc` may have them. */
function parsed(file) {
  const text = readFileSync(file, "utf8").replace(/("(?:\\.|[^"\\])*")|\/\/.*|\/\*[^]*?\*\//g, (_, quoted) => quoted ?? "");
  return JSON.parse(text.replace(/,(\s*[}\]])/g, "$1"));
}

/** The nearest import map in the folder of the function or above. */
function importMap(folder) {
  for (const name of ["deno.json", "deno.jsonc", "import_map.json"]) {
    const file = join(folder, name);
    if (!existsSync(file)) continue;
    const { imports, importMap: other } = parsed(file);
    if (imports) return { folder, imports };
    if (other) return { folder: dirname(resolve(folder, other)), imports: parsed(resolve(folder, other)).imports ?? {} };
  }
  const above = dirname(folder);
  return above === folder ? { folder, imports: {} } : importMap(above);
}

/** What the import map has for a name, or for the beginning of one that ends with a slash. */
function mapped({ folder, imports }, path) {
  const fits = (name) => name === path || (name.endsWith("/") && path.startsWith(name));
  const [name] = Object.keys(imports).filter(fits).sort((one, other) => other.length - one.length);
  if (name === undefined) return undefined;
  const target = imports[name] + path.slice(name.length);
  return /^\.{0,2}\//.test(target) ? resolve(folder, target) : target;
}

/** The answer to each URL: modules name others relative to where they were found. */
const found = new Map();

async function download({ path }) {
  const answer = await fetch(path, { signal: AbortSignal.timeout(DOWNLOAD_MS_MAX) });
  if (!answer.ok) throw new Error(`${path} returned HTTP ${answer.status}`);
  found.set(path, answer.url);
  const type = answer.headers.get("content-type") ?? "";
  const extension = /\.([a-z]+)$/.exec(new URL(answer.url).pathname)?.[1];
  const loader = ["ts", "tsx", "jsx", "json"].includes(extension) ? extension : /typescript/.test(type) ? "ts" : "js";
  return { contents: await answer.text(), loader };
}

const forDeno = (entry) => ({
  name: "deno",
  setup(build) {
    const map = importMap(dirname(entry));
    const isMapped = {};
    build.onResolve({ filter: /^[^.]/ }, ({ path, ...from }) => {
      const target = from.pluginData !== isMapped && from.namespace === "file" && !/node_modules/.test(from.importer) && mapped(map, path);
      if (!target || target === path) return undefined;
      return build.resolve(target, { ...from, pluginData: isMapped });
    });
    build.onResolve({ filter: SERVE }, () => ({ path: "serve", namespace: "deno" }));
    build.onResolve({ filter: PACKAGE }, async ({ path, ...from }) => {
      const [, name, below = ""] = PACKAGE.exec(path);
      // Only types.
      if (name === "@supabase/functions-js" || path.endsWith(".d.ts")) return { path: "empty", namespace: "deno" };
      // Where modules from the web import packages, those of the function count.
      const resolveDir = from.resolveDir || dirname(entry);
      const installed = await build.resolve(name + below, { ...from, namespace: "file", resolveDir, pluginData: isMapped });
      if (installed.errors.length === 0) return installed;
      if (path.startsWith("https:")) return { path, namespace: "web" };
      const command = path.startsWith("jsr:") ? "npx jsr add" : "npm install";
      return { errors: [{ text: `${name} is not installed: ${command} ${name}` }] };
    });
    build.onResolve({ filter: /^https?:\/\// }, ({ path }) => ({ path, namespace: "web" }));
    build.onResolve({ filter: /^[./]/, namespace: "web" }, ({ path, importer }) =>
      ({ path: new URL(path, found.get(importer)).href, namespace: "web" }));
    build.onLoad({ filter: /./, namespace: "web" }, download);
    build.onLoad({ filter: /./, namespace: "deno" }, ({ path }) => ({
      contents: path === "serve" ? "export const serve = (handler) => Deno.serve(handler);" : "",
    }));
    // import page from "./page.html" with { type: "text" }
    build.onLoad({ filter: /./ }, ({ path, with: { type } = {} }) => {
      const loader = { bytes: "binary", text: "text" }[type];
      return loader && { contents: readFileSync(path), loader };
    });
  },
});
