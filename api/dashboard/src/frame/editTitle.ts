/** Edits as people know them, from the requests that make them. */
import type { EditRequest } from '../api/pendingEdits';

export interface EditedDocument {
  collection: string;
  id: string;
}

/** The document that a request changes, if it names one. */
export function editedDocument(path: string): EditedDocument | undefined {
  const [, collection, id] = /^\/api\/([^/?]+)\/([^/?]+)$/.exec(path) ?? [];
  if (collection === undefined || id === undefined) return undefined;
  return { collection: decodeURIComponent(collection), id: decodeURIComponent(id) };
}

/** What an edit is called; `title` is that of its document, if it is known. */
export function editTitle(
  { method, path }: Pick<EditRequest, 'method' | 'path'>,
  title?: string,
): string {
  if (path === '/transactions') return 'Multi-document change or undo';
  const target = editedDocument(path);
  const collection = decodeURIComponent(/^\/api\/([^/?]+)/.exec(path)?.[1] ?? path);
  const what = method === 'DELETE' ? 'Deletion' : 'Update';
  if (target && title === undefined) return `${what} of ${collection}/${target.id}`;
  if (target) return `${what} of ${title} in ${collection}`;
  if (method === 'POST') return `New document in ${collection}`;
  return `${what} of documents in ${collection}`;
}
