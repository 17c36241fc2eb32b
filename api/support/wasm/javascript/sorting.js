// `Intl.Collator`: texts in the order of a dictionary. Letters with marks stand beside those
// without, unless a language has them as letters of their own.

/** Letters that have no form without a mark in Unicode. */
const PLAIN = { æ: "ae", đ: "d", ð: "d", ı: "i", ł: "l", ø: "o", œ: "oe", ß: "ss", þ: "th" };

/** Letters of their own: behind `z`, or behind the letter that they are made of. */
const BEHIND_Z = { da: "æøå", et: "õäöü", fi: "åäö", nb: "æøå", nn: "æøå", sv: "åäö" };
const BEHIND_OWN = {
  bs: "čćđšž", cs: "čřšž", es: "ñ", hr: "čćđšž", hu: "öü", lt: "čšž", lv: "čģķļņšž", pl: "ąćęłńóśźż",
  ro: "ăâîșț",
  sk: "äčôšž", sl: "čšž", tr: "çğöşü",
};

/** Marks that are combined with letters. */
const MARKS = /[\u0300-\u036f]/g;
/** White space and punctuation of the Latin-1, General Punctuation and CJK blocks; not symbols. */
const PUNCTUATION = /[\s!-#%-*,-/:;?@[-\]_{}¡§«¶·»¿\u2010-\u2027\u2030-\u2043\u3001-\u3003\u3008-\u3011]/g;
const TEXTS_MAX = 10_000;

const ordered = (one, other) => (one < other ? -1 : one > other ? 1 : 0);

class Collator {
  #options;
  #own = new Map();
  #keys = new Map();

  constructor(locales, options = {}) {
    const { locale, collation, caseFirst, numeric } = resolvedLocale(locales, options);
    checkOption("collation", collation, ["default"]);
    const [tag] = locale.split("-");
    const language = SAME_LOCALE[tag] ?? tag;
    this.#options = {
      locale, usage: readChoice(options, "usage", ["sort", "search"]),
      sensitivity: readChoice(options, "sensitivity", ["variant", "base", "accent", "case"]),
      ignorePunctuation: Boolean(options?.ignorePunctuation), numeric: Boolean(numeric),
      caseFirst: readChoice({ caseFirst }, "caseFirst", ["false", "upper", "lower"]),
    };
    const add = (letter, key) => this.#own.set(letter, key);
    // `{` is the character behind `z`, and the last of ASCII is behind all letters.
    [...(BEHIND_Z[language] ?? "")].forEach((letter, at) => add(letter, `{${at}`));
    [...(BEHIND_OWN[language] ?? "")].forEach((letter, at) => {
      const own = PLAIN[letter] ?? letter.normalize("NFD")[0];
      add(letter, `${own}\x7f${at}`);
    });
  }

  /** A letter as it is compared first. Signs stand before digits, and digits before letters. */
  #base(letter) {
    const found = this.#own.get(letter) ?? PLAIN[letter] ?? letter.normalize("NFD").replace(MARKS, "");
    const isSign = found.length === 1 && !/\d/.test(found) && found.toUpperCase() === found && found < "\u02b0";
    return isSign ? `\x01${found}` : found;
  }

  #key(text) {
    let key = this.#keys.get(text);
    if (key === undefined) {
      const composed = (this.#options.ignorePunctuation ? text.replace(PUNCTUATION, "") : text).normalize("NFC");
      const small = composed.toLowerCase();
      const base = [...small].map((letter) => this.#base(letter)).join("");
      key = { base, small, composed };
      if (this.#keys.size >= TEXTS_MAX) this.#keys.clear();
      this.#keys.set(text, key);
    }
    return key;
  }

  #bases(one, other) {
    if (!this.#options.numeric) return ordered(one, other);
    const [parts, others] = [one, other].map((text) => text.split(/(\d+)/));
    for (let at = 0; at < Math.min(parts.length, others.length); at += 1) {
      const isNumber = at % 2 === 1;
      // A digit stands in for the number that follows, so that "a-b" sorts before "a2".
      const textOf = (all) => (at + 1 < all.length ? `${all[at]}0` : all[at]);
      const found = isNumber ? Number(parts[at]) - Number(others[at]) : ordered(textOf(parts), textOf(others));
      if (found) return Math.sign(found);
    }
    return Math.sign(parts.length - others.length);
  }

  // Bound, so that it can be handed to `sort`.
  compare = (one, other) => {
    const [a, b] = [this.#key(String(one)), this.#key(String(other))];
    const { sensitivity, caseFirst } = this.#options;
    const found = this.#bases(a.base, b.base);
    if (found || sensitivity === "base") return found;
    const marks = sensitivity === "case" ? 0 : ordered(a.small.normalize("NFD"), b.small.normalize("NFD"));
    if (marks || sensitivity === "accent") return marks;
    const [x, y] = [a, b].map(({ composed }) => (sensitivity === "case" ? composed.normalize("NFD").replace(MARKS, "") : composed));
    // Lowercase comes first by default.
    return caseFirst === "upper" ? ordered(x, y) : ordered(y, x);
  };

  resolvedOptions() {
    return { ...this.#options, collation: "default" };
  }

  static supportedLocalesOf = supportedLocalesOf;
}

if (!String.prototype.normalize) {
  Object.defineProperty(String.prototype, "normalize", { value: normalizedText, writable: true, configurable: true });
}
if (!globalThis.Intl) installIntl();
