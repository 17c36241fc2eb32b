import { Menu } from '@mantine/core';
import { at, type Json } from '../api/json';
import { client } from '../api/queries';
import { USERS } from '../fields/definition';
import { entryTitle } from '../fields/entries';
import { preview } from './columns';
import type { Operator } from './filter';
import { DISTANCE } from './searchIndexes';
import { type Document, isShortened } from './store';

export interface CellPlace {
  x: number;
  y: number;
  path: string;
  document: Document;
}

/** What can be done with the value under the pointer, and with its document. */
export function CellMenu(props: {
  place: CellPlace | null;
  /** The collection that the field refers to. */
  target: string | undefined;
  /** The fields whose vectors are in an index. */
  vectors: string[];
  onClose: () => void;
  onFilter: (path: string, operator: Operator, value: Json) => void;
  onFollow: (collection: string, id: string) => void;
  onSimilar: (id: string, path: string) => void;
}) {
  const { place, target, onFilter } = props;
  if (!place) return null;
  const { x, y, path, document } = place;
  const value = at(document, path);
  // No document has such a value, or the whole one is not here.
  const isFiltered = path !== DISTANCE && !isShortened(document, path);
  const vectors = props.vectors.filter((vector) => at(document, vector) != null);
  if (!isFiltered && vectors.length === 0) return null;
  // The cell has asked for it.
  const title =
    target && typeof value === 'string'
      ? client.getQueryData(entryTitle(target, value).queryKey)
      : undefined;
  const shown = value === undefined ? '' : (title ?? preview(value)).slice(0, 30);
  return (
    <Menu opened onClose={props.onClose} position="bottom-start" withinPortal>
      <Menu.Target>
        <span style={{ position: 'fixed', left: x, top: y }} />
      </Menu.Target>
      <Menu.Dropdown>
        {target && typeof value === 'string' && (
          <Menu.Item onClick={() => props.onFollow(target, value)}>
            Open {shown} in {target === USERS ? 'users' : target}
          </Menu.Item>
        )}
        {vectors.map((vector) => (
          <Menu.Item key={vector} onClick={() => props.onSimilar(document.id, vector)}>
            {vectors.length > 1 ? `Find similar by ${vector}` : 'Find similar'}
          </Menu.Item>
        ))}
        {!isFiltered ? null : value === undefined ? (
          <Menu.Item onClick={() => onFilter(path, '$exists', false)}>
            Show rows without {path}
          </Menu.Item>
        ) : (
          <>
            <Menu.Item onClick={() => onFilter(path, '$eq', value)}>
              Show rows where {path} is {shown}
            </Menu.Item>
            <Menu.Item onClick={() => onFilter(path, '$ne', value)}>
              Hide rows where {path} is {shown}
            </Menu.Item>
          </>
        )}
      </Menu.Dropdown>
    </Menu>
  );
}
