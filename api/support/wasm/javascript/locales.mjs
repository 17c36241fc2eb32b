// Writes the tables of `intl.js`, taken from the locales that this Node.js has:
// `node locales.mjs > locales.js`. One table is a text, which a function reads when it needs it.

const TAGS = `af am ar az be bg bn bs ca cs cy da de de-AT de-CH el en en-AU en-CA en-GB en-IE en-IN en-NZ en-ZA
  es es-419 es-AR es-MX es-US et eu fa fi fil fr fr-BE fr-CA fr-CH ga gl gu he hi hr hu hy id is it it-CH ja ka kk km
  kn ko lo lt lv mk ml mn mr ms my nb ne nl nl-BE nn pa pl pt pt-PT ro ru si sk sl sq sr sr-Latn sv sw ta te th tr uk
  ur uz vi zh zh-HK zh-TW zu`.split(/\s+/);
/** Those of the command line, for tests. */
const WANTED = process.argv.length > 2 ? process.argv.slice(2) : TAGS;
const CURRENCIES = `AED ARS AUD BDT BGN BRL CAD CHF CLP CNY COP CZK DKK EGP EUR GBP HKD HUF IDR ILS INR ISK JPY KES
  KRW KZT MAD MXN MYR NGN NOK NZD PEN PHP PKR PLN QAR RON RSD RUB SAR SEK SGD THB TRY TWD UAH USD VND ZAR`.split(/\s+/);

// Friday, 4 September 2026, 5:06:07: every field has another value, and short names differ from
// long ones.
const [MONTH, AT] = [8, Date.UTC(2026, 8, 4, 5, 6, 7)];
const WEEKDAY = new Date(AT).getUTCDay();
const OF_DATE = ["era", "year", "month", "day", "weekday"];
const OF_TIME = ["hour", "minute", "second", "dayPeriod", "timeZoneName"];

const dateParts = (locale, options, at = AT) =>
  new Intl.DateTimeFormat(locale, { timeZone: "UTC", ...options }).formatToParts(at);
const valueOf = (parts, type) => parts.find((part) => part.type === type)?.value ?? "";
const text = (parts) => parts.map((part) => part.value).join("");

/** Names of months alone (`s`, `l`, `n`) and beside a day (`S`, `L`). */
function months(locale) {
  const names = (month, more) =>
    Array.from({ length: 12 }, (_, at) => valueOf(dateParts(locale, { month, ...more }, Date.UTC(2026, at, 15)), "month"));
  const day = { day: "numeric" };
  return { s: names("short"), l: names("long"), n: names("narrow"), S: names("short", day), L: names("long", day) };
}

/** Names of weekdays from Sunday on. */
function weekdays(locale) {
  const names = (weekday) =>
    Array.from({ length: 7 }, (_, at) => valueOf(dateParts(locale, { weekday }, Date.UTC(2026, 1, 1 + at)), "weekday"));
  return { s: names("short"), l: names("long"), n: names("narrow") };
}

/** The pattern of a date, such as `{d}. {MMMM} {y}`, with the letters of Unicode (TR 35). */
function pattern(parts, { m, w }, hours, width) {
  const forms = { LLLL: m.l, MMMM: m.L, LLL: m.s, MMM: m.S };
  const wide = ["MMMM", "LLLL", "MMM", "LLL"];
  const order = width === "short" ? ["MMM", "LLL", "MMMM", "LLLL"] : wide;
  const number = (value, letter) => (value.length > 1 ? `{${letter}${letter}}` : `{${letter}}`);
  const fields = {
    year: (value) => (value.length === 2 ? "{yy}" : "{y}"),
    month: (value) => {
      if (/^\d+$/.test(value)) return number(value, "M");
      const form = order.find((name) => forms[name][MONTH] === value);
      return form ? `{${form}}` : value;
    },
    day: (value) => number(value, "d"),
    weekday: (value) => {
      if (width !== "short" && w.l[WEEKDAY] === value) return "{EEEE}";
      // German has a point behind it beside a day.
      return value.startsWith(w.s[WEEKDAY]) ? `{E}${value.slice(w.s[WEEKDAY].length)}` : "{E}";
    },
    hour: (value) => number(value, hours),
    minute: (value) => number(value, "m"),
    second: (value) => number(value, "s"),
    dayPeriod: () => "{a}",
    timeZoneName: () => "{z}",
  };
  return parts.map(({ type, value }) => fields[type]?.(value) ?? value).join("");
}

/** What stands between a date and a time, which may come first. */
function glue(locale, date, time) {
  const [both, alone] = [dateParts(locale, { ...date, ...time }), [dateParts(locale, date), dateParts(locale, time)]];
  const isField = ({ type }) => OF_DATE.includes(type) || OF_TIME.includes(type);
  const dateFirst = OF_DATE.includes(both.find(isField).type);
  const [first, second] = dateFirst ? [OF_DATE, OF_TIME] : [OF_TIME, OF_DATE];
  const end = both.findLastIndex(({ type }) => first.includes(type)) + 1;
  const begin = both.findIndex(({ type }, at) => at >= end && second.includes(type));
  const [one, other] = dateFirst ? alone : alone.toReversed();
  // Patterns may end or begin with text of their own.
  const behind = text(one.slice(one.findLastIndex(isField) + 1));
  const before = text(other.slice(0, other.findIndex(isField)));
  const between = text(both.slice(end, begin));
  const own = between.startsWith(behind) && between.endsWith(before) && between.length >= behind.length + before.length;
  const found = own ? between.slice(behind.length, between.length - before.length) : between;
  return dateFirst ? `{D}${found}{T}` : `{T}${found}{D}`;
}

function dates(locale) {
  const names = { m: months(locale), w: weekdays(locale) };
  const cycle = new Intl.DateTimeFormat(locale, { hour: "numeric" }).resolvedOptions().hourCycle;
  const own = cycle === "h12" || cycle === "h11" ? "h" : "H";
  const [widths, fields, times] = [{ n: "numeric", s: "short", l: "long" }, {}, {}];
  for (const weekday of ["-", "s", "l"]) {
    for (const year of ["-", "n"]) {
      for (const month of ["-", "n", "s", "l"]) {
        for (const day of ["-", "n"]) {
          const chosen = Object.entries({ weekday, year, month, day }).filter(([, width]) => width !== "-");
          if (chosen.length === 0) continue;
          const options = Object.fromEntries(chosen.map(([name, width]) => [name, widths[width]]));
          const width = weekday === "s" || month === "s" ? "short" : "long";
          fields[weekday + year + month + day] = pattern(dateParts(locale, options), names, own, width);
        }
      }
    }
  }
  for (const [letter, hourCycle] of [["h", "h12"], ["H", "h23"]]) {
    const [hour, minute, second] = ["numeric", "numeric", "numeric"];
    const options = {
      h: { hour }, hm: { hour, minute }, hms: { hour, minute, second },
      // Some locales write the hour shorter where minutes of two digits are asked for.
      hm2: { hour, minute: "2-digit" }, hms2: { hour, minute: "2-digit", second: "2-digit" },
    };
    for (const [name, chosen] of Object.entries(options)) {
      times[letter + name] = pattern(dateParts(locale, { ...chosen, hourCycle }), names, letter);
    }
  }
  const styles = (name) =>
    Object.fromEntries(["full", "long", "medium", "short"].map((style) => {
      const width = style === "medium" || style === "short" ? "short" : "long";
      return [style, pattern(dateParts(locale, { [name]: style }), names, own, width)];
    }));
  const glues = Object.entries(widths).map(([key, month]) =>
    [key, glue(locale, { year: "numeric", month, day: "numeric" }, { hour: "numeric", minute: "2-digit" })]);
  const ofStyles = ["full", "long", "medium", "short"].map((dateStyle) =>
    [dateStyle, glue(locale, { dateStyle }, { timeStyle: "short" })]);
  const period = (hour) =>
    valueOf(dateParts(locale, { hour: "numeric", hourCycle: "h12" }, Date.UTC(2026, 8, 4, hour)), "dayPeriod");
  return {
    ...names, c: cycle, a: [period(5), period(17)], F: fields, T: times,
    D: styles("dateStyle"), U: styles("timeStyle"), G: Object.fromEntries([...glues, ...ofStyles]),
  };
}

const OF_NUMBER = ["integer", "group", "decimal", "fraction"];

/** A formatted number as a pattern: `{0}` is the number, `-` its sign, `¤` a currency. */
function affixes(parts) {
  let found = "";
  for (const { type, value } of parts) {
    if (!OF_NUMBER.includes(type)) found += { minusSign: "-", plusSign: "+", currency: "¤" }[type] ?? value;
    else if (!found.includes("{0}")) found += "{0}";
  }
  return found;
}

function numbers(locale) {
  const parts = (value, options) => new Intl.NumberFormat(locale, options).formatToParts(value);
  const groups = parts(123456789).filter(({ type }) => type === "integer").map(({ value }) => value.length);
  const money = (value, more) => affixes(parts(value, { style: "currency", currency: "EUR", ...more }));
  const symbols = (currencyDisplay) => {
    const all = CURRENCIES.map((currency) => {
      const found = parts(1, { style: "currency", currency, currencyDisplay });
      return [currency, valueOf(found, "currency")];
    });
    return Object.fromEntries(all.filter(([code, symbol]) => code !== symbol));
  };
  const compact = (compactDisplay) =>
    Array.from({ length: 12 }, (_, at) => {
      const found = parts(5 * 10 ** (at + 3), { notation: "compact", compactDisplay, useGrouping: false });
      return `${valueOf(found, "integer").length} ${affixes(found)}`;
    });
  const [plain, code] = [{}, { currencyDisplay: "code" }];
  const accounting = (display) => [[5, "auto"], [-5, "auto"], [5, "always"]]
    .map(([value, signDisplay]) => money(value, { ...display, signDisplay, currencySign: "accounting" }));
  return {
    d: valueOf(parts(1.5), "decimal"), g: valueOf(parts(123456), "group"), "-": valueOf(parts(-1), "minusSign"),
    s: [groups.at(-1), groups.at(-2)], q: valueOf(parts(1234), "group") ? 1 : 2,
    "%": affixes(parts(0.05, { style: "percent" })),
    "¤": [money(5, plain), money(-5, plain)], C: [money(5, code), money(-5, code)],
    A: { "¤": accounting(plain), C: accounting(code) },
    E: valueOf(parts(1, { notation: "scientific" }), "exponentSeparator"),
    $: symbols("symbol"), N: symbols("narrowSymbol"), k: { short: compact("short"), long: compact("long") },
  };
}

const LETTERS = { zero: "z", one: "o", two: "t", few: "f", many: "m", other: "x" };

/** The category of each number below 200, of a fraction, and of a million; `f` has those of 0.0 to
 * 29.9. */
function plurals(locale) {
  const categories = (type) => {
    const rules = new Intl.PluralRules(locale, { type });
    return [...Array(200).keys(), 1.5, 1e6].map((number) => LETTERS[rules.select(number)]).join("");
  };
  const ofTenths = new Intl.PluralRules(locale, { minimumFractionDigits: 1 });
  const tenths = Array.from({ length: 300 }, (_, at) => LETTERS[ofTenths.select(at / 10)]).join("");
  return { p: categories("cardinal"), o: categories("ordinal"), f: tenths };
}

const UNITS = ["year", "quarter", "month", "week", "day", "hour", "minute", "second"];

function relativeTimes(locale, cardinal, style) {
  const [always, auto] = ["always", "auto"].map((numeric) => new Intl.RelativeTimeFormat(locale, { numeric, style }));
  const samples = [...Array(200).keys(), 1.5, 1e6];
  const firsts = [...new Set(cardinal)].map((letter) => {
    // Zero is the last choice: some languages have a word for it.
    const at = cardinal.indexOf(letter, 1);
    return [letter, samples[at < 0 ? 0 : at]];
  });
  const ofUnit = (unit) => {
    const words = [-2, -1, 0, 1, 2].map((number) => [number, auto.formatToParts(number, unit)]);
    const named = words.filter(([, parts]) => !parts.some(({ type }) => type === "integer"));
    const all = (sign) =>
      Object.fromEntries(firsts.map(([letter, number]) => [letter, affixes(always.formatToParts(sign * number, unit))]));
    const own = named.map(([number, parts]) => [number, text(parts)]);
    return [unit, { w: Object.fromEntries(own), "+": all(1), "-": all(-1) }];
  };
  return Object.fromEntries(UNITS.map(ofUnit));
}

/** What stands between two entries, between the first of many, and before the last. */
function lists(locale, style) {
  const of = (type) => {
    const list = new Intl.ListFormat(locale, { type, style });
    const [, two = ", "] = /^A(.*)B$/.exec(list.format(["A", "B"])) ?? [];
    const [, first = ", ", last = ", "] = /^A(.*)B.*C(.*)D$/.exec(list.format(["A", "B", "C", "D"])) ?? [];
    return [type, [two, first, last]];
  };
  return Object.fromEntries(["conjunction", "disjunction", "unit"].map(of));
}

function table(tag) {
  const locale = new Intl.Locale(tag, { calendar: "gregory", numberingSystem: "latn" });
  const plural = plurals(locale);
  const byStyle = (build) => Object.fromEntries(["long", "short", "narrow"].map((style) => [style, build(style)]));
  // `c` is the locale's default calendar, and `b` has its Buddhist patterns if that is the default.
  const { calendar } = new Intl.DateTimeFormat(tag).resolvedOptions();
  return {
    t: dates(locale), c: calendar, b: calendar === "buddhist" ? dates(new Intl.Locale(locale, { calendar })) : undefined,
    n: numbers(locale), ...plural,
    r: byStyle((style) => relativeTimes(locale, plural.p, style)), l: byStyle((style) => lists(locale, style)),
  };
}

if (Intl.NumberFormat.supportedLocalesOf(WANTED).length < WANTED.length / 2) {
  throw new Error("this Node.js has too few locales");
}
const tables = WANTED.filter((tag) => Intl.NumberFormat.supportedLocalesOf(tag).length > 0)
  .map((tag) => [tag, JSON.stringify(table(tag))]);
const digitsOf = (currency) =>
  new Intl.NumberFormat("en", { style: "currency", currency }).resolvedOptions().maximumFractionDigits;
const digits = Intl.supportedValuesOf("currency").map((currency) => [currency, digitsOf(currency)])
  .filter(([, count]) => count !== 2);
console.log(`const LOCALES = ${JSON.stringify(Object.fromEntries(tables))};`);
console.log(`const CURRENCY_DIGITS = ${JSON.stringify(Object.fromEntries(digits))};`);
