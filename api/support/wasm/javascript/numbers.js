// `Intl.NumberFormat`, by the patterns of a locale's table.

/** The digits of a number without its sign, and where its decimal point is among them. */
function decimalOf(value) {
  const [mantissa, exponent = "0"] = String(value).replace(/^-/, "").toLowerCase().split("e");
  const [whole, fraction = ""] = mantissa.split(".");
  const zeros = /^0*/.exec(whole + fraction)[0].length;
  return { digits: (whole + fraction).slice(zeros), point: whole.length + Number(exponent) - zeros };
}

/** Whether each rounding mode rounds away from zero. For the `half` modes, this decides only
 * ties. */
const ROUNDS_AWAY = {
  halfExpand: () => true, halfTrunc: () => false, halfCeil: (isNegative) => !isNegative, halfFloor: (isNegative) => isNegative,
  halfEven: (_, isOdd) => isOdd,
  expand: () => true, trunc: () => false, ceil: (isNegative) => !isNegative, floor: (isNegative) => isNegative,
};
const ROUNDING_INCREMENTS = [1, 2, 5, 10, 20, 25, 50, 100, 200, 250, 500, 1000, 2000, 2500, 5000];

/** Rounds a decimal to a multiple of `roundingIncrement` in the last of `places` fraction
 * digits. */
function roundedTo({ digits, point }, places, isNegative, { roundingMode, roundingIncrement }) {
  const dropped = digits.length - point - places;
  if (!digits || (dropped <= 0 && roundingIncrement === 1)) return { digits, point };
  const value = BigInt(digits + "0".repeat(Math.max(-dropped, 0)));
  const step = BigInt(roundingIncrement + "0".repeat(Math.max(dropped, 0)));
  const [steps, rest] = [value / step, value % step];
  const isByDistance = roundingMode.startsWith("half") && 2n * rest !== step;
  const isAway = rest > 0n && (isByDistance ? 2n * rest > step : ROUNDS_AWAY[roundingMode](isNegative, steps % 2n === 1n));
  const rounded = String((isAway ? steps + 1n : steps) * BigInt(roundingIncrement)).replace(/^0$/, "");
  return { digits: rounded, point: rounded.length - places };
}

/** The text before and behind the decimal point. */
function split({ digits, point }) {
  if (!digits) return ["0", ""];
  const whole = digits.slice(0, Math.max(point, 0)).padEnd(point, "0") || "0";
  const fraction = "0".repeat(Math.max(-point, 0)) + digits.slice(Math.max(point, 0));
  return [whole, fraction.replace(/0+$/, "")];
}

/** Reads the digit and rounding options of ECMA-402. `least` and `most` are the default fraction
 * digits. The result has only the limits that apply. */
function readDigitOptions(options, [least, most], isCompact) {
  const roundingIncrement = readInteger(options, "roundingIncrement", 1, 5000) ?? 1;
  checkOption("roundingIncrement", roundingIncrement, ROUNDING_INCREMENTS);
  const found = {
    minimumIntegerDigits: readInteger(options, "minimumIntegerDigits", 1, 21) ?? 1, roundingIncrement,
    roundingMode: readChoice(options, "roundingMode", Object.keys(ROUNDS_AWAY)),
    roundingPriority: readChoice(options, "roundingPriority", ["auto", "morePrecision", "lessPrecision"]),
    trailingZeroDisplay: readChoice(options, "trailingZeroDisplay", ["auto", "stripIfInteger"]),
  };
  const usesBoth = found.roundingPriority !== "auto";
  const usesSignificant = usesBoth || (options?.minimumSignificantDigits ?? options?.maximumSignificantDigits) !== undefined;
  if (usesSignificant) {
    found.minimumSignificantDigits = readInteger(options, "minimumSignificantDigits", 1, 21) ?? 1;
    found.maximumSignificantDigits = readInteger(options, "maximumSignificantDigits", found.minimumSignificantDigits, 21) ?? 21;
  }
  if (usesBoth || !usesSignificant) {
    const [min, max] = ["minimumFractionDigits", "maximumFractionDigits"].map((name) => readInteger(options, name, 0, 100));
    if (min > max) throw new RangeError("maximumFractionDigits value is out of range.");
    found.minimumFractionDigits = min ?? Math.min(least, max ?? least);
    found.maximumFractionDigits = max ?? Math.max(roundingIncrement === 1 ? most : least, min ?? 0);
    if (isCompact && !usesBoth && (min ?? max) === undefined) {
      // Compact numbers have at least two digits: 1.2K and 12K.
      Object.assign(found, {
        minimumFractionDigits: 0, maximumFractionDigits: 0, minimumSignificantDigits: 1, maximumSignificantDigits: 2,
        roundingPriority: "morePrecision",
      });
    }
  }
  if (roundingIncrement === 1) return found;
  if (found.maximumSignificantDigits) throw new TypeError("roundingIncrement cannot be combined with significant digits");
  if (found.minimumFractionDigits === found.maximumFractionDigits) return found;
  throw new RangeError("roundingIncrement requires equal minimumFractionDigits and maximumFractionDigits");
}

/** Applies the result of `readDigitOptions`. Returns the rounded decimal, with the digits to show
 * before and after its point. */
function roundDecimal(decimal, isNegative, options) {
  const { maximumFractionDigits, maximumSignificantDigits, roundingPriority } = options;
  const round = (places) => roundedTo(decimal, places, isNegative, options);
  const pointOf = ({ digits, point }) => (digits ? point : 1);
  let rounded = maximumSignificantDigits && round(maximumSignificantDigits - pointOf(decimal));
  let places = rounded && options.minimumSignificantDigits - pointOf(rounded);
  const isMorePrecise = rounded && maximumSignificantDigits - pointOf(rounded) >= maximumFractionDigits;
  if (!rounded || (roundingPriority !== "auto" && isMorePrecise !== (roundingPriority === "morePrecision"))) {
    [rounded, places] = [round(maximumFractionDigits), options.minimumFractionDigits];
  }
  const [whole, fraction] = split(rounded);
  const isStripped = !fraction && options.trailingZeroDisplay === "stripIfInteger";
  return { ...rounded, whole, fraction: isStripped ? "" : fraction.padEnd(places, "0") };
}

/** Exponents of ten from which on numbers have a short form, and to which. */
const [COMPACT_FROM, COMPACT_TO] = [3, 14];

class NumberFormat {
  #table;
  #options;

  constructor(locales, options) {
    const { locale, table, numberingSystem } = resolvedLocale(locales, options);
    checkOption("numberingSystem", numberingSystem, ["latn"]);
    const style = readChoice(options, "style", ["decimal", "percent", "currency"]);
    const notation = readChoice(options, "notation", ["standard", "compact", "scientific", "engineering"]);
    const isCompact = notation === "compact";
    const found = { style, notation, signDisplay: readChoice(options, "signDisplay", ["auto", "always", "exceptZero", "negative", "never"]) };
    if (isCompact) found.compactDisplay = readChoice(options, "compactDisplay", ["short", "long"]);
    let fractionDigits = [0, style === "percent" ? 0 : 3];
    if (style === "currency") {
      if (!/^[a-z]{3}$/i.test(options.currency ?? "")) throw new TypeError("Currency code is required with currency style.");
      found.currency = options.currency.toUpperCase();
      found.currencyDisplay = readChoice(options, "currencyDisplay", ["symbol", "narrowSymbol", "code"]);
      found.currencySign = readChoice(options, "currencySign", ["standard", "accounting"]);
      fractionDigits = Array(2).fill(CURRENCY_DIGITS[found.currency] ?? 2);
    }
    const { useGrouping = "true" } = options ?? {};
    // ECMA-402 treats the strings "true" and "false" as the default.
    if (useGrouping === "true" || useGrouping === "false") found.useGrouping = isCompact ? "min2" : "auto";
    else if (useGrouping === true) found.useGrouping = "always";
    else found.useGrouping = Boolean(useGrouping) && readChoice(options, "useGrouping", ["auto", "always", "min2"]);
    this.locale = locale;
    this.#table = table.n;
    this.#options = { ...found, ...readDigitOptions(options, fractionDigits, isCompact) };
  }

  /** The mantissa and the exponent of scientific or engineering notation. */
  #scientific(decimal, isNegative) {
    const step = this.#options.notation === "engineering" ? 3 : 1;
    const exponentOf = (point) => (decimal.digits ? Math.floor((point - 1) / step) * step : 0);
    const scaled = (by) => roundDecimal({ ...decimal, point: decimal.point - by }, isNegative, this.#options);
    const first = exponentOf(decimal.point);
    // Rounding can add a digit: 9.9999 is 1E1, not 10E0.
    const exponent = Math.max(first, exponentOf(scaled(first).point + first));
    return [scaled(exponent), exponent];
  }

  /** A number in the form of its size, such as 5K: what is left of it, and the pattern. */
  #compact(decimal, isNegative) {
    const patterns = this.#table.k[this.#options.compactDisplay];
    const find = ({ point }) => {
      const exponent = Math.min(point - 1, COMPACT_TO);
      if (exponent < COMPACT_FROM) return { by: 0, pattern: "{0}" };
      const [, digits, pattern] = /^(\d+) (.*)$/s.exec(patterns[exponent - COMPACT_FROM]);
      return { by: exponent + 1 - Number(digits), pattern };
    };
    const scaled = ({ by }) => roundDecimal({ ...decimal, point: decimal.point - by }, isNegative, this.#options);
    const first = find(decimal);
    const found = scaled(first);
    // 999,999 is 1M, not 1000K.
    const again = find({ point: found.point + first.by });
    return again.pattern === first.pattern ? [found, first.pattern] : [scaled(again), again.pattern];
  }

  #grouped(whole) {
    const { g: separator, s: [primary, secondary], q: least } = this.#table;
    const { useGrouping } = this.#options;
    const most = useGrouping === "min2" ? 2 : useGrouping === "always" ? 1 : least;
    const isShort = whole.length < primary + most;
    if (!useGrouping || isShort) return [{ type: "integer", value: whole }];
    const groups = [whole.slice(-primary)];
    for (let end = whole.length - primary; end > 0; end -= secondary) {
      groups.unshift(whole.slice(Math.max(end - secondary, 0), end));
    }
    return groups.flatMap((value, at) => {
      const group = { type: "integer", value };
      return at ? [{ type: "group", value: separator }, group] : [group];
    });
  }

  /** The pattern around the number, with `-` where its sign is. */
  #pattern(isNegative, isZero, compact) {
    const { style, currencyDisplay, currencySign, signDisplay } = this.#options;
    const hides = signDisplay === "never" || (isZero && ["exceptZero", "negative"].includes(signDisplay));
    const shows = !hides && (isNegative || signDisplay === "always" || signDisplay === "exceptZero");
    let pattern = compact;
    if (style === "currency") {
      const isWord = currencyDisplay === "code" || /[a-z]$/i.test(this.#symbol());
      const isAccounting = currencySign === "accounting" && signDisplay !== "never" && compact === "{0}";
      const patterns = isAccounting ? this.#table.A : this.#table;
      const [positive, negative, withPlus = negative] = patterns[isWord ? "C" : "¤"];
      pattern = (shows ? (isNegative ? negative : withPlus) : positive).replace("{0}", () => compact);
    } else {
      if (style === "percent") pattern = this.#table["%"].replace("{0}", () => compact);
      if (shows) pattern = `-${pattern}`;
    }
    return isNegative ? pattern : pattern.replace("-", "+");
  }

  #symbol() {
    const { currency, currencyDisplay } = this.#options;
    if (currencyDisplay === "code") return currency;
    return (currencyDisplay === "narrowSymbol" ? this.#table.N : this.#table.$)[currency] ?? currency;
  }

  formatToParts(value) {
    const { style, notation, minimumIntegerDigits } = this.#options;
    const isExact = typeof value === "bigint" || (typeof value === "string" && /^-?\d+(\.\d+)?$/.test(value));
    const number = isExact ? value : Number(value);
    if (Number.isNaN(number)) return [{ type: "nan", value: "NaN" }];
    const isNegative = number < 0 || Object.is(number, -0);
    let parts;
    let compact = "{0}";
    let isZero = false;
    if (Math.abs(Number(number)) === Infinity && typeof number === "number") parts = [{ type: "infinity", value: "∞" }];
    else {
      let decimal = decimalOf(number);
      if (style === "percent") decimal.point += 2;
      let exponent;
      if (notation === "standard") decimal = roundDecimal(decimal, isNegative, this.#options);
      else if (notation === "compact") [decimal, compact] = this.#compact(decimal, isNegative);
      else [decimal, exponent] = this.#scientific(decimal, isNegative);
      const { whole, fraction } = decimal;
      isZero = !decimal.digits;
      parts = this.#grouped(whole.padStart(minimumIntegerDigits, "0"));
      if (fraction) parts.push({ type: "decimal", value: this.#table.d }, { type: "fraction", value: fraction });
      if (exponent !== undefined) {
        parts.push({ type: "exponentSeparator", value: this.#table.E });
        if (exponent < 0) parts.push({ type: "exponentMinusSign", value: this.#table["-"] });
        parts.push({ type: "exponentInteger", value: String(Math.abs(exponent)) });
      }
    }
    const types = { "-": "minusSign", "+": "plusSign", "¤": "currency", "%": "percentSign" };
    const values = { "-": this.#table["-"], "¤": style === "currency" ? this.#symbol() : "¤" };
    return this.#pattern(isNegative, isZero, compact).split(/(\{0\}|[-+¤%])/).filter(Boolean).flatMap((part) => {
      if (part === "{0}") return parts;
      return [{ type: types[part] ?? "literal", value: values[part] ?? part }];
    });
  }

  // Bound, so that it can be handed to `map`.
  format = (value) => joined(this.formatToParts(value));

  resolvedOptions() {
    return { locale: this.locale, numberingSystem: "latn", ...this.#options };
  }

  static supportedLocalesOf = supportedLocalesOf;
}
