// Chooses a function's import map as the Supabase CLI does, and applies it as the HTML Standard
// defines. Paths are compared as `file:` URLs.
const { fileURLToPath, pathToFileURL } = require("node:url");

const DENO_FILES = ["deno.json", "deno.jsonc"];
const MAP_FILES = [...DENO_FILES, "import_map.json"];

const isUrlLike = (specifier) => /^(\.{0,2}\/|[a-z][a-z\d+.-]*:)/i.test(specifier);
const normalizeSpecifier = (specifier, base) => (/^(\.{0,2}\/|https?:|file:)/.test(specifier) ? new URL(specifier, base).href : specifier);
const byLongestKey = ([one], [other]) => other.length - one.length;

/** The `[scope, entries]` of a file, most specific first. The scope of `imports` is empty. */
function readScopes(file) {
  const { imports, scopes, importMap } = readJson(file);
  const source = importMap && !imports && !scopes ? resolve(dirname(file), importMap) : file;
  const map = readJson(source);
  // esbuild resolves symbolic links in the paths of importers.
  const base = pathToFileURL(`${realpathSync(dirname(source))}/`);
  const readEntries = (entries) => Object.entries(entries ?? {}).flatMap(([key, target]) => {
    const name = normalizeSpecifier(key, base);
    // An invalid entry blocks its specifier.
    if (typeof target !== "string" || (name.endsWith("/") && !target.endsWith("/"))) return [[name, null]];
    // The entry of a package also covers its subpaths.
    const hasSubpaths = /^(npm|jsr):/.test(target) && !name.endsWith("/") && !(`${key}/` in entries);
    return [[name, normalizeSpecifier(target, base)], ...(hasSubpaths ? [[`${name}/`, `${target}/`]] : [])];
  }).sort(byLongestKey);
  const scoped = Object.entries(map.scopes ?? {}).map(([scope, entries]) => [new URL(scope, base).href, readEntries(entries)]);
  return [...scoped.sort(byLongestKey), ["", readEntries(map.imports)]];
}

/**
 * The import map for the entry point in `directory`: the `configured` file, or one next to the
 * entry point, or the `fallback` of all functions, or else the nearest one above.
 */
function readImportMap(directory, configured, fallback) {
  const candidates = [...MAP_FILES.map((name) => join(directory, name)), fallback].filter(Boolean);
  for (const file of candidates) consulted.add(file);
  const chosen = configured || candidates.find((file) => existsSync(file));
  const hasMap = (file) => ["imports", "scopes", "importMap"].some((key) => readJson(file)[key]);
  if (chosen && hasMap(chosen)) {
    // The members of a Deno workspace inherit the map of its root.
    const root = /deno\.jsonc?$/.test(chosen) && findUpwards(dirname(directory), DENO_FILES, (file) => readJson(file).workspace);
    return [...readScopes(chosen), ...(root ? readScopes(root) : [])];
  }
  const nearest = !configured && findUpwards(directory, MAP_FILES, hasMap);
  if (!nearest) return [];
  if (!chosen || readJson(nearest).workspace) return readScopes(nearest);
  // Deno would use no map, so this one must not redirect an import that resolves without it.
  return readScopes(nearest).map(([scope, entries]) => [scope, entries.filter(([name]) => !isUrlLike(name))]);
}

/** The path or specifier that `written` is mapped to in the module with the URL `importer`. */
function applyImportMap(scopes, written, importer) {
  const covers = (key, url) => key === url || (key.endsWith("/") && url.startsWith(key));
  const specifier = normalizeSpecifier(written, importer);
  const entries = scopes.filter(([scope]) => scope === "" || covers(scope, importer)).flatMap(([, entries]) => entries);
  const [name, target] = entries.find(([name]) => covers(name, specifier)) ?? [];
  if (name === undefined) return undefined;
  if (target === null) throw new Error(`the import map has no valid target for "${name}": expected a string, ending in / if the key does`);
  const mapped = normalizeSpecifier(target + specifier.slice(name.length), importer);
  if (!mapped.startsWith(target)) throw new Error(`"${written}" leaves the directory that the import map gives "${name}"`);
  return mapped.startsWith("file:") ? fileURLToPath(mapped) : mapped;
}

