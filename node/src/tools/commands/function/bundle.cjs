// Bundles a function with esbuild: `node - FILE IMPORT_MAP FALLBACK_MAP` prints
// {"code": .., "files": [..]}. The paths of the import maps can be empty.
// If the build fails, it prints an array of the files that have errors.
// The other scripts of this directory precede this one in the same file.
const { createRequire } = require("node:module");

/** For projects that have no esbuild. */
const ESBUILD_VERSION = "0.28.2";
// For a function that has `export default` instead of a call of `Deno.serve`. It is the last line.
const FOOTER = "if (__exported?.default) Deno.serve(__exported.default);";
/** The generated module that imports the function's file. */
const ENTRY_POINT = "aerodb:entry";
const entry = resolve(process.argv[2]);

// A bundle contains relative paths, which must not depend on where the command runs.
const absWorkingDir = realpathSync(dirname(entry));
const options = {
  stdin: {
    // A file without imports and exports is CommonJS, whose default export is an empty object.
    contents: `import * as exported from ${JSON.stringify(realpathSync(entry))}; __exported = exported;
      if (typeof (__exported.default?.fetch ?? __exported.default) !== "function") __exported = undefined;`,
    resolveDir: absWorkingDir,
    sourcefile: ENTRY_POINT,
  },
  absWorkingDir,
  bundle: true,
  write: false,
  metafile: true,
  // Nothing is written; the paths in the source map are relative to this file.
  outfile: "function.bundle.js",
  sourcemap: "external",
  // The engine wraps the code, so the columns of the first line cannot be mapped.
  banner: { js: "// Bundled by AeroDB.\nvar __exported;" },
  // Other formats cannot have `await` at the top level. The entry point exports nothing.
  format: "esm",
  platform: "browser",
  // The builds for browsers often need a DOM.
  conditions: ["deno", "worker", "module"],
  target: "es2022",
  charset: "utf8",
  legalComments: "none",
  minifySyntax: true,
  minifyWhitespace: true,
  define: {
    "process.env.NODE_ENV": '"production"', global: "globalThis", __dirname: '"/"', __filename: '"/function.js"',
    "import.meta.url": '"file:///function.js"', "import.meta.dirname": '"/"', "import.meta.filename": '"/function.js"',
    "import.meta.main": "true",
  },
  // Calls of `RegExp`, which knows `\p{…}`, take the place of literals with these flags.
  supported: { "regexp-sticky-and-unicode-flags": false, "regexp-set-notation": false, "import-meta": false },
  logLevel: "silent",
};

function loadEsbuild() {
  try {
    return createRequire(entry)("esbuild");
  } catch {
    return require(join(install({ esbuild: ESBUILD_VERSION }, absWorkingDir), "node_modules/esbuild"));
  }
}

/** Builds again after each installation, because a build is what finds the imported packages. */
async function buildWithPackages(esbuild, packages) {
  const [configured, fallback] = process.argv.slice(3).map((file) => file && resolve(file));
  const plugins = [forDeno(absWorkingDir, readImportMap(absWorkingDir, configured, fallback), packages), fromNode];
  for (;;) {
    const result = await esbuild.build({ ...options, plugins }).catch(async (failure) => {
      if (!failure.errors) throw failure;
      const files = failure.errors.flatMap(({ location }) => (location ? [resolve(absWorkingDir, location.file)] : []));
      process.stdout.write(JSON.stringify(files));
      throw new Error((await esbuild.formatMessages(failure.errors, { kind: "error" })).join("").trim());
    });
    if (!packages.isIncomplete) return result;
    packages.install(absWorkingDir);
  }
}

async function bundle() {
  const packages = new PackageSet();
  const { outputFiles, metafile } = await buildWithPackages(loadEsbuild(), packages);
  const inputs = Object.keys(metafile.inputs).filter((file) => !file.includes(":")).map((file) => resolve(absWorkingDir, file));
  const readOutput = (ending) => outputFiles.find(({ path }) => path.endsWith(ending)).text;
  const output = readOutput(".bundle.js");
  let code = output;
  const edits = [];
  if (packages.directory) {
    // The location of the cache would make the bundle differ between machines.
    const prefix = `${relative(absWorkingDir, packages.directory)}/`;
    edits.push(...findRemovalEdits(output, prefix));
    code = code.replaceAll(prefix, "");
  }
  const comment = buildMapComment(JSON.parse(readOutput(".bundle.js.map")), require("node:path").basename(entry), edits);
  return { code: `${code}${comment}\n${FOOTER}\n`, files: [...new Set([...inputs, ...consulted])] };
}

bundle().then(
  (result) => process.stdout.write(JSON.stringify(result)),
  (error) => {
    process.stderr.write(error.message);
    process.exitCode = 1;
  },
);
