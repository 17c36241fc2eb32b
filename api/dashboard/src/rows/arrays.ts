/** PostgreSQL's text form of one-dimensional arrays. */
import type { CellText } from './statements';

/** Returns nothing for other text, such as a multidimensional array. */
export function parseArray(text: string): CellText[] | undefined {
  if (!text.startsWith('{') || !text.endsWith('}')) return undefined;
  const body = text.slice(1, -1);
  const items = [...body.matchAll(/"((?:[^"\\]|\\.)*)"|[^,{}"\\]+/gs)];
  if (items.map(([item]) => item).join(',') !== body) return undefined;
  return items.map(
    ([item, quoted]) => quoted?.replaceAll(/\\(.)/gs, '$1') ?? (item === 'NULL' ? null : item),
  );
}

export function formatArray(items: CellText[]): string {
  const quote = (item: CellText) =>
    item === null ? 'NULL' : `"${item.replaceAll(/["\\]/g, '\\$&')}"`;
  return `{${items.map(quote).join(',')}}`;
}
