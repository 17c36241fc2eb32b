// biome-ignore-all lint/suspicious/noArrayIndexKey: rows have no ID, and column names can repeat
import { Button, Group, Menu, Modal, Pagination, Table, Text, UnstyledButton } from '@mantine/core';
import { IconDownload } from '@tabler/icons-react';
import { useMemo, useState } from 'react';
import { isNumber, type Json } from '../api/json';
import { Code } from '../ui/Code';
import { count, plural } from '../ui/format';
import { saveFile } from '../ui/saveFile';
import { formatValue, toCsv, toJson } from './export';
import classes from './Sql.module.css';
import { spreadFields } from './spread';
import type { StatementResult } from './sql';

const PAGE_ROWS = 100;
/** A longer value is truncated, and opens in a dialog. */
const CELL_CHARS_MAX = 48;

const FORMATS = [
  { label: 'CSV', file: 'result.csv', type: 'text/csv', convert: toCsv },
  { label: 'JSON', file: 'result.json', type: 'application/json', convert: toJson },
];

/** The rows that one statement returned. */
export function ResultTable(props: { title: string; result: StatementResult }) {
  const { title } = props;
  const result = useMemo(() => spreadFields(props.result), [props.result]);
  const { columns, rows } = result;
  const [page, setPage] = useState(1);
  const [opened, setOpened] = useState<{ column: string; value: Json }>();
  const first = (page - 1) * PAGE_ROWS;
  const shown = rows.slice(first, first + PAGE_ROWS);
  const alignments = columns.map((_, at) =>
    shown.some((row) => isNumber(row[at])) ? 'number' : '',
  );
  return (
    <section className={`card ${classes.result}`} aria-label={title}>
      <Group justify="space-between" px="sm" py={6} gap="xs">
        <Text size="sm">
          <b>{title}</b> <span className="quiet">{plural(rows.length, 'row')}</span>
        </Text>
        {rows.length > 0 && (
          <Menu position="bottom-end">
            <Menu.Target>
              <Button size="compact-xs" variant="default" leftSection={<IconDownload size={12} />}>
                Export
              </Button>
            </Menu.Target>
            <Menu.Dropdown>
              {FORMATS.map(({ label, file, type, convert }) => (
                <Menu.Item
                  key={label}
                  onClick={() => saveFile(file, new Blob([convert(result)], { type }))}
                >
                  Download {label}
                </Menu.Item>
              ))}
            </Menu.Dropdown>
          </Menu>
        )}
      </Group>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the table scrolls with the keyboard */}
      <div key={page} className={classes.rows} tabIndex={0} role="group" aria-label="Rows">
        <Table stickyHeader highlightOnHover withColumnBorders>
          <Table.Thead>
            <Table.Tr>
              {columns.map(({ name, type }, at) => (
                <Table.Th key={at} className={alignments[at]}>
                  {name} <span className={classes.type}>{type}</span>
                </Table.Th>
              ))}
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {shown.map((row, index) => (
              <Table.Tr key={index}>
                {columns.map(({ name }, at) => (
                  <Table.Td key={at} className={alignments[at]}>
                    <CellValue
                      value={row[at] ?? null}
                      onOpen={(value) => setOpened({ column: name, value })}
                    />
                  </Table.Td>
                ))}
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </div>
      {rows.length > PAGE_ROWS && (
        <Group justify="space-between" px="sm" py={6} className={classes.footer}>
          <Text size="xs" c="dimmed">
            Rows {count(first + 1)} to {count(first + shown.length)}
          </Text>
          <Pagination
            size="xs"
            total={Math.ceil(rows.length / PAGE_ROWS)}
            value={page}
            onChange={setPage}
            getControlProps={(control) => ({ 'aria-label': `Go to the ${control} page` })}
          />
        </Group>
      )}
      {opened && (
        <Modal
          opened
          size="lg"
          title={opened.column}
          onClose={() => setOpened(undefined)}
          closeButtonProps={{ 'aria-label': 'Close' }}
          className={classes.wrapped}
        >
          <Code text={formatValue(opened.value, 2)} label="Value" />
        </Modal>
      )}
    </section>
  );
}

function CellValue({ value, onOpen }: { value: Json; onOpen: (value: Json) => void }) {
  if (value === null) return <i className="quiet">NULL</i>;
  const text = formatValue(value);
  if (text.length <= CELL_CHARS_MAX && !text.includes('\n')) return text;
  return (
    <UnstyledButton fz="inherit" title="Show the whole value" onClick={() => onOpen(value)}>
      {text.slice(0, CELL_CHARS_MAX).replaceAll('\n', '↵')}…
    </UnstyledButton>
  );
}
