// Finds npm packages at the versions that imports ask for. Those that the project lacks are
// installed in the user's cache directory, without running their scripts.
const { spawnSync } = require("node:child_process");
const { createHash } = require("node:crypto");
const { existsSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, renameSync, rmSync, writeFileSync } = require("node:fs");
const { dirname, join, relative, resolve } = require("node:path");

const INSTALL_MS_MAX = 300_000;
const CACHE = resolve(process.env.XDG_CACHE_HOME || join(require("node:os").homedir(), ".cache"), "aerodb/packages");
/** A version, or a range such as `^1.2`, `~1.2.3`, `1` and `1.x`. */
const SIMPLE_RANGE = /^([=^~]?)v?(\d+)(?:\.(\d+|[x*]))?(?:\.(\d+|[x*]))?(-[\w.-]+)?$/;

/** The configuration files that were looked for. A change to one can change the bundle. */
const consulted = new Set();

/** The nearest of the files `names` in `directory` or above that `accepts` allows. */
function findUpwards(directory, names, accepts = () => true) {
  for (const file of names.map((name) => join(directory, name))) {
    consulted.add(file);
    if (existsSync(file) && accepts(file)) return file;
  }
  return dirname(directory) === directory ? undefined : findUpwards(dirname(directory), names, accepts);
}

/** Reads JSON that may have comments and trailing commas, as `deno.jsonc` does. */
function readJson(file) {
  consulted.add(file);
  try {
    const text = readFileSync(file, "utf8").replace(/("(?:\\.|[^"\\])*")|\/\/.*|\/\*[^]*?\*\//g, (_, quoted) => quoted ?? "");
    return JSON.parse(text.replace(/,(\s*[}\]])/g, "$1").trim()) ?? {};
  } catch (error) {
    throw new Error(`cannot read ${file}: ${error.message}`);
  }
}

/** Whether `version` is certainly in `range`. Tags and complex ranges are left to npm. */
function satisfies(version, range) {
  if (range === "*" || range === version) return true;
  const [, operator, ...parts] = SIMPLE_RANGE.exec(range) ?? [];
  if (operator === undefined || parts[3] || !/^\d+\.\d+\.\d+$/.test(version)) return false;
  const [least, actual] = [parts.map(Number).filter(Number.isInteger), version.split(".").map(Number)];
  const fixed = { "^": least.findIndex(Boolean) + 1 || 3, "~": 2 }[operator] ?? 3;
  const differing = least.findIndex((part, index) => part !== actual[index]);
  return differing < 0 || (differing >= fixed && actual[differing] > least[differing]);
}

/** The version of the package `name` that `directory` imports as `alias`, if it is in `range`. */
function findInstalledVersion(directory, alias, name, range) {
  const file = findUpwards(directory, [`node_modules/${alias}/package.json`]);
  const manifest = file && readJson(file);
  return manifest?.name === name && satisfies(manifest.version, range) ? manifest.version : undefined;
}

/** The registries and their credentials. Other settings of a project could make npm run programs. */
function readRegistries(directory) {
  const file = findUpwards(directory, [".npmrc"]);
  const lines = file ? readFileSync(file, "utf8").split(/\r?\n/) : [];
  const jsr = `@jsr:registry=${process.env.JSR_NPM_URL || "https://npm.jsr.io"}`;
  return [jsr, ...lines.filter((line) => /^\s*((@[\w.-]+:)?registry\s*=|\/\/)/.test(line))].join("\n");
}

/** Returns a directory whose `node_modules` has `dependencies`, for the function in `directory`. */
function install(dependencies, directory) {
  const [manifest, registries] = [JSON.stringify({ private: true, dependencies }), readRegistries(directory)];
  const target = join(CACHE, createHash("sha256").update(manifest + registries).digest("hex").slice(0, 32));
  if (existsSync(join(target, "node_modules"))) return realpathSync(target);
  mkdirSync(CACHE, { recursive: true });
  const staging = mkdtempSync(`${target}-`);
  try {
    writeFileSync(join(staging, "package.json"), manifest);
    writeFileSync(join(staging, ".npmrc"), registries);
    // Git dependencies are built by scripts. `--force` tolerates conflicting peers, as Deno does.
    const flags = ["--ignore-scripts", "--allow-git=none", "--git=false", "--force", "--global=false", "--no-audit", "--no-fund"];
    const options = { cwd: staging, encoding: "utf8", timeout: INSTALL_MS_MAX };
    const { error, status, stderr } = spawnSync("npm", ["install", "--prefix", staging, "--loglevel=error", "--fetch-retries=0", ...flags], options);
    if (status !== 0) {
      const names = Object.entries(dependencies).map(([name, range]) => range.startsWith("npm:") ? range.slice(4) : `${name}@${range}`);
      throw new Error(`cannot install ${names.join(", ")} with npm: ${error?.message ?? stderr.trim()}`);
    }
    rmSync(join(staging, ".npmrc"));
    try {
      renameSync(staging, target);
    } catch (failure) {
      // Another process has installed the same packages meanwhile.
      if (!existsSync(join(target, "node_modules"))) throw failure;
    }
  } finally {
    rmSync(staging, { recursive: true, force: true });
  }
  return realpathSync(target);
}

/**
 * The packages of one function. They come either all from the project or all from one installation
 * in the cache, so that two of them share a common dependency such as React.
 */
class PackageSet {
  /** `[name, range]` by specifier. */
  #requested = new Map();
  /** The name in the installation by specifier. */
  #aliases = new Map();
  /** The installation, once the project has proved insufficient. */
  directory;
  /** Whether `locate` has failed since the last installation. */
  isIncomplete = false;

  /** Returns the directory and the name under which `from` can import a package, if there is one. */
  locate(from, alias, name, range) {
    const specifier = `${name}@${range}`;
    if (this.#aliases.has(specifier)) return [this.directory, this.#aliases.get(specifier)];
    const version = findInstalledVersion(from, alias, name, range);
    this.#requested.set(specifier, [name, version ?? range]);
    if (version && !this.directory) return [from, alias];
    this.isIncomplete = true;
    return undefined;
  }

  /** Installs everything that was passed to `locate`. */
  install(directory) {
    const [dependencies, aliases] = [{}, new Map()];
    for (const specifier of [...this.#requested.keys()].sort()) {
      const [name, range] = this.#requested.get(specifier);
      const isSecondVersion = Object.hasOwn(dependencies, name) && dependencies[name] !== range;
      const alias = isSecondVersion ? `aerodb-alias-${aliases.size}` : name;
      dependencies[alias] = isSecondVersion ? `npm:${name}@${range}` : range;
      aliases.set(specifier, alias);
    }
    [this.directory, this.#aliases, this.isIncomplete] = [install(dependencies, directory), aliases, false];
  }
}
