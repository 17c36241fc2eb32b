// Writes each file of build/ to dist/, compressed: the program contains dist/ as it is.
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { brotliCompressSync, constants, gzipSync } from 'node:zlib';

/** Larger files are there in Brotli, too, which takes a sixth less than gzip. */
const BROTLI_BYTES_MIN = 10_000;
const [from, to] = ['build', 'dist'];
for (const name of readdirSync(to))
  if (name !== '.gitignore') rmSync(join(to, name), { recursive: true });
for (const entry of readdirSync(from, { recursive: true, withFileTypes: true })) {
  if (!entry.isFile()) continue;
  const file = join(entry.parentPath, entry.name);
  const [target, content] = [join(to, relative(from, file)), readFileSync(file)];
  mkdirSync(dirname(target), { recursive: true });
  writeFileSync(`${target}.gz`, gzipSync(content, { level: constants.Z_BEST_COMPRESSION }));
  if (content.length >= BROTLI_BYTES_MIN)
    writeFileSync(`${target}.br`, brotliCompressSync(content));
}
