// `\p{…}` in regular expressions, which the engine lacks. The constructor replaces each property
// with its characters, and the bundler turns literals that have one into calls of the constructor.

import { unicodeRanges } from 'aerodb:functions/text';
import { defineGlobal } from './idl.ts';

const NativeRegExp = RegExp;
const knownRanges = new Map<string, string | undefined>();

function findRanges(property: string): string | undefined {
  if (!knownRanges.has(property)) knownRanges.set(property, unicodeRanges(property));
  return knownRanges.get(property);
}

/** An unknown property stays, so that the engine reports it. */
function expandProperties(pattern: string, hasNestedClasses: boolean): string {
  let isInClass = false;
  return pattern.replace(
    /(\\[pP]\{[\w=]+\})|\\[\s\S]|[[\]]/g,
    (token, property: string | undefined) => {
      if (token === '[' || token === ']') isInClass = token === '[';
      const ranges = property && findRanges(property);
      if (!ranges) return token;
      return isInClass && !hasNestedClasses ? ranges : `[${ranges}]`;
    },
  );
}

function ExpandingRegExp(pattern: unknown, flags: unknown): RegExp {
  let source = pattern as string;
  if (
    typeof pattern === 'string' &&
    typeof flags === 'string' &&
    (pattern.includes('\\p{') || pattern.includes('\\P{'))
  ) {
    if (flags.includes('u') || flags.includes('v'))
      source = expandProperties(pattern, flags.includes('v'));
  }
  const target: unknown = new.target;
  if (target === undefined && flags === undefined && pattern instanceof NativeRegExp)
    return pattern;
  if (target === undefined || target === ExpandingRegExp)
    return new NativeRegExp(source, flags as string);
  return Reflect.construct(NativeRegExp, [source, flags], target as RegExpConstructor);
}

Object.setPrototypeOf(ExpandingRegExp, NativeRegExp);
Object.defineProperties(ExpandingRegExp, {
  name: { value: 'RegExp' },
  prototype: { value: NativeRegExp.prototype, writable: false },
  // `split` and `matchAll` have fast paths only for the engine's own constructor.
  [Symbol.species]: {
    configurable: true,
    get(this: unknown): unknown {
      return this === ExpandingRegExp ? NativeRegExp : this;
    },
  },
});
NativeRegExp.prototype.constructor = ExpandingRegExp;
defineGlobal('RegExp', ExpandingRegExp);
