import { IconArrowsDiagonal } from '@tabler/icons-react';
import type { Json } from '../api/json';
import type { Column } from './columns';
import classes from './DocumentTable.module.css';

export function cellClass(column: Column, value: Json | undefined, active: boolean): string {
  const names = [classes.cell];
  if (column.numeric) names.push(classes.numeric);
  if (active) names.push(classes.active);
  if (value === undefined) names.push(classes.missing);
  if (column.path === 'id') names.push(classes.link);
  return names.join(' ');
}

/** The checkbox of a row, where Shift selects a range, and the button that opens the row. */
export function MarkCell(props: {
  id: string;
  noun: 'document' | 'row';
  isMarked: boolean;
  onMark: (isRange: boolean) => void;
  onOpen: () => void;
}) {
  const { id, isMarked, onMark } = props;
  return (
    <div role="gridcell" className={classes.mark}>
      <input
        type="checkbox"
        tabIndex={-1}
        aria-label={`Select ${id}`}
        checked={isMarked}
        // With Shift the browser would select the text in between.
        onMouseDown={(event) => event.preventDefault()}
        onChange={({ nativeEvent }) =>
          onMark(nativeEvent instanceof MouseEvent && nativeEvent.shiftKey)
        }
      />
      <button
        type="button"
        tabIndex={-1}
        className={classes.expand}
        aria-label={`Open ${props.noun}`}
        title={`Open ${props.noun} (Enter)`}
        onClick={props.onOpen}
      >
        <IconArrowsDiagonal size={14} />
      </button>
    </div>
  );
}
