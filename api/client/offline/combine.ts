// Combines a rejected change with later changes to the same documents, so that the server validates
// what the user finally entered instead of an intermediate state.
import { applied, type Operation, ownFields } from './merge';

interface OperationGroup {
  operations: Operation[];
}

const documentIds = (changes: OperationGroup[]) =>
  new Set(changes.flatMap(({ operations }) => operations.map(({ id }) => id)));

/** Whether a JSON value contains one of `ids`, as a reference does. */
function containsId(value: unknown, ids: Set<string>): boolean {
  if (typeof value === 'string') return ids.has(value);
  if (typeof value !== 'object' || !value) return false;
  return Object.values(value).some((member) => containsId(member, ids));
}

/**
 * The changes among `later` that must be applied together with `rejected`, in order: those that
 * write the same documents, directly or through another such change, and those that create a
 * document which one of them references. Empty if no later change writes a document of `rejected`.
 */
export function findFollowUps<C extends OperationGroup>(rejected: C, later: C[]): C[] {
  for (let found: C[] = []; ;) {
    const ids = documentIds([rejected, ...found]);
    const values = found.flatMap(({ operations }) =>
      operations.map((operation) => ('set' in operation ? operation.set : null)),
    );
    const isNeeded = ({ id, kind }: Operation) =>
      ids.has(id) || (kind === 'insert' && containsId(values, new Set([id])));
    const next = later.filter(({ operations }) => operations.some(isNeeded));
    if (next.length === found.length) return found;
    found = next;
  }
}

/** Operations with the same result that write no intermediate state of a document. */
export function squashOperations(operations: Operation[]): Operation[] {
  const byDocument = new Map<string, Operation[]>();
  for (const next of operations) {
    const earlier = byDocument.get(next.id) ?? [];
    const last = earlier.pop();
    byDocument.set(next.id, [...earlier, ...(last ? squashPair(last, next) : [next])]);
  }
  return [...byDocument.values()].flat();
}

function squashPair(first: Operation, second: Operation): Operation[] {
  if (first.kind === 'delete' || second.kind === 'insert') return [first, second];
  if (second.kind === 'delete') return first.kind === 'insert' ? [] : [second];
  const set = ownFields(applied({ ...first.set, id: first.id }, second) ?? {});
  if (first.kind === 'insert') return [{ ...first, set }];
  const unset = [...new Set([...first.unset, ...second.unset])];
  return [{ ...first, set, unset: unset.filter((name) => !Object.hasOwn(set, name)) }];
}
