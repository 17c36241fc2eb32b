import { useVirtualizer } from '@tanstack/react-virtual';
import {
  type KeyboardEvent,
  type ReactNode,
  type RefObject,
  useEffect,
  useMemo,
  useRef,
  useState,
} from 'react';
import { at, type Json } from '../api/json';
import type { NamedFields } from '../fields/NamedValue';
import { CellEditor } from './CellEditor';
import type { CellPlace } from './CellMenu';
import { CellValue } from './CellValue';
import { type Column, cellText } from './columns';
import classes from './DocumentTable.module.css';
import { type Marks, NO_MARKS, ranged, shownMarked, toggled } from './marks';
import { type Document, isShortened } from './store';
import { cellClass, MarkCell } from './TableCells';
import { TableHead } from './TableHead';

const ROW = 30;
/** Rows before the end at which the next page is read. */
const AHEAD = 40;

export interface TableProps {
  /** The element that scrolls, and takes the keys. */
  scroll: RefObject<HTMLDivElement | null>;
  documents: Document[];
  columns: Column[];
  /** Fields that show titles in the place of ids. */
  named: NamedFields;
  count: number | undefined;
  order: string | undefined;
  open: string | undefined;
  changed: ReadonlySet<string>;
  marks: Marks;
  hasMore: boolean;
  loading: boolean;
  /** Cells can be edited. */
  editable: boolean;
  /** Set for the rows of a SQL table or view. */
  sql?: {
    renderCell: (row: Document, column: Column) => ReactNode;
    /** Opens a typed editor, or returns false to edit the cell in place. */
    openEditor: (row: Document, path: string) => boolean;
  };
  onEnd: () => void;
  onOpen: (document: Document) => void;
  onOrder: (order: string | undefined) => void;
  onWidth: (path: string, width: number) => void;
  onMark: (marks: Marks) => void;
  /** The marked documents are to be deleted. */
  onDelete: () => void;
  /** The menu of a cell was asked for. */
  onMenu: (place: CellPlace) => void;
  onEdit: (document: Document, path: string, value: Json | undefined) => Promise<void>;
  /** A text is being typed into a cell; nothing: it is not wanted. */
  onType: (document: Document, path: string, text: string | undefined) => void;
}

/** A cell that is being edited. It stays the same one while live changes move the rows. */
interface EditedCell {
  /** The document as it was when the edit began: later changes by others are noticed. */
  document: Document;
  path: string;
}

interface Place {
  row: number;
  column: number;
}

/** Documents as rows: only those in sight are in the page, however many there are. */
export function DocumentTable(props: TableProps) {
  const { scroll, documents, columns, hasMore, loading, marks, onEnd, onMark } = props;
  const [chosen, setActive] = useState<Place>({ row: 0, column: 0 });
  // The last rows may be gone by now.
  const active = { ...chosen, row: Math.max(0, Math.min(chosen.row, documents.length - 1)) };
  const [editing, setEditing] = useState<EditedCell | null>(null);
  const text = useRef<string>(undefined);
  const rows = useVirtualizer({
    count: documents.length,
    getScrollElement: () => scroll.current,
    estimateSize: () => ROW,
    overscan: 12,
    scrollPaddingStart: 34,
  });
  const shown = rows.getVirtualItems();
  const ids = useMemo(() => documents.map(({ id }) => id), [documents]);
  const isMarked = (id: string) => marks.all || marks.ids.has(id);
  const last = shown.at(-1)?.index ?? 0;

  useEffect(() => {
    if (hasMore && !loading && documents.length > 0 && last >= documents.length - AHEAD) onEnd();
  }, [hasMore, loading, documents.length, last, onEnd]);

  function move(row: number, column: number) {
    const place = {
      row: Math.max(0, Math.min(row, documents.length - 1)),
      column: Math.max(0, Math.min(column, columns.length - 1)),
    };
    setActive(place);
    rows.scrollToIndex(place.row);
    requestAnimationFrame(() =>
      document.getElementById(`cell-${place.row}-${place.column}`)?.scrollIntoView({
        block: 'nearest',
        inline: 'nearest',
      }),
    );
  }

  function onKeyDown(event: KeyboardEvent) {
    if (event.target !== scroll.current) return;
    const { row, column } = active;
    const page = Math.floor((scroll.current?.clientHeight ?? 0) / ROW) - 2;
    const moves: Record<string, [number, number]> = {
      ArrowDown: [row + 1, column],
      ArrowUp: [row - 1, column],
      ArrowRight: [row, column + 1],
      ArrowLeft: [row, column - 1],
      PageDown: [row + page, column],
      PageUp: [row - page, column],
      Home: event.ctrlKey ? [0, column] : [row, 0],
      End: event.ctrlKey ? [documents.length - 1, column] : [row, columns.length - 1],
    };
    const to = moves[event.key];
    if (to) {
      if (event.shiftKey && (event.key === 'ArrowDown' || event.key === 'ArrowUp'))
        extend(row, to[0]);
      move(...to);
    } else if (event.key === ' ') mark(row, event.shiftKey);
    else if (event.key === 'a' && (event.ctrlKey || event.metaKey)) onMark(shownMarked(marks, ids));
    else if (event.key === 'Escape' && (marks.all || marks.ids.size > 0)) onMark(NO_MARKS);
    else if (event.key === 'Delete' && props.editable) drop(row);
    else if (event.key === 'Enter') open(row);
    else if (event.key === 'F2') edit(active);
    else if (event.key === 'ContextMenu' || (event.key === 'F10' && event.shiftKey)) menu(active);
    else return;
    event.preventDefault();
  }

  function mark(row: number, isRange: boolean) {
    const id = ids[row];
    if (id !== undefined) onMark(isRange ? ranged(marks, ids, id) : toggled(marks, id));
  }

  /** Marks from where the marking began to the next row. */
  function extend(from: number, to: number) {
    const [here, next] = [ids[from], ids[to]];
    if (here === undefined || next === undefined) return;
    const begun = marks.anchor !== undefined && marks.ids.has(marks.anchor);
    onMark(ranged(begun ? marks : toggled(NO_MARKS, here), ids, next));
  }

  /** Without marks it is the row with the frame. */
  function drop(row: number) {
    const id = ids[row];
    if (!marks.all && marks.ids.size === 0 && id !== undefined) onMark(toggled(marks, id));
    props.onDelete();
  }

  function open(row: number) {
    const found = documents[row];
    if (found) props.onOpen(found);
  }

  function edit(place: Place) {
    const path = columns[place.column]?.path;
    const found = documents[place.row];
    if (found && path && props.sql?.openEditor(found, path)) return;
    if (!props.editable || !path || path === 'id' || path.startsWith('_')) return;
    if (!found) return;
    const value = at(found, path);
    // A cell has one line: the others of a text would be lost.
    const hasLines = typeof value === 'string' && /[\r\n]/.test(value);
    // Beside the table are the whole value, and lists of what it can be.
    if (hasLines || isShortened(found, path) || props.named.has(path)) return props.onOpen(found);
    setActive(place);
    text.current = undefined;
    setEditing({ document: found, path });
  }

  function menu({ row, column }: Place) {
    const cell = document.getElementById(`cell-${row}-${column}`)?.getBoundingClientRect();
    const path = columns[column]?.path;
    const found = documents[row];
    if (!cell || !path || !found) return;
    props.onMenu({ x: cell.left, y: cell.bottom, path, document: found });
  }

  function close() {
    setEditing(null);
    scroll.current?.focus();
  }

  return (
    <div
      ref={scroll}
      className={classes.scroll}
      role="grid"
      tabIndex={0}
      aria-label={props.sql ? 'Rows' : 'Documents'}
      aria-multiselectable
      aria-rowcount={(props.count ?? documents.length) + 1}
      aria-activedescendant={`cell-${active.row}-${active.column}`}
      onKeyDown={onKeyDown}
    >
      <TableHead
        columns={columns}
        order={props.order}
        marked={
          ids.length > 0 && ids.every(isMarked) ? 'all' : ids.some(isMarked) ? 'some' : 'none'
        }
        onMark={() => onMark(marks.all ? NO_MARKS : shownMarked(marks, ids))}
        onOrder={props.onOrder}
        onWidth={props.onWidth}
      />
      <div className={classes.body} style={{ height: rows.getTotalSize() }} role="rowgroup">
        {shown.map(({ index, start }) => {
          const document = documents[index];
          if (!document) return null;
          const isEdited = editing?.document.id === document.id;
          const marks = [
            classes.row,
            document.id === props.open && classes.open,
            props.changed.has(document.id) && classes.changed,
            isMarked(document.id) && classes.marked,
          ];
          return (
            <div
              key={isEdited ? document.id : `${document.id} ${document._revision}`}
              className={marks.filter(Boolean).join(' ')}
              style={{ transform: `translateY(${start}px)` }}
              role="row"
              aria-rowindex={index + 2}
              aria-selected={isMarked(document.id)}
            >
              <MarkCell
                id={document.id}
                noun={props.sql ? 'row' : 'document'}
                isMarked={isMarked(document.id)}
                onOpen={() => {
                  scroll.current?.focus({ preventScroll: true });
                  setActive({ row: index, column: active.column });
                  open(index);
                }}
                onMark={(isRange) => {
                  // The keys stay with the table.
                  scroll.current?.focus({ preventScroll: true });
                  setActive({ row: index, column: active.column });
                  mark(index, isRange);
                }}
              />
              {columns.map((column, place) => {
                const here = index === active.row && place === active.column;
                const value = at(document, column.path);
                return (
                  // biome-ignore lint/a11y/useKeyWithClickEvents: the grid takes the keys
                  <div
                    key={column.path}
                    id={`cell-${index}-${place}`}
                    role="gridcell"
                    className={cellClass(column, value, here)}
                    // A cell may be narrower than its text.
                    title={
                      typeof value === 'string'
                        ? value
                        : typeof value === 'object'
                          ? cellText(value)
                          : undefined
                    }
                    style={{ width: column.width }}
                    onClick={() => {
                      setActive({ row: index, column: place });
                      if (column.path === 'id') open(index);
                    }}
                    onContextMenu={(event) => {
                      event.preventDefault();
                      const { clientX: x, clientY: y } = event;
                      setActive({ row: index, column: place });
                      props.onMenu({ x, y, path: column.path, document });
                    }}
                    onDoubleClick={() => edit({ row: index, column: place })}
                  >
                    {isEdited && editing.path === column.path ? (
                      <CellEditor
                        value={at(editing.document, column.path)}
                        draft={text.current}
                        onType={(to) => {
                          text.current = to;
                          props.onType(editing.document, column.path, to);
                        }}
                        label={`${column.name ?? column.path} of ${document.id}`}
                        onCancel={close}
                        onSave={async (changed) => {
                          close();
                          await props.onEdit(editing.document, column.path, changed);
                        }}
                      />
                    ) : (
                      (props.sql?.renderCell(document, column) ?? (
                        <CellValue column={column} named={props.named} value={value} />
                      ))
                    )}
                  </div>
                );
              })}
            </div>
          );
        })}
      </div>
    </div>
  );
}
