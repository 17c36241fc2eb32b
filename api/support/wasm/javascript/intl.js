// `Intl`, which the engine lacks: locales and their tables (`locales.js`, made by `locales.mjs`),
// and the parts for lists, plurals and time that has passed. `dates.js`, `numbers.js` and
// `sorting.js` have the others. Digits are Latin. An unsupported option throws a `RangeError`.

import { normalize, zones } from "aerodb:functions/text";

/** Languages and regions by the name of the table that has them. */
const SAME_LOCALE = {
  in: "id", iw: "he", no: "nb", tl: "fil",
  "zh-Hant": "zh-TW", "zh-Hant-HK": "zh-HK", "zh-Hant-TW": "zh-TW", "zh-MO": "zh-HK",
};
const DEFAULT_LOCALE = "en-US";

/** Throws unless an option is absent or has one of the supported values. */
function checkOption(name, value, supported) {
  if (value === undefined || supported.includes(value)) return;
  const advice = supported.length > 0 ? `expected ${supported.join(", ")}` : "omit the option";
  throw new RangeError(`unsupported ${name} "${value}": ${advice}`);
}

/** Reads an option that is one of some strings. The first is the default. */
function readChoice(options, name, supported) {
  const value = options?.[name] === undefined ? supported[0] : String(options[name]);
  checkOption(name, value, supported);
  return value;
}

function readInteger(options, name, least, most) {
  if (options?.[name] === undefined) return undefined;
  const value = Number(options[name]);
  if (!(value >= least && value <= most)) throw new RangeError(`invalid ${name} "${options[name]}": expected ${least} to ${most}`);
  return Math.floor(value);
}

/** The keys of options in the Unicode extension of a tag, as in `de-u-hc-h12`. */
const EXTENSION_KEYS = { calendar: "ca", collation: "co", hourCycle: "hc", caseFirst: "kf", numeric: "kn", numberingSystem: "nu" };

/** The options that a canonical tag sets, overridden by those that `options` defines. */
function mergeTagOptions(tag, options) {
  const extension = /-u((?:-[a-z\d]{2,8})+)/.exec(tag.replace(/-x-.*$/, ""))?.[1] ?? "";
  const merged = {};
  for (const [name, key] of Object.entries(EXTENSION_KEYS)) {
    const value = new RegExp(`-${key}((?:-[a-z\\d]{3,8})*)(?:-|$)`).exec(extension)?.[1].slice(1);
    merged[name] = options?.[name] ?? (name === "numeric" && value !== undefined ? value !== "false" : value);
  }
  return merged;
}

/** A tag as it is written, such as `zh-Hant-TW`. */
function canonicalTag(tag) {
  const text = String(tag);
  if (!/^[a-z]{2,8}(-[a-z\d]{1,8})*$/i.test(text)) throw new RangeError(`Incorrect locale information provided: ${text}`);
  let isExtension = false;
  const parts = text.split("-").map((part, at) => {
    if (at === 0) return part.toLowerCase();
    isExtension ||= part.length === 1;
    if (isExtension || part.length > 4) return part.toLowerCase();
    if (part.length === 4 && /^[a-z]+$/i.test(part)) return part[0].toUpperCase() + part.slice(1).toLowerCase();
    return part.length === 4 ? part : part.toUpperCase();
  });
  return parts.join("-");
}

function canonicalTags(locales) {
  if (locales === undefined || locales === null) return [];
  const list = typeof locales === "string" || locales instanceof Locale ? [locales] : Array.from(locales);
  return [...new Set(list.map(canonicalTag))];
}

/** The name of the table for a tag: its own, or one of a shorter tag. */
function tableName(tag) {
  const base = tag.replace(/-[a-z\d](-.*)?$/, "");
  if (/^es-(?!ES$)[A-Z]{2}$/.test(base) && !Object.hasOwn(LOCALES, base)) return "es-419";
  if (/^pt-(?!BR$)[A-Z]{2}$/.test(base)) return "pt-PT";
  for (let name = base; name; name = name.slice(0, Math.max(name.lastIndexOf("-"), 0))) {
    const found = SAME_LOCALE[name] ?? name;
    if (Object.hasOwn(LOCALES, found)) return found;
  }
  return undefined;
}

const tables = new Map();

/** The first supported locale, its table, and the options that a tag can also set. */
function resolvedLocale(locales, options) {
  const asked = canonicalTags(locales);
  const tag = asked.find((one) => tableName(one)) ?? DEFAULT_LOCALE;
  const name = tableName(tag);
  if (!tables.has(name)) tables.set(name, JSON.parse(LOCALES[name]));
  return { locale: tag.replace(/-[a-z\d]-.*$/, ""), table: tables.get(name), ...mergeTagOptions(tag, options) };
}

const supportedLocalesOf = (locales) => canonicalTags(locales).filter((tag) => tableName(tag));

/** A class that can be called without `new`, as the oldest ones of `Intl`. */
const callable = (type) => new Proxy(type, { apply: (_, __, given) => new type(...given) });

const joined = (parts) => parts.map(({ value }) => value).join("");

class Locale {
  constructor(tag, options = {}) {
    const [language, ...rest] = canonicalTag(tag).replace(/-[a-z\d]-.*$/, "").split("-");
    this.language = options.language ?? language;
    this.script = options.script ?? rest.find((part) => part.length === 4);
    this.region = options.region ?? rest.find((part) => /^([A-Z]{2}|\d{3})$/.test(part));
    this.baseName = [this.language, this.script, this.region].filter(Boolean).join("-");
    Object.assign(this, mergeTagOptions(canonicalTag(tag), options));
  }
  maximize() {
    return this;
  }
  minimize() {
    return this;
  }
  toString() {
    const keywords = Object.entries(EXTENSION_KEYS).filter(([name]) => this[name] !== undefined)
      .map(([name, key]) => (this[name] === true ? key : `${key}-${this[name]}`));
    return keywords.length > 0 ? `${this.baseName}-u-${keywords.join("-")}` : this.baseName;
  }
}

const CATEGORIES = { z: "zero", o: "one", t: "two", f: "few", m: "many", x: "other" };

/** The letter of a number's category, among those of `plurals` in `locales.mjs`. */
function pluralLetter(letters, number) {
  const size = Math.abs(Number(number));
  if (!Number.isInteger(size)) return letters[200];
  if (size < 200) return letters[size];
  return size % 1e6 === 0 ? letters[201] : letters[100 + (size % 100)];
}

class PluralRules {
  #letters;
  #tenths;
  #digits;
  constructor(locales, options) {
    const { locale, table } = resolvedLocale(locales);
    const type = readChoice(options, "type", ["cardinal", "ordinal"]);
    readChoice(options, "notation", ["standard"]);
    this.#letters = type === "ordinal" ? table.o : table.p;
    this.#tenths = type === "ordinal" ? "" : table.f;
    this.#digits = readDigitOptions(options, [0, 3], false);
    const pluralCategories = [...new Set(this.#letters + this.#tenths)].map((letter) => CATEGORIES[letter]);
    this.resolvedOptions = () => ({ locale, type, ...this.#digits, pluralCategories });
  }
  select(value) {
    const number = Number(value);
    if (!Number.isFinite(number)) return "other";
    // The category depends on the digits that are shown: "1 star", but "1.0 stars".
    const { whole, fraction } = roundDecimal(decimalOf(number), number < 0, this.#digits);
    if (!fraction || !this.#tenths) return CATEGORIES[pluralLetter(this.#letters, whole)];
    // Larger numbers behave like the teen or the twenty with the same last digit.
    const size = Number(whole);
    const row = size < 30 ? size : (whole.at(-2) === "1" ? 10 : 20) + Number(whole.at(-1));
    return CATEGORIES[this.#tenths[row * 10 + Number(fraction.replace(/0+$/, "").at(-1) ?? 0)]];
  }
  static supportedLocalesOf = supportedLocalesOf;
}

const TEXT_STYLES = ["long", "short", "narrow"];

class RelativeTimeFormat {
  #table;
  #numbers;
  #hasWords;
  constructor(locales, options) {
    const { locale, table, numberingSystem } = resolvedLocale(locales, options);
    const numeric = readChoice(options, "numeric", ["always", "auto"]);
    const style = readChoice(options, "style", TEXT_STYLES);
    this.#table = { p: table.p, r: table.r[style] };
    this.#hasWords = numeric === "auto";
    this.#numbers = new NumberFormat(locales, { numberingSystem });
    this.resolvedOptions = () => ({ locale, style, numeric, numberingSystem: "latn" });
  }
  format(value, unit) {
    const forms = this.#table.r[String(unit).replace(/s$/, "")];
    if (!forms) throw new RangeError(`Invalid unit argument for format() '${unit}'`);
    const number = Number(value);
    if (!Number.isFinite(number)) throw new RangeError("Invalid number");
    const word = this.#hasWords ? forms.w[number] : undefined;
    if (word !== undefined) return word;
    const isPast = number < 0 || Object.is(number, -0);
    const all = forms[isPast ? "-" : "+"];
    const pattern = all[pluralLetter(this.#table.p, number)] ?? all.x;
    return pattern.replace("{0}", () => this.#numbers.format(Math.abs(number)));
  }
  formatToParts(value, unit) {
    return [{ type: "literal", value: this.format(value, unit) }];
  }
  static supportedLocalesOf = supportedLocalesOf;
}

class ListFormat {
  #between;
  constructor(locales, options) {
    const { locale, table } = resolvedLocale(locales);
    const type = readChoice(options, "type", ["conjunction", "disjunction", "unit"]);
    const style = readChoice(options, "style", TEXT_STYLES);
    this.#between = table.l[style][type];
    this.resolvedOptions = () => ({ locale, type, style });
  }
  formatToParts(list) {
    const [two, first, last] = this.#between;
    const all = Array.from(list);
    return all.flatMap((value, at) => {
      const element = { type: "element", value: String(value) };
      if (at === 0) return [element];
      const between = all.length === 2 ? two : at === all.length - 1 ? last : first;
      return [{ type: "literal", value: between }, element];
    });
  }
  format(list) {
    return joined(this.formatToParts(list));
  }
  static supportedLocalesOf = supportedLocalesOf;
}

const FORMS = ["NFC", "NFD", "NFKC", "NFKD"];

/** `String.prototype.normalize` */
function normalizedText(form = "NFC") {
  const text = String(this);
  if (!FORMS.includes(form)) throw new RangeError(`The normalization form should be one of ${FORMS.join(", ")}.`);
  return /[^\0-\x7f]/.test(text) ? normalize(text, form) : text;
}

/** Formatters of `toLocaleString` and the like: making one takes longer than using it. */
const FORMATTERS_MAX = 100;
const formatters = new Map();

function formatter(name, locales, options, ...more) {
  const key = JSON.stringify([name, locales, options]);
  if (!formatters.has(key)) {
    if (formatters.size >= FORMATTERS_MAX) formatters.clear();
    formatters.set(key, new Intl[name](locales, options, ...more));
  }
  return formatters.get(key);
}

function installIntl() {
  const add = (target, methods) => {
    for (const [name, value] of Object.entries(methods)) {
      Object.defineProperty(target, name, { value, writable: true, configurable: true });
    }
  };
  globalThis.Intl = {
    Collator: callable(Collator), DateTimeFormat: callable(DateTimeFormat), ListFormat, Locale,
    NumberFormat: callable(NumberFormat), PluralRules, RelativeTimeFormat,
    getCanonicalLocales: canonicalTags,
    supportedValuesOf: (key) => (key === "timeZone" ? zones() : []),
  };
  const withDefaults = (defaults) =>
    function (locales, options) {
      if (Number.isNaN(this.getTime())) return "Invalid Date";
      return formatter("DateTimeFormat", locales, withFields(options, defaults)).format(this);
    };
  add(Date.prototype, {
    toLocaleDateString: withDefaults("date"),
    toLocaleString: withDefaults("all"),
    toLocaleTimeString: withDefaults("time"),
  });
  const ofNumber = function (locales, options) {
    return formatter("NumberFormat", locales, options).format(this.valueOf());
  };
  add(Number.prototype, { toLocaleString: ofNumber });
  add(BigInt.prototype, { toLocaleString: ofNumber });
  add(String.prototype, {
    localeCompare(other, locales, options) {
      return formatter("Collator", locales, options).compare(this, other);
    },
  });
}
