import { step, write } from '../api/request';

/** Creates an ordinary index that is named after its fields. */
export function createIndex(collection: string, fields: string[]) {
  const name = `by_${fields.map((field) => field.replace(/\.desc$/, '')).join('_')}`
    .replace(/[^A-Za-z0-9_-]/g, '_')
    .slice(0, 64);
  return write('POST', `/admin/collections/${step(collection)}/indexes`, { name, fields });
}
