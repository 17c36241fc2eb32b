import type { PointerEvent } from 'react';
import type { Column } from './columns';
import classes from './DocumentTable.module.css';
import { nextOrder, readOrder } from './order';

const WIDTH_MIN = 40;
/** Pixels by which keys change the width of a column. */
const WIDTH_STEPS: Record<string, number> = { ArrowLeft: -20, ArrowRight: 20 };

/** The names of the columns: they sort, and their edges change the widths. */
export function TableHead(props: {
  columns: Column[];
  order: string | undefined;
  /** Whether all, some or none of the documents that are shown are marked. */
  marked: 'all' | 'some' | 'none';
  onMark: () => void;
  onOrder: (order: string | undefined) => void;
  onWidth: (path: string, width: number) => void;
}) {
  const { columns, order, marked, onOrder, onWidth } = props;
  const keys = readOrder(order);
  return (
    <div className={classes.head} role="row" aria-rowindex={1}>
      <div role="columnheader" className={classes.mark}>
        <input
          type="checkbox"
          aria-label="Select all displayed rows"
          title="Select all displayed rows (Ctrl A)"
          ref={(input) => {
            if (input) input.indeterminate = marked === 'some';
          }}
          checked={marked === 'all'}
          onChange={props.onMark}
        />
      </div>
      {columns.map(({ path, width, numeric, label, name = path }) => {
        const place = keys.findIndex((key) => key.path === path);
        const key = keys[place];
        const sorted = !key ? 'none' : key.descending ? 'descending' : 'ascending';
        return (
          <div
            key={path}
            role="columnheader"
            aria-sort={sorted}
            className={classes.name}
            style={{ width }}
          >
            <button
              type="button"
              className={classes.sort}
              style={numeric ? { textAlign: 'right' } : {}}
              onClick={(event) => onOrder(nextOrder(order, path, event.shiftKey))}
              onKeyDown={(event) => {
                const step = event.shiftKey ? WIDTH_STEPS[event.key] : undefined;
                if (step === undefined) return;
                event.preventDefault();
                // Else the table would move its cell.
                event.stopPropagation();
                onWidth(path, Math.max(WIDTH_MIN, width + step));
              }}
              title={`Sort by ${name}. Shift-click to add a secondary sort. Press Shift and ← or → to resize.`}
            >
              {name}
              {key && (key.descending ? ' ↓' : ' ↑')}
              {key && keys.length > 1 && <sub>{place + 1}</sub>}{' '}
              <span className={classes.type}>{label}</span>
            </button>
            <span
              className={classes.resize}
              onPointerDown={(event) => resize(event, width, (to) => onWidth(path, to))}
            />
          </div>
        );
      })}
    </div>
  );
}

function resize(event: PointerEvent<HTMLElement>, width: number, onWidth: (width: number) => void) {
  event.preventDefault();
  const handle = event.currentTarget;
  const start = event.clientX;
  handle.setPointerCapture(event.pointerId);
  const drag = (move: globalThis.PointerEvent) =>
    onWidth(Math.max(WIDTH_MIN, Math.round(width + move.clientX - start)));
  handle.addEventListener('pointermove', drag);
  handle.addEventListener(
    'lostpointercapture',
    () => handle.removeEventListener('pointermove', drag),
    { once: true },
  );
}
