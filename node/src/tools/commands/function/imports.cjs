// Resolves imports that are written for Deno: `npm:`, `jsr:`, `https:` and text files.
// An import gets the version that it names, or the bundle fails.
const REGISTRY_SPECIFIER = /^(npm:|jsr:|https:\/\/esm\.sh\/(?:v\d+\/)?)\/?((?:@[\w.-]+\/)?\w[\w.-]*)(?:@([^/?]+))?(\/[^?]*)?(\?.*)?$/;
/** What only esm.sh can serve: other registries, its own build files, and replaced dependencies. */
const ESM_SH_ONLY = /^https:\/\/esm\.sh\/(?:v\d+\/)?(?:gh|jsr|pr|node|stable)\/|\/(?:es20\d\d|esnext|denonext|deno)\/|[?&](?:deps|alias)=/;
/** A range or a tag. npm would take anything else for a path, a URL or a Git repository. */
const VERSION_RANGE = /^(?!\.|.*\.(?:tgz|tar|tar\.gz)$)[\w.+*^~<>=| -]+$/i;
/** JSR packages whose authors publish the same versions on npm. */
const JSR_ON_NPM = {
  "@hono/hono": "hono", "@panva/jose": "jose", "@supabase/server": "@supabase/server", "@supabase/supabase-js": "@supabase/supabase-js",
};
const SERVE = /^https:\/\/deno\.land\/.*\/http\/server\.ts$/;
const DOWNLOAD_MS_MAX = 30_000;
/** Marks the lookup of an installed package, which no plugin may redirect. */
const IS_PACKAGE = {};

/** The `npm:` specifier for a bare one whose version the nearest `package.json` declares. */
function applyManifest(path, directory) {
  const [, name, subpath] = /^((?:@[\w.-]+\/)?\w[\w.-]*)(\/.*|)$/.exec(path) ?? [];
  const file = name && !require("node:module").isBuiltin(path) && findUpwards(directory, ["package.json"]);
  const { dependencies, devDependencies } = file ? readJson(file) : {};
  const range = { ...devDependencies, ...dependencies }[name];
  return SIMPLE_RANGE.test(range) ? `npm:${name}@${range}${subpath}` : undefined;
}

/** The versions in the nearest `deno.lock`, by specifier. */
function readLockedVersions(directory) {
  const file = findUpwards(directory, ["deno.lock"]);
  const lock = file ? readJson(file) : {};
  const specifiers = Object.entries(lock.specifiers ?? lock.packages?.specifiers ?? {});
  // Format 3 omits `@*`, and repeats the name before the version. Peers follow an underscore.
  return new Map(specifiers.map(([specifier, locked]) =>
    [specifier.includes("@", 5) ? specifier : `${specifier}@*`, locked.replace(/^\w+:.[^@]*@/, "").split("_")[0]]));
}

/** The downloads by URL. Modules import others relative to their URL after redirects. */
const downloads = new Map();

async function download({ path }) {
  if (!downloads.has(path)) {
    const response = await fetch(path, { signal: AbortSignal.timeout(DOWNLOAD_MS_MAX) }).catch((error) => error);
    if (!response.ok) {
      const cause = response.status ? `HTTP ${response.status}` : (response.cause ?? response).message;
      return { errors: [{ text: `cannot download ${path}: ${cause}` }] };
    }
    const type = response.headers.get("content-type") ?? "";
    const extension = /\.([a-z]+)$/.exec(new URL(response.url).pathname)?.[1];
    const loader = ["ts", "tsx", "jsx", "json"].includes(extension) ? extension : /typescript/.test(type) ? "ts" : "js";
    downloads.set(path, { url: response.url, module: { contents: await response.text(), loader } });
  }
  return downloads.get(path).module;
}

/** The esbuild plugin for the function in `directory`. `scopes` is its import map. */
function forDeno(directory, scopes, packages) {
  const locked = readLockedVersions(directory);
  const isMapped = {};

  async function resolvePackage(build, { path, kind, resolveDir }) {
    const [, registry, listed, written = "*", subpath = ""] = REGISTRY_SPECIFIER.exec(path) ?? [];
    const isUrl = path.startsWith("https:");
    if (isUrl && (!listed || ESM_SH_ONLY.test(path))) return undefined;
    const asked = isUrl ? decodeURIComponent(written) : written;
    const range = locked.get(`${registry}${listed}@${asked}`) ?? asked;
    if (!listed || !VERSION_RANGE.test(range) || (registry === "jsr:" && !listed.startsWith("@"))) {
      return { errors: [{ text: `invalid import "${path}": expected npm:NAME@VERSION or jsr:@SCOPE/NAME@VERSION` }] };
    }
    // These have only types.
    if (subpath.endsWith(".d.ts")) return { path: "empty", namespace: "deno" };
    const onNpm = registry === "jsr:" ? JSR_ON_NPM[listed] : listed;
    const name = onNpm ?? `@jsr/${listed.slice(1).replace("/", "__")}`;
    const [root, alias] = packages.locate(resolveDir || directory, onNpm ?? listed, name, range) ?? [];
    if (!root) return { path, external: true };
    const found = await build.resolve(alias + subpath.replace(/\/$/, ""), { kind, resolveDir: root, pluginData: IS_PACKAGE });
    return found.errors.length > 0 && isUrl ? undefined : found;
  }

  const setup = (build) => {
    build.onResolve({ filter: /./ }, ({ path, ...from }) => {
      if (from.pluginData || from.importer.endsWith(ENTRY_POINT) || /node_modules/.test(from.importer)) return undefined;
      const importer = from.namespace === "web" ? downloads.get(from.importer).url : pathToFileURL(from.importer).href;
      const target = applyImportMap(scopes, path, importer) ?? applyManifest(path, from.resolveDir || directory);
      if (!target || target === path) return undefined;
      return build.resolve(target, { kind: from.kind, resolveDir: from.resolveDir || directory, pluginData: isMapped });
    });
    build.onResolve({ filter: SERVE }, () => ({ path: "serve", namespace: "deno" }));
    build.onResolve({ filter: /^(npm:|jsr:|https:\/\/esm\.sh\/)/ }, (request) => resolvePackage(build, request));
    build.onResolve({ filter: /^https?:\/\// }, ({ path }) => ({ path, namespace: "web" }));
    build.onResolve({ filter: /^[./]/, namespace: "web" }, ({ path, importer }) =>
      ({ path: new URL(path, downloads.get(importer).url).href, namespace: "web" }));
    build.onLoad({ filter: /./, namespace: "web" }, download);
    build.onLoad({ filter: /./, namespace: "deno" }, ({ path }) => ({
      contents: path === "serve" ? "export const serve = (handler) => Deno.serve(handler);" : "",
    }));
    // import page from "./page.html" with { type: "text" }
    build.onLoad({ filter: /./ }, ({ path, with: { type } = {} }) => {
      const loader = { bytes: "binary", text: "text" }[type];
      return loader && { contents: readFileSync(path), loader };
    });
  };
  return { name: "deno", setup };
}
