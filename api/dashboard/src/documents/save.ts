/** Saving edits so that nobody overwrites unseen what somebody else wrote. */
import { ApiError, patiently, type Written } from '../api/request';
import { fieldAt, withFields } from '../fields/mistakes';
import { type Change, clashes, diff } from './diff';
import { change, type Document, get } from './store';

const TRIES = 5;

/** Somebody else changed the same fields, or deleted the document (`current` is null). */
export class Conflict extends Error {
  constructor(
    readonly current: Document | null,
    readonly paths: string[],
  ) {
    super(
      current
        ? `Someone else changed ${paths.map(fieldAt).join(', ')} while you were editing.`
        : 'Someone else deleted the document while you were editing.',
    );
  }
}

/**
 * Makes `changes` to the document that was read as `base`. Other fields may have changed since;
 * changes to the same fields are a `Conflict`.
 */
export async function save(
  collection: string,
  base: Document,
  changes: Change[],
): Promise<Written<Document>> {
  let revision = base._revision;
  for (let tried = 1; ; tried += 1) {
    try {
      return await change(collection, base.id, revision, changes);
    } catch (error) {
      const moved = error instanceof ApiError && (error.status === 412 || error.status === 404);
      if (!moved || tried === TRIES) throw withFields(error);
      const current = await patiently(() => get(collection, base.id));
      if (!current) throw new Conflict(null, []);
      const met = clashes(changes, diff(base, current));
      if (met.length > 0) throw new Conflict(current, met);
      revision = current._revision;
    }
  }
}
