// Bundles a function with esbuild: `node - FILE` prints {"code": .., "files": [..]}. `imports.cjs`,
// `builtins.cjs`, `unicode.cjs` and `source-map.cjs` precede this in the same file.
const { createRequire } = require("node:module");

const NO_ESBUILD = 3;
// For a function that has `export default` instead of a call of `Deno.serve`. It is the last line.
const FOOTER = "if (__exported?.default) Deno.serve(__exported.default);";
const entry = resolve(process.argv[2]);
let esbuild;
try {
  esbuild = createRequire(entry)("esbuild");
} catch {
  process.exit(NO_ESBUILD);
}

// A bundle contains relative paths, which must not depend on where the command runs.
const absWorkingDir = require("node:fs").realpathSync(dirname(entry));
const options = {
  entryPoints: [entry],
  absWorkingDir,
  bundle: true,
  write: false,
  metafile: true,
  // Nothing is written; the paths in the source map are relative to this file.
  outfile: "function.bundle.js",
  sourcemap: "external",
  // The engine wraps the code, so the columns of the first line cannot be mapped.
  banner: { js: "// Bundled by AeroDB." },
  globalName: "__exported",
  format: "iife",
  platform: "browser",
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
  // Calls of `RegExp` take the place of such literals.
  supported: { "regexp-sticky-and-unicode-flags": false },
  logLevel: "silent",
  plugins: [forDeno(entry), fromNode],
};
esbuild.build(options).then(
  ({ outputFiles, metafile }) => {
    const files = Object.keys(metafile.inputs).filter((file) => !file.includes(":")).map((file) => resolve(absWorkingDir, file));
    const readOutput = (ending) => outputFiles.find(({ path }) => path.endsWith(ending)).text;
    const code = replaceProperties(readOutput(".bundle.js"));
    const edits = findRegExpEdits(readOutput(".bundle.js"), code);
    const entryName = require("node:path").basename(entry);
    const comment = buildMapComment(JSON.parse(readOutput(".bundle.js.map")), entryName, edits);
    process.stdout.write(JSON.stringify({ code: `${code}${comment}\n${FOOTER}\n`, files }));
  },
  async (failure) => {
    const lines = await esbuild.formatMessages(failure.errors ?? [{ text: String(failure) }], { kind: "error" });
    process.stderr.write(lines.join("").trim());
    process.exitCode = 1;
  },
);
