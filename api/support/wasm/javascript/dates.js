// `Intl.DateTimeFormat`, by the patterns of a locale's table. The host knows the time zones.

import { zoneName, zoneOffset } from "aerodb:functions/text";

const DATE_FIELDS = ["weekday", "year", "month", "day"];
const TIME_FIELDS = ["dayPeriod", "hour", "minute", "second", "fractionalSecondDigits"];
const STYLES = ["dateStyle", "timeStyle"];

const NUMERIC_WIDTHS = ["numeric", "2-digit"];
/** The supported values of options. */
const DATE_CHOICES = {
  weekday: TEXT_STYLES, era: TEXT_STYLES, year: NUMERIC_WIDTHS, month: [...NUMERIC_WIDTHS, ...TEXT_STYLES], day: NUMERIC_WIDTHS,
  dayPeriod: [], hour: NUMERIC_WIDTHS, minute: NUMERIC_WIDTHS, second: NUMERIC_WIDTHS,
  timeZoneName: ["short", "long", "shortOffset", "longOffset"],
  dateStyle: ["full", "long", "medium", "short"], timeStyle: ["full", "long", "medium", "short"],
};
/** The English names of the eras before and from year 1. */
const ERA_NAMES = { long: ["Before Christ", "Anno Domini"], short: ["BC", "AD"], narrow: ["B", "A"] };
/** The years by which the Buddhist calendar is ahead of the Gregorian. */
const BUDDHIST_YEARS = 543;

function checkDateOptions(options, locale) {
  for (const [name, supported] of Object.entries(DATE_CHOICES)) checkOption(name, options[name], supported);
  readInteger(options, "fractionalSecondDigits", 1, 3);
  const isGiven = (name) => options[name] !== undefined;
  const [style, field] = [STYLES, [...DATE_FIELDS, ...TIME_FIELDS, "era", "timeZoneName"]].map((names) => names.find(isGiven));
  if (style && field) throw new TypeError(`${field} cannot be combined with ${style}`);
  if (options.era && !(options.year && /^en(-|$)/.test(locale))) {
    throw new RangeError("the era option is supported only in English and together with year");
  }
}

/** Options with the fields that are shown without any: by `toLocaleString` (`all`), by its siblings
 * for dates and times, and by a formatter, which shows the date. */
function withFields(options, defaults) {
  const given = options ?? {};
  const has = (names) => names.some((name) => given[name] !== undefined);
  if (has(STYLES)) return given;
  const date = { year: "numeric", month: "numeric", day: "numeric" };
  const time = { hour: "numeric", minute: "numeric", second: "numeric" };
  if (defaults === "date") return has(DATE_FIELDS) ? given : { ...given, ...date };
  if (defaults === "time") return has(TIME_FIELDS) ? given : { ...given, ...time };
  if (has([...DATE_FIELDS, ...TIME_FIELDS])) return given;
  return defaults === "all" ? { ...given, ...date, ...time } : { ...given, ...date };
}

const knownZones = new Map();

/** A time zone as its database writes it. */
function zoneOf(name) {
  if (name === undefined) return "UTC";
  const text = String(name);
  if (/^[+-]\d\d(:?\d\d)?$/.test(text)) return text;
  if (!knownZones.has(text)) knownZones.set(text, zoneName(text));
  const found = knownZones.get(text);
  if (!found) throw new RangeError(`Invalid time zone specified: ${text}`);
  return found;
}

/** Seconds east of UTC, and an abbreviation such as `CEST`. */
function offsetOf(zone, time) {
  if (zone === "UTC") return [0, "UTC"];
  const fixed = /^([+-])(\d\d):?(\d\d)?$/.exec(zone);
  if (!fixed) return zoneOffset(zone, time);
  const seconds = (Number(fixed[2]) * 60 + Number(fixed[3] ?? 0)) * 60;
  return [fixed[1] === "-" ? -seconds : seconds, ""];
}

/** `GMT+2`, or `GMT+02:00`. */
function gmt(seconds, isLong) {
  if (seconds === 0) return "GMT";
  const minutes = Math.round(Math.abs(seconds) / 60);
  const [hour, minute] = [Math.floor(minutes / 60), minutes % 60];
  const sign = seconds < 0 ? "-" : "+";
  if (isLong) return `GMT${sign}${padded(hour)}:${padded(minute)}`;
  return `GMT${sign}${hour}${minute ? `:${padded(minute)}` : ""}`;
}

const padded = (number, length = 2) => String(number).padStart(length, "0");

/** The types of parts, by the letters of patterns. */
const PART_TYPES = {
  E: "weekday", G: "era", H: "hour", L: "month", M: "month", S: "fractionalSecond", a: "dayPeriod", d: "day", h: "hour", m: "minute",
  s: "second", y: "year", z: "timeZoneName",
};

/** What stands for a field of a pattern. */
const FIELD_TEXTS = {
  E: ({ date, names }) => names.w.s[date.getUTCDay()],
  EEEE: ({ date, names }) => names.w.l[date.getUTCDay()],
  EEEEE: ({ date, names }) => names.w.n[date.getUTCDay()],
  G: ({ date, era }) => ERA_NAMES[era][date.getUTCFullYear() > 0 ? 1 : 0],
  H: ({ hour }) => hour,
  HH: ({ hour }) => padded(hour),
  h: ({ hour }) => hour,
  hh: ({ hour }) => padded(hour),
  LLL: ({ date, names }) => names.m.s[date.getUTCMonth()],
  LLLL: ({ date, names }) => names.m.l[date.getUTCMonth()],
  M: ({ date }) => date.getUTCMonth() + 1,
  MM: ({ date }) => padded(date.getUTCMonth() + 1),
  MMM: ({ date, names }) => names.m.S[date.getUTCMonth()],
  MMMM: ({ date, names }) => names.m.L[date.getUTCMonth()],
  MMMMM: ({ date, names }) => names.m.n[date.getUTCMonth()],
  S: ({ date, digits }) => padded(date.getUTCMilliseconds(), 3).slice(0, digits),
  a: ({ date, names }) => names.a[date.getUTCHours() < 12 ? 0 : 1],
  d: ({ date }) => date.getUTCDate(),
  dd: ({ date }) => padded(date.getUTCDate()),
  m: ({ date }) => date.getUTCMinutes(),
  mm: ({ date }) => padded(date.getUTCMinutes()),
  s: ({ date }) => date.getUTCSeconds(),
  ss: ({ date }) => padded(date.getUTCSeconds()),
  y: ({ year }) => year,
  yy: ({ year }) => padded(year % 100),
  z: ({ zone }) => zone(),
};

class DateTimeFormat {
  #table;
  #zone;
  #options;
  #cycle;
  #calendar;
  #pattern;

  constructor(locales, options) {
    const { locale, table, hourCycle, numberingSystem, calendar = table.c } = resolvedLocale(locales, options);
    const asked = withFields(options);
    checkDateOptions(asked, locale);
    checkOption("hourCycle", hourCycle, ["h11", "h12", "h23", "h24"]);
    checkOption("numberingSystem", numberingSystem, ["latn"]);
    // The time and the weekday are the same in every calendar.
    if (asked.year ?? asked.month ?? asked.day ?? asked.dateStyle) {
      checkOption("calendar", calendar, ["gregory", "iso8601", ...(table.b ? ["buddhist"] : [])]);
    }
    this.#calendar = calendar;
    this.#table = (calendar === "buddhist" && table.b) || table.t;
    this.#zone = zoneOf(asked.timeZone);
    this.#options = asked;
    this.#cycle = this.#hourCycle(asked.hour12, hourCycle);
    this.#pattern = this.#patternOf(asked, table.n.d);
    this.locale = locale;
  }

  #hourCycle(hour12, hourCycle) {
    if (hour12 === undefined) return hourCycle ?? this.#table.c;
    return hour12 ? "h12" : "h23";
  }

  #patternOf(asked, decimal) {
    const date = asked.dateStyle ? this.#table.D[asked.dateStyle] : this.#datePattern(asked);
    const time = asked.timeStyle ? this.#styledTime(asked.timeStyle) : this.#timePattern(asked, decimal);
    const width = asked.dateStyle ?? { long: "l", narrow: "l", short: "s" }[asked.month] ?? "n";
    const whole = date && time
      ? this.#table.G[width].replace("{D}", () => date).replace("{T}", () => time)
      : date || time;
    if (!asked.timeZoneName || whole.includes("{z}")) return whole;
    return whole + (time ? " {z}" : ", {z}");
  }

  #datePattern({ weekday, era, year, month, day }) {
    const width = (value) => (value === undefined ? "-" : { long: "l", narrow: "s", short: "s" }[value] ?? "n");
    const key = [weekday, year, month, day].map(width).join("");
    let pattern = this.#table.F[key] ?? "";
    if (era) pattern = pattern.replace("{y}", "{y} {G}");
    if (year === "2-digit") pattern = pattern.replace("{y}", "{yy}");
    if (month === "2-digit") pattern = pattern.replace("{M}", "{MM}");
    if (month === "narrow") pattern = pattern.replace(/\{(MMM|LLL)\}/, "{MMMMM}");
    if (day === "2-digit") pattern = pattern.replace("{d}", "{dd}");
    return weekday === "narrow" ? pattern.replace("{E}", "{EEEEE}") : pattern;
  }

  #timePattern({ hour, minute, second, fractionalSecondDigits: fraction }, decimal) {
    const has = (value) => value !== undefined;
    let pattern = "";
    if (has(hour)) {
      const letter = this.#isOfHalfDays() ? "h" : "H";
      const digits = minute === "2-digit" || second === "2-digit" ? "2" : "";
      pattern = this.#table.T[letter + (has(second) ? `hms${digits}` : has(minute) ? `hm${digits}` : "h")];
      if (hour === "2-digit") pattern = pattern.replace("{h}", "{hh}").replace("{H}", "{HH}");
    } else if (has(minute) && has(second)) pattern = "{mm}:{ss}";
    else if (has(minute)) pattern = "{m}";
    else if (has(second)) pattern = "{s}";
    if (!has(fraction)) return pattern;
    return /\{ss?\}/.test(pattern) ? pattern.replace(/\{ss?\}/, (field) => `${field}${decimal}{S}`) : `${pattern}{S}`;
  }

  /** The pattern of a style, in the hours that were asked for. */
  #styledTime(style) {
    const styled = this.#table.U[style];
    if (/\{hh?\}/.test(styled) === this.#isOfHalfDays()) return styled;
    const pattern = this.#table.T[(this.#isOfHalfDays() ? "h" : "H") + (style === "short" ? "hm" : "hms")];
    return styled.includes("{z}") ? `${pattern} {z}` : pattern;
  }

  #isOfHalfDays() {
    return this.#cycle === "h12" || this.#cycle === "h11";
  }

  #hour(hour) {
    if (this.#cycle === "h12") return hour % 12 || 12;
    if (this.#cycle === "h11") return hour % 12;
    return this.#cycle === "h24" ? hour || 24 : hour;
  }

  #zoneText(seconds, abbreviation) {
    const kind = this.#options.timeZoneName ?? (this.#options.timeStyle === "full" ? "long" : "short");
    const isName = !kind.endsWith("Offset");
    if (this.#zone === "UTC" && isName) return kind === "long" ? "Coordinated Universal Time" : "UTC";
    // As people write them in the United States; elsewhere offsets are clearer.
    const isAmerican = this.locale === "en-US" || this.locale === "en";
    const isKnown = isAmerican && /^([ECMP]|AK)[SD]T$|^HST$/.test(abbreviation);
    if (isName && kind.startsWith("short") && isKnown) return abbreviation;
    return gmt(seconds, kind.startsWith("long"));
  }

  formatToParts(date = Date.now()) {
    const time = Number(date);
    if (!Number.isFinite(time)) throw new RangeError("Invalid time value");
    const zone = offsetOf(this.#zone, time);
    const there = new Date(time + zone[0] * 1000);
    const year = there.getUTCFullYear();
    const shown = {
      // The year before 1 is 1 BC.
      year: this.#calendar === "buddhist" ? year + BUDDHIST_YEARS : year > 0 ? year : 1 - year, era: this.#options.era,
      date: there, names: this.#table, hour: this.#hour(there.getUTCHours()),
      digits: this.#options.fractionalSecondDigits, zone: () => this.#zoneText(...zone),
    };
    return this.#pattern.split(/(\{\w+\})/).filter(Boolean).map((part) => {
      const field = /^\{(\w+)\}$/.exec(part)?.[1];
      if (!field) return { type: "literal", value: part };
      return { type: PART_TYPES[field[0]], value: String(FIELD_TEXTS[field](shown)) };
    });
  }

  // Bound, so that it can be handed to `map`.
  // As V8 does it: parts have narrow spaces, texts have none.
  format = (date) => joined(this.formatToParts(date)).replaceAll("\u202f", " ");

  formatRange(from, to) {
    const [one, other] = [this.format(from), this.format(to)];
    return one === other ? one : `${one} – ${other}`;
  }

  resolvedOptions() {
    const { timeZone: _, hour12: __, ...fields } = this.#options;
    const hours = fields.hour || fields.timeStyle ? { hourCycle: this.#cycle, hour12: this.#isOfHalfDays() } : {};
    return { locale: this.locale, timeZone: this.#zone, ...fields, calendar: this.#calendar, numberingSystem: "latn", ...hours };
  }

  static supportedLocalesOf = supportedLocalesOf;
}
