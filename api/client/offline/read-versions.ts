// Remembers the versions that the app has read. A form saves the version that it was opened with,
// and a sync may have replaced that version in the local copy since.
import { applied, type Fields, type Operation, type StoredDocument } from './merge';

/** Documents, and versions of each, that are remembered. The least recently read are dropped. */
const DOCUMENTS_MAX = 5_000;
const VERSIONS_MAX = 16;

/** The version that a save is based on. `document` is missing if it is no longer remembered. */
export interface ReadVersion {
  revision: number;
  document?: StoredDocument;
}

function setNewest<K, V>(map: Map<K, V>, key: K, value: V, sizeMax: number): void {
  map.delete(key);
  map.set(key, value);
  if (map.size > sizeMax) map.delete(map.keys().next().value as K);
}

export class ReadVersions {
  /** JSON by ID and revision. It is serialized because apps modify the objects that they read. */
  private readonly documents = new Map<string, Map<number, string>>();

  remember(document: StoredDocument): void {
    if (document._revision === undefined) return;
    const versions = this.documents.get(document.id) ?? new Map<number, string>();
    setNewest(versions, document._revision, JSON.stringify(document), VERSIONS_MAX);
    setNewest(this.documents, document.id, versions, DOCUMENTS_MAX);
  }

  /** The version of document `id` that `fields` were copied from, if they name one. */
  find(id: string, fields: Fields): ReadVersion | undefined {
    const revision = fields._revision;
    if (typeof revision !== 'number' || (fields.id ?? id) !== id) return undefined;
    const json = this.documents.get(id)?.get(revision);
    return { revision, document: json === undefined ? undefined : JSON.parse(json) };
  }

  /** Applies the app's own write, so that its next save is compared with the result. */
  applyWrite(operation: Operation): void {
    const versions = this.documents.get(operation.id);
    if (operation.kind !== 'update') this.documents.delete(operation.id);
    else
      for (const [revision, json] of versions ?? [])
        versions?.set(revision, JSON.stringify(applied(JSON.parse(json), operation)));
  }
}
