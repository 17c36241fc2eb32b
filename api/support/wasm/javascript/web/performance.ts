// `performance`, with marks and measures.

import { elapsedMs } from 'aerodb:functions/invocation';
import { defineGlobal } from './idl.ts';

type MarkReference = string | number | undefined;

interface MeasureOptions {
  start?: MarkReference;
  end?: MarkReference;
  duration?: number;
  detail?: unknown;
}

class PerformanceEntry {
  entryType: string;
  name: string;
  startTime: number;
  duration: number;
  detail: unknown;

  constructor(
    entryType: string,
    name: string,
    startTime: number,
    duration: number,
    detail: unknown = null,
  ) {
    this.entryType = entryType;
    this.name = `${name}`;
    this.startTime = startTime;
    this.duration = duration;
    this.detail = detail;
  }

  toJSON(): object {
    return { ...this };
  }
}

let entries: PerformanceEntry[] = [];
let timeOrigin: number | undefined;

function record(entry: PerformanceEntry): PerformanceEntry {
  entries.push(entry);
  return entry;
}

function clearEntries(type: string, name: string | undefined): void {
  entries = entries.filter(
    (entry) => entry.entryType !== type || (name !== undefined && entry.name !== name),
  );
}

function findTime(mark: MarkReference, usual: number): number {
  if (typeof mark !== 'string') return mark ?? usual;
  const found = entries.findLast((entry) => entry.entryType === 'mark' && entry.name === mark);
  if (!found) throw new DOMException(`the mark "${mark}" does not exist`, 'SyntaxError');
  return found.startTime;
}

function measure(
  name: string,
  from: MeasureOptions | string = {},
  to: string | undefined = undefined,
): PerformanceEntry {
  const { start, end, duration, detail }: MeasureOptions =
    typeof from === 'object' ? { end: to, ...from } : { start: from, end: to };
  const isFromEnd = start === undefined && end !== undefined && duration !== undefined;
  const startTime = isFromEnd ? findTime(end, 0) - duration : findTime(start, 0);
  return record(
    new PerformanceEntry(
      'measure',
      name,
      startTime,
      duration ?? findTime(end, elapsedMs()) - startTime,
      detail,
    ),
  );
}

const performance = {
  now: (): number => elapsedMs(),
  get timeOrigin(): number {
    timeOrigin ??= Date.now() - elapsedMs();
    return timeOrigin;
  },
  mark: (
    name: string,
    { startTime = elapsedMs(), detail }: PerformanceMarkOptions = {},
  ): PerformanceEntry => record(new PerformanceEntry('mark', name, startTime, 0, detail)),
  measure,
  clearMarks: (name?: string): void => clearEntries('mark', name),
  clearMeasures: (name?: string): void => clearEntries('measure', name),
  getEntries: (): PerformanceEntry[] => [...entries],
  getEntriesByName: (name: string, type?: string): PerformanceEntry[] =>
    entries.filter((entry) => entry.name === name && (!type || entry.entryType === type)),
  getEntriesByType: (type: string): PerformanceEntry[] =>
    entries.filter((entry) => entry.entryType === type),
  toJSON: (): object => ({ timeOrigin: performance.timeOrigin }),
};

defineGlobal('performance', Object.setPrototypeOf(performance, Performance.prototype));
for (const name of ['PerformanceEntry', 'PerformanceMark', 'PerformanceMeasure'])
  defineGlobal(name, PerformanceEntry);
