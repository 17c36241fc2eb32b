import type { Json } from '../api/json';
import type { Column } from './columns';
import classes from './DocumentTable.module.css';

export function cellClass(column: Column, value: Json | undefined, active: boolean): string {
  const names = [classes.cell];
  if (column.numeric) names.push(classes.numeric);
  if (active) names.push(classes.active);
  if (value === undefined) names.push(classes.missing);
  if (value === null) names.push(classes.nothing);
  if (column.path === 'id') names.push(classes.link);
  return names.join(' ');
}

/** The mark of a row. With Shift it is a range of rows. */
export function MarkCell(props: {
  id: string;
  isMarked: boolean;
  onMark: (isRange: boolean) => void;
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
    </div>
  );
}
