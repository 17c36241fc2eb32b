// The inline source map of a bundle. It covers only the project's own files, which keeps it small.
const VLQ_DIGITS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

function decodeSegment(segment) {
  const numbers = [];
  let [value, shift] = [0, 0];
  for (const character of segment) {
    const digit = VLQ_DIGITS.indexOf(character);
    value |= (digit & 31) << shift;
    shift += 5;
    if (digit >= 32) continue;
    numbers.push(value & 1 ? -(value >>> 1) : value >>> 1);
    [value, shift] = [0, 0];
  }
  return numbers;
}

function encodeNumber(number) {
  let text = "";
  let rest = number < 0 ? (-number << 1) | 1 : number << 1;
  for (; rest >= 32; rest >>>= 5) text += VLQ_DIGITS[(rest & 31) | 32];
  return text + VLQ_DIGITS[rest];
}

/** The edits that remove every occurrence of `removed` from `code`. */
const findRemovalEdits = (code, removed) => code.split("\n").flatMap((text, line) => {
  let end = 0;
  return text.split(removed).slice(0, -1).map((piece) => ({ line, column: (end += piece.length + removed.length), growth: -removed.length }));
});

/** Whether a source is a script of the project, rather than a package, a URL or a data file. */
const isOwnSource = (path) => /\.[cm]?[jt]sx?$/.test(path) && !/:|(^|\/)node_modules\//.test(path);

/**
 * The comment that contains esbuild's `map`, reduced to the project's files. `entryName` comes
 * first. `edits` are the changes that were made to the bundle afterwards.
 */
function buildMapComment(map, entryName, edits) {
  const own = map.sources.filter(isOwnSource).sort((a, b) => (b === entryName) - (a === entryName));
  const ownIndexes = map.sources.map((path) => own.indexOf(path));
  let [read, written] = [[0, 0, 0], [0, 0, 0]];
  const lines = map.mappings.split(";").map((segments, line) => {
    const editsOfLine = edits.filter((edit) => edit.line === line);
    const kept = [];
    let [column, writtenColumn, wasOwn] = [0, 0, false];
    for (const segment of segments.split(",").filter(Boolean)) {
      const [step, ...deltas] = decodeSegment(segment);
      column += step;
      read = read.map((value, field) => value + (deltas[field] ?? 0));
      const original = [ownIndexes[read[0]], read[1], read[2]];
      const isOwn = deltas.length > 0 && original[0] >= 0;
      // One segment without an original marks the start of other code.
      if (!isOwn && !wasOwn) continue;
      const moved = editsOfLine.reduce((sum, edit) => sum + (edit.column <= column ? edit.growth : 0), column);
      const fields = isOwn ? original.map((value, field) => value - written[field]) : [];
      kept.push([moved - writtenColumn, ...fields].map(encodeNumber).join(""));
      [writtenColumn, wasOwn] = [moved, isOwn];
      if (isOwn) written = original;
    }
    return kept.join(",");
  });
  // A checkout with CRLF line endings must produce the same bundle.
  const sourcesContent = own.map((path) => map.sourcesContent[map.sources.indexOf(path)].replaceAll("\r\n", "\n"));
  const reduced = JSON.stringify({ version: 3, sources: own, sourcesContent, names: [], mappings: lines.join(";") });
  return `//# sourceMappingURL=data:application/json;base64,${Buffer.from(reduced).toString("base64")}`;
}

