/** Files on their way to the browser's downloads. */
import { bytes, count, plural } from '../ui/format';
import { saveFile, saveLink } from '../ui/saveFile';
import { ZIP_BYTES_MAX, ZIP_FILES_MAX, ZipArchive } from '../ui/zip';
import { content, type Entry, signedLink } from './files';
import { filesOf } from './folders';

/** How long the link of a download is valid: until it has begun. */
const LINK_SECONDS = 60;

/** Saves one file. The browser reads it by itself, however long it is. */
export async function downloadFile(bucket: string, name: string): Promise<void> {
  const link = await signedLink(bucket, name, LINK_SECONDS);
  saveLink(name.split('/').at(-1) ?? name, `${link}&download=`);
}

/** Saves files, and folders with all that is in them, as one archive. */
export async function downloadArchive(
  bucket: string,
  folder: string,
  entries: Entry[],
  report: (message: string) => void,
): Promise<string> {
  const files = await filesOf(bucket, folder, entries);
  const size = files.reduce((sum, file) => sum + file.size, 0);
  if (files.length > ZIP_FILES_MAX || size > ZIP_BYTES_MAX) {
    throw new Error(
      `${plural(files.length, 'file')} totaling ${bytes(size)} exceed the archive limit (${count(ZIP_FILES_MAX)} files, ${bytes(ZIP_BYTES_MAX)}). Select fewer files, or use an S3 client.`,
    );
  }
  const archive = new ZipArchive();
  for (const [index, { name }] of files.entries()) {
    report(`${count(index)} of ${plural(files.length, 'file')}`);
    await archive.add(name.slice(folder.length), await content(bucket, name));
  }
  const [only] = entries;
  const name = (entries.length === 1 && only?.name) || folder.split('/').at(-2) || bucket;
  saveFile(`${name}.zip`, archive.end());
  return plural(files.length, 'file');
}
