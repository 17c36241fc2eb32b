import { Menu, Modal, Stack, Text } from '@mantine/core';
import { IconArrowUpRight } from '@tabler/icons-react';
import { Link, useNavigate } from '@tanstack/react-router';
import { useRef, useState } from 'react';
import type { CellPlace } from '../documents/CellMenu';
import { CellValue } from '../documents/CellValue';
import { type Column, useWidths } from '../documents/columns';
import { DocumentTable, type TableProps } from '../documents/DocumentTable';
import classes from '../documents/DocumentTable.module.css';
import type { Document } from '../documents/store';
import { isNumberType, isTextType } from '../tables/columnTypes';
import {
  findReference,
  formatName,
  type Relation,
  type SqlColumn,
  useDefinitions,
} from '../tables/relations';
import { Code } from '../ui/Code';
import { failed } from '../ui/notify';
import { linkToReferenced, readCell, readKey, toGridColumns } from './grid';
import { isComputed, type RowEdit, RowForm, readValues } from './RowForm';
import { PREVIEW_CHARACTERS_MAX, type RowFilter, type RowValues, toPath } from './statements';
import { saveRow } from './store';

const NO_NAMES = new Map();
const NO_CHANGES = new Set<string>();
const ignore = () => undefined;

type RowGridProps = Pick<
  TableProps,
  'order' | 'onOrder' | 'marks' | 'onMark' | 'onDelete' | 'editable'
> & {
  relation: Relation;
  rows: Document[];
  asUser: string | undefined;
  onFilter: (filter: RowFilter) => void;
};

/** One page of rows, with the editors of their cells. */
export function RowGrid({ relation, rows, asUser, onFilter, ...grid }: RowGridProps) {
  const defined = useDefinitions();
  const navigate = useNavigate();
  const scroll = useRef<HTMLDivElement>(null);
  const [widths, setWidths] = useWidths(formatName(relation));
  const [opened, setOpened] = useState<RowEdit>();
  const [menu, setMenu] = useState<CellPlace>();
  const columns = new Map(relation.columns.map((column) => [toPath(column.name), column]));

  async function open(row: Document, shown: SqlColumn[], unsaved?: RowValues) {
    const key = readKey(relation, row);
    const listed: RowValues = shown.map(({ name }) => [name, readCell(row, name)]);
    try {
      const stored = key.length > 0 ? await readValues(relation, key, shown, asUser) : listed;
      setOpened({ key, columns: shown, stored, unsaved });
    } catch (error) {
      if (unsaved) setOpened({ key, columns: shown, stored: listed, unsaved });
      else failed(error, 'Could not open the row');
    }
  }

  function close() {
    setOpened(undefined);
    requestAnimationFrame(() => scroll.current?.focus({ preventScroll: true }));
  }

  function openEditor(row: Document, path: string): boolean {
    const column = columns.get(path);
    if (!column) return true;
    const value = readCell(row, column.name);
    const isInline =
      grid.editable &&
      (isTextType(column.type) || isNumberType(column.type)) &&
      !isComputed(column) &&
      !findReference(relation, column.name) &&
      value !== null &&
      value.length < PREVIEW_CHARACTERS_MAX &&
      !/[\r\n]/.test(value);
    if (!isInline) void open(row, [column]);
    return !isInline;
  }

  async function saveCell(row: Document, path: string, value: unknown) {
    const column = columns.get(path);
    if (!column) return;
    const { name } = column;
    const after: RowValues = [[name, String(value)]];
    try {
      await saveRow(relation, readKey(relation, row), [[name, readCell(row, name)]], after);
    } catch (error) {
      failed(error, `Could not save ${name}`);
      await open(row, [column], after);
    }
  }

  function renderCell(row: Document, column: Column) {
    const { name = '', type } = columns.get(column.path) ?? {};
    const text = readCell(row, name);
    const link = linkToReferenced(defined, relation, row, name);
    if (link)
      return (
        <span className={classes.reference}>
          <span className="cut">{text}</span>
          <Link
            {...link}
            tabIndex={-1}
            aria-label="View referenced row"
            title="View referenced row"
          >
            <IconArrowUpRight size={14} />
          </Link>
        </span>
      );
    const value = type === 'boolean' && text !== null ? text === 'true' : text;
    return <CellValue column={column} named={NO_NAMES} value={value} />;
  }

  function renderMenu({ x, y, path, document: row }: CellPlace) {
    const column = columns.get(path);
    if (!column) return null;
    const value = readCell(row, column.name);
    const link = linkToReferenced(defined, relation, row, column.name);
    const verb = grid.editable ? 'Edit' : 'View';
    const closeMenu = () => {
      setMenu(undefined);
      scroll.current?.focus({ preventScroll: true });
    };
    return (
      <Menu opened position="bottom-start" onClose={closeMenu}>
        <Menu.Target>
          <span style={{ position: 'fixed', left: x, top: y }} />
        </Menu.Target>
        <Menu.Dropdown>
          <Menu.Item onClick={() => open(row, [column])}>{verb} cell</Menu.Item>
          <Menu.Item onClick={() => open(row, relation.columns)}>{verb} row</Menu.Item>
          <Menu.Item
            disabled={(value?.length ?? 0) >= PREVIEW_CHARACTERS_MAX}
            onClick={() => onFilter([column.name, value === null ? 'is null' : '=', value ?? ''])}
          >
            Filter by this value
          </Menu.Item>
          {link && <Menu.Item onClick={() => navigate(link)}>View referenced row</Menu.Item>}
        </Menu.Dropdown>
      </Menu>
    );
  }

  return (
    <>
      <DocumentTable
        {...grid}
        sql={{ renderCell, openEditor }}
        scroll={scroll}
        documents={rows}
        columns={toGridColumns(relation, rows, widths)}
        named={NO_NAMES}
        changed={NO_CHANGES}
        count={rows.length}
        open={undefined}
        hasMore={false}
        loading={false}
        onEnd={ignore}
        onType={ignore}
        onOpen={(row) => open(row, relation.columns)}
        onWidth={(path, width) => setWidths((before) => ({ ...before, [path]: width }))}
        onMenu={setMenu}
        onEdit={saveCell}
      />
      {menu && renderMenu(menu)}
      {opened && grid.editable && <RowForm table={relation} edit={opened} onClose={close} />}
      {opened && !grid.editable && <RowDetails row={opened} onClose={close} />}
    </>
  );
}

function RowDetails({ row, onClose }: { row: RowEdit; onClose: () => void }) {
  // Without a key, the row cannot be read again.
  const isCut = (value: string) => !row.key?.length && value.length >= PREVIEW_CHARACTERS_MAX;
  return (
    <Modal
      opened
      size="lg"
      title="Row"
      onClose={onClose}
      closeButtonProps={{ 'aria-label': 'Close' }}
    >
      <Stack gap="xs">
        {row.stored.map(([name, value]) => (
          <div key={name}>
            <Text size="sm" fw={500} className="wrap">
              {name}
              {value && isCut(value) && ` (first ${PREVIEW_CHARACTERS_MAX} characters)`}
            </Text>
            {value ? (
              <Code text={value} label={name} isWrapped />
            ) : (
              <span className={classes.null}>{value === null ? 'NULL' : 'EMPTY'}</span>
            )}
          </div>
        ))}
      </Stack>
    </Modal>
  );
}
