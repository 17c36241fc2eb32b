// What becomes of a document that this client and others have changed. Nothing here reads or writes.

export type Fields = Record<string, unknown>;
export type StoredDocument = Fields & { id: string; _revision?: number; _updated_at?: string };

/** What a change does to one document. */
export type Operation =
  | { kind: 'insert'; id: string; set: Fields }
  | { kind: 'update'; id: string; set: Fields; unset: string[] }
  | { kind: 'delete'; id: string };

export type Side = 'mine' | 'theirs';

/** Two versions of which one must give way. */
export interface Clash {
  id: string;
  fields: string[];
  mine: StoredDocument | null;
  theirs: StoredDocument | null;
  changedAt: number;
}

/** A clash, and the version that holds now. */
export type Decision = Clash & { kept: Side };

const SYSTEM_FIELDS = new Set(['id', '_revision', '_created_at', '_updated_at']);

/** The fields that are the app's own. */
export function ownFields(document: Fields): Fields {
  return Object.fromEntries(
    Object.entries(document).filter(
      ([name, value]) => !SYSTEM_FIELDS.has(name) && value !== undefined,
    ),
  );
}

/** Whether two JSON values are equal. */
export function isEqual(one: unknown, other: unknown): boolean {
  if (one === other) return true;
  if (typeof one !== 'object' || typeof other !== 'object' || !one || !other) return false;
  if (Array.isArray(one) !== Array.isArray(other)) return false;
  const [a, b] = [one as Fields, other as Fields];
  const names = Object.keys(a);
  return (
    names.length === Object.keys(b).length &&
    names.every((name) => Object.hasOwn(b, name) && isEqual(a[name], b[name]))
  );
}

/** The document after an operation; null: there is none. */
export function applied(
  document: StoredDocument | null,
  operation: Operation,
): StoredDocument | null {
  if (operation.kind === 'delete') return null;
  if (operation.kind === 'insert') return { ...operation.set, id: operation.id };
  // The server will refuse it, and say so.
  if (!document) return null;
  const changed = { ...document, ...operation.set };
  for (const name of operation.unset) delete changed[name];
  return changed;
}

/** The document after several operations. */
export function appliedAll(
  document: StoredDocument | null,
  operations: Operation[],
): StoredDocument | null {
  return operations.reduce(applied, document);
}

/** The app's fields that differ between two versions. */
export function changedFields(from: StoredDocument | null, to: StoredDocument): Set<string> {
  const [before, after] = [ownFields(from ?? {}), ownFields(to)];
  const names = new Set([...Object.keys(before), ...Object.keys(after)]);
  return new Set([...names].filter((name) => !isEqual(before[name], after[name])));
}

/** The newer version; a document that is gone at the server stays away. */
export function newer({ theirs, changedAt }: Clash): Side {
  if (!theirs) return 'theirs';
  return changedAt > Date.parse(theirs._updated_at ?? '') ? 'mine' : 'theirs';
}

export interface Rebased {
  /** The operations, as they follow from what the server has now; null: there is nothing left of one. */
  operations: (Operation | null)[];
  decision?: Decision;
}

/**
 * Moves `operations` on one document from the version that they were made on to the one that the
 * server has now. Fields that only one side has changed are merged.
 */
export function rebase(
  id: string,
  [base, theirs]: [StoredDocument | null, StoredDocument | null],
  operations: Operation[],
  changedAt: number,
  decide: (clash: Clash) => Side = newer,
): Rebased {
  const unchanged = { operations };
  const nothing = operations.map(() => null);
  if (operations.length === 0 || (!base && !theirs)) return unchanged;
  const mine = appliedAll(base, operations);
  if (!mine && !theirs) return { operations: nothing };
  if (base && theirs && changedFields(base, theirs).size === 0) return unchanged;

  if (!mine || !theirs) {
    const clash: Clash = { id, fields: [], mine, theirs, changedAt };
    const kept = decide(clash);
    const decision = { ...clash, kept };
    if (kept === 'theirs') return { operations: nothing, decision };
    if (!mine) return { operations, decision };
    // It is made anew, by the first of them.
    const again: Operation = { kind: 'insert', id, set: ownFields(mine) };
    return { operations: [again, ...nothing.slice(1)], decision };
  }

  const [own, others] = [changedFields(base, mine), changedFields(base, theirs)];
  const fields = [...own].filter((name) => others.has(name) && !isEqual(mine[name], theirs[name]));
  // A field that was saved with its base value is not an edit, and must not undo another one.
  const lost = [...others].filter((name) => !own.has(name));
  let decision: Decision | undefined;
  if (fields.length > 0) {
    const clash: Clash = { id, fields, mine, theirs, changedAt };
    decision = { ...clash, kept: decide(clash) };
    if (decision.kept === 'theirs') lost.push(...fields);
  }
  // A document that was deleted and made anew is there already: that is a change of it.
  const isReplaced = operations.some((operation) => operation.kind !== 'update');
  const moved = isReplaced ? [asUpdate(id, mine, [...own]), ...nothing.slice(1)] : operations;
  return { operations: moved.map((operation) => without(operation, lost)), decision };
}

/** The part of an update that changes `document`, or null if it changes nothing. */
export function withoutUnchanged(operation: Operation, document: StoredDocument): Operation | null {
  if (operation.kind !== 'update') return operation;
  const changed = changedFields(document, applied(document, operation) ?? document);
  const unchanged = writtenFields(operation).filter((name) => !changed.has(name));
  return without(operation, unchanged);
}

/** The fields that an operation sets or removes. */
export function writtenFields(operation: Operation): string[] {
  if (operation.kind === 'delete') return [];
  return [...Object.keys(operation.set), ...('unset' in operation ? operation.unset : [])];
}

function asUpdate(id: string, document: StoredDocument, names: string[]): Operation {
  const set = Object.fromEntries(
    names.filter((name) => document[name] !== undefined).map((name) => [name, document[name]]),
  );
  return { kind: 'update', id, set, unset: names.filter((name) => document[name] === undefined) };
}

function without(operation: Operation | null, lost: string[]): Operation | null {
  if (operation?.kind !== 'update') return operation;
  const set = Object.fromEntries(
    Object.entries(operation.set).filter(([name]) => !lost.includes(name)),
  );
  const unset = operation.unset.filter((name) => !lost.includes(name));
  return Object.keys(set).length + unset.length > 0 ? { ...operation, set, unset } : null;
}
