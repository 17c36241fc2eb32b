// `\p{…}` in regular expressions, which the engine of functions lacks: its characters take its
// place.
const CODES = 0x110000;
const characters = new Map();

/** The characters of a property such as `p{L}`, as ranges within a text in source. */
function charactersOf(property) {
  if (characters.has(property)) return characters.get(property);
  const has = new RegExp(`^\\${property}$`, "u");
  const escaped = (code) => (code > 0xffff ? `\\\\u{${code.toString(16)}}` : `\\\\u${code.toString(16).padStart(4, "0")}`);
  let ranges = "";
  let from = -1;
  for (let code = 0; code <= CODES; code += 1) {
    const isIn = code < CODES && has.test(String.fromCodePoint(code));
    if (isIn && from < 0) from = code;
    if (isIn || from < 0) continue;
    ranges += from === code - 1 ? escaped(from) : `${escaped(from)}-${escaped(code - 1)}`;
    from = -1;
  }
  characters.set(property, ranges);
  return ranges;
}

/** The pattern of a regular expression, as a text in source, without properties. */
function withoutProperties(pattern) {
  let isClass = false;
  return pattern.replace(/\\\\(?:([pP]\{[^}]*\})|\\\\|[^])|[[\]]/g, (token, property) => {
    if (token === "[" || token === "]") isClass = token === "[";
    if (!property) return token;
    return isClass ? charactersOf(property) : `[${charactersOf(property)}]`;
  });
}

/** `code`, in which each such expression is a call: `new RegExp("\\p{L}+", "u")`. */
function replaceProperties(code) {
  return code.replace(/\bRegExp\((["'`])((?:(?!\1|\$\{)[^\\]|\\[^])*)\1/g, (all, quote, pattern) => {
    if (!/\\\\p\{/i.test(pattern)) return all;
    try {
      return `RegExp(${quote}${withoutProperties(pattern)}${quote}`;
    } catch {
      // An unknown property: the function finds the same error.
      return all;
    }
  });
}
