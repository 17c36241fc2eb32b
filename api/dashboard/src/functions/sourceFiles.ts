/** The original files of a bundle, from its inline source map. */

export interface SourceFile {
  path: string;
  text: string;
}

const COMMENT = '\n//# sourceMappingURL=data:application/json;base64,';

/** The files that `code` was bundled from, the entry file first. Empty without a valid map. */
export function readSourceFiles(code: string): SourceFile[] {
  const start = code.lastIndexOf(COMMENT);
  if (start < 0) return [];
  try {
    const [encoded = ''] = code.slice(start + COMMENT.length).split('\n', 1);
    const bytes = Uint8Array.from(atob(encoded), (character) => character.charCodeAt(0));
    const map: { sources: unknown[]; sourcesContent: unknown[] } = JSON.parse(
      new TextDecoder().decode(bytes),
    );
    return map.sources.flatMap((path, index) => {
      const text = map.sourcesContent[index];
      return typeof path === 'string' && typeof text === 'string' ? [{ path, text }] : [];
    });
  } catch {
    // The deployed code is shown instead.
    return [];
  }
}

/** The original files as one text, or `code` itself if it has none. */
export function joinSourceFiles(code: string): string {
  const files = readSourceFiles(code);
  return files.map(({ path, text }) => `// ${path}\n${text}`).join('\n') || code;
}
