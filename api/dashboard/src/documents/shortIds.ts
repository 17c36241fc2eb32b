/** Shortens long IDs to the part that tells them apart. */

/** Characters of a long ID that are shown. */
export const ID_LETTERS = 12;

/** UUIDs and ULIDs. Most begin with a timestamp, and all end with random characters. */
const GENERATED = /^([0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9A-HJKMNP-TV-Z]{26})$/i;

type Shortener = (id: string) => string;

const keepFrom =
  (start: number): Shortener =>
  (id) => {
    const letters = [...id];
    if (letters.length <= ID_LETTERS + 1) return id;
    const from = Math.min(start, letters.length - ID_LETTERS);
    const to = from + ID_LETTERS;
    return `${from > 0 ? '…' : ''}${letters.slice(from, to).join('')}${to < letters.length ? '…' : ''}`;
  };

const keepEnd = keepFrom(Number.POSITIVE_INFINITY);

function countCommonLetters([first = '', ...others]: string[]): number {
  const letters = [...first];
  const rest = others.map((id) => [...id]);
  const differs = letters.findIndex((letter, index) => rest.some((id) => id[index] !== letter));
  return differs < 0 ? letters.length : differs;
}

/** Shortens an ID if it was generated, and leaves other strings as they are. */
export const shortenGeneratedId: Shortener = (id) => (GENERATED.test(id) ? keepEnd(id) : id);

/** Chooses the part of these IDs that distinguishes the most of them. */
export function chooseShortener(ids: string[]): Shortener {
  if (ids.every((id) => GENERATED.test(id))) return keepEnd;
  const afterPrefix = keepFrom(ids.length > 1 ? countCommonLetters(ids) : 0);
  const countDistinct = (shorten: Shortener) => new Set(ids.map(shorten)).size;
  const best = countDistinct(afterPrefix) >= countDistinct(keepEnd) ? afterPrefix : keepEnd;
  return (id) => (GENERATED.test(id) ? keepEnd : best)(id);
}
