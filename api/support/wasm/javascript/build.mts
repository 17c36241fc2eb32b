// `node build.mts TOOLS OUTPUT` builds the engine's component. `TOOLS` has the npm packages.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire, registerHooks } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { editBindings, liftHeapLimit, replaceOnce } from './engine-patches.mts';

/** Scripts that share one scope, in order. They import the modules. */
const SCRIPTS = [
  'intl',
  'dates',
  'numbers',
  'sorting',
  'messages',
  'process',
  'node-crypto',
  'node-http',
  'sockets',
  'modules',
  'deno',
  'engine',
];

const [tools, output] = process.argv.slice(2);
assert(tools && output, 'usage: node build.mts TOOLS OUTPUT');
const here = import.meta.dirname;
const packages = join(tools, 'node_modules');
const componentizer = join(packages, '@bytecodealliance/componentize-js');

interface EsbuildPluginHost {
  onResolve(options: { filter: RegExp }, resolve: (found: { path: string }) => object): void;
  onLoad(options: { filter: RegExp; namespace: string }, load: () => object): void;
}

/** Gives the packages for Node.js's modules the engine's `process` and the host's compression. */
function replaceDependencies(build: EsbuildPluginHost): void {
  build.onResolve({ filter: /^process\/?$/ }, ({ path }) => ({ path, namespace: 'process' }));
  build.onLoad({ filter: /./, namespace: 'process' }, () => ({
    contents: 'module.exports = globalThis.process;',
  }));
  build.onResolve({ filter: /^pako\/lib\/zlib\/(de|in)flate/ }, () => ({
    path: join(here, 'node/zlib-binding.ts'),
  }));
}

async function bundle(outfile: string): Promise<void> {
  const locales = execFileSync(process.execPath, [join(here, 'locales.mjs')], {
    encoding: 'utf8',
    maxBuffer: 1 << 28,
  });
  const scripts = SCRIPTS.map((name) => readFileSync(join(here, `${name}.js`), 'utf8'));
  await createRequire(join(packages, 'build.js'))('esbuild').build({
    stdin: {
      contents: ['import "./web/install.ts";', locales, ...scripts].join('\n'),
      resolveDir: here,
    },
    outfile,
    // The names of modules, which appear in stack traces, are relative to it.
    absWorkingDir: packages,
    bundle: true,
    format: 'esm',
    platform: 'browser',
    target: 'es2022',
    // The engine keeps the source of all functions, as UTF-8 if it is given so.
    charset: 'utf8',
    logLevel: 'error',
    nodePaths: [packages],
    external: ['aerodb:*'],
    alias: { stream: 'readable-stream' },
    define: { global: 'globalThis' },
    // Calls of `RegExp` take the place of such literals (`web/regexp.ts`).
    supported: { 'regexp-sticky-and-unicode-flags': false },
    plugins: [{ name: 'dependencies', setup: replaceDependencies }],
  });
}

/** Loads ComponentizeJS with an option that it lacks: a function that edits its bindings. */
async function loadComponentize(): Promise<
  (options: object) => Promise<{ component: Uint8Array }>
> {
  const main = pathToFileURL(join(componentizer, 'src/componentize.js')).href;
  registerHooks({
    load(url, context, next) {
      const loaded = next(url, context);
      if (url !== main) return loaded;
      const source = replaceOnce(
        readFileSync(new URL(url), 'utf8'),
        'writeFile(initializerPath, jsBindings)',
        'writeFile(initializerPath, opts.editBindings(jsBindings))',
      );
      return { ...loaded, source };
    },
  });
  return (await import(main)).componentize;
}

using directory = mkdtempDisposableSync(join(tmpdir(), 'engine-'));
const sourcePath = join(directory.path, 'engine.js');
const engine = join(directory.path, 'starlingmonkey.wasm');
await bundle(sourcePath);
writeFileSync(
  engine,
  liftHeapLimit(readFileSync(join(componentizer, 'lib/starlingmonkey_embedding.wasm'))),
);
const componentize = await loadComponentize();
const { component } = await componentize({
  sourcePath,
  engine,
  witPath: join(here, 'world.wit'),
  worldName: 'javascript',
  disableFeatures: ['http', 'fetch-event'],
  editBindings,
});
writeFileSync(output, component);
