import { Table, Text, UnstyledButton } from '@mantine/core';
import { Fragment } from 'react';
import { isNumber, type JsonObject } from '../api/json';
import { cellText } from '../documents/columns';
import { nextOrder, readOrder } from '../documents/order';
import { type NamedFields, NamedValue, useNamedFields } from '../fields/NamedValue';
import classes from './Results.module.css';

/** The rows of a query. */
export function Results(props: {
  collection: string | undefined;
  rows: JsonObject[];
  chart: boolean;
  groups: string[];
  figures: string[];
  order: string | undefined;
  onOrder: (order: string | undefined) => void;
}) {
  const { rows, groups, figures, order, onOrder } = props;
  const named = useNamedFields(props.collection);
  const keys = readOrder(order);
  const figure = figures[0];
  if (rows.length === 0) return <Text size="sm">No results.</Text>;
  if (props.chart && figure) return <Bars {...{ named, rows, groups, figure }} />;
  const found = new Set(rows.flatMap((row) => Object.keys(row)));
  const names = [...found].filter((name) => !name.startsWith('_'));
  const numeric = new Set(
    names.filter((name) => rows.every((row) => row[name] == null || isNumber(row[name]))),
  );
  return (
    <Table.ScrollContainer minWidth={400} maxHeight={520} className="card">
      <Table stickyHeader>
        <Table.Thead>
          <Table.Tr>
            {names.map((name) => {
              const key = keys.find(({ path }) => path === name);
              return (
                <Table.Th
                  key={name}
                  className={numeric.has(name) ? 'number' : ''}
                  aria-sort={!key ? 'none' : key.descending ? 'descending' : 'ascending'}
                >
                  <UnstyledButton
                    fz="sm"
                    fw={700}
                    title={`Sort by ${name}. Shift-click to add a secondary sort.`}
                    onClick={(event) => onOrder(nextOrder(order, name, event.shiftKey))}
                  >
                    {name}
                    {key && (key.descending ? ' ↓' : ' ↑')}
                  </UnstyledButton>
                </Table.Th>
              );
            })}
          </Table.Tr>
        </Table.Thead>
        <Table.Tbody>
          {rows.map((row, index) => (
            // biome-ignore lint/suspicious/noArrayIndexKey: groups have no id
            <Table.Tr key={index}>
              {names.map((name) => (
                <Table.Td key={name} className={numeric.has(name) ? 'number' : 'cut'} maw={320}>
                  <NamedValue fields={named} name={name} value={row[name]} />
                </Table.Td>
              ))}
            </Table.Tr>
          ))}
        </Table.Tbody>
      </Table>
    </Table.ScrollContainer>
  );
}

function Bars(props: { named: NamedFields; rows: JsonObject[]; groups: string[]; figure: string }) {
  const { named, rows, groups, figure } = props;
  const largest = Math.max(...rows.map((row) => Math.abs(Number(row[figure] ?? 0))), 0);
  return (
    <div className={`card ${classes.bars}`} role="img" aria-label={`${figure} for each group`}>
      {rows.map((row, index) => {
        const value = Number(row[figure] ?? 0);
        const width = largest > 0 ? (Math.abs(value) / largest) * 100 : 0;
        return (
          // biome-ignore lint/suspicious/noArrayIndexKey: groups have no id
          <div key={index} className={classes.row}>
            <span className="cut">
              {groups.length === 0 && 'all'}
              {groups.map((name, place) => (
                <Fragment key={name}>
                  {place > 0 && ', '}
                  <NamedValue fields={named} name={name} value={row[name]} />
                </Fragment>
              ))}
            </span>
            <span className={classes.track}>
              <span className={classes.bar} style={{ width: `${width}%` }} />
            </span>
            <span className="number">{cellText(row[figure])}</span>
          </div>
        );
      })}
    </div>
  );
}
