import { ActionIcon, Text, TextInput } from '@mantine/core';
import {
  IconBolt,
  IconEye,
  IconFolder,
  IconLockOpen,
  IconPlus,
  IconSearch,
  IconTable,
} from '@tabler/icons-react';
import { useQuery } from '@tanstack/react-query';
import { Link, linkOptions, useLocation, useNavigate, useParams } from '@tanstack/react-router';
import { useEffect, useRef, useState } from 'react';
import { useAccess } from '../api/account';
import { collections } from '../api/queries';
import { buckets } from '../files/files';
import { functions } from '../functions/functions';
import { findTable, formatName, listViews, useDefinitions } from '../tables/relations';
import { count } from '../ui/format';
import classes from './Sidebar.module.css';
import { useEditable } from './settings';

const KINDS = {
  collections: {
    title: 'Collections',
    create: 'Create a collection',
    icon: IconTable,
    reads: 'documents',
    writes: 'collections',
    page: '/collections',
    link: (collection: string) =>
      linkOptions({ to: '/collections/$collection', params: { collection } }),
  },
  buckets: {
    title: 'Buckets',
    create: 'Create a bucket',
    icon: IconFolder,
    reads: 'files',
    writes: 'files',
    page: '/files',
    link: (bucket: string) => linkOptions({ to: '/files', search: { bucket } }),
  },
  functions: {
    title: 'Deployed',
    create: 'Create a function',
    icon: IconBolt,
    reads: 'functions',
    writes: 'functions',
    page: '/functions',
    link: (name: string) => linkOptions({ to: '/functions/$name', params: { name } }),
  },
} as const;

type ResourceKind = keyof typeof KINDS;

/** The entries that are listed besides the open one. The search finds the others. */
const SHOWN_MAX = 300;

/** The names of one kind of resource, or undefined while they load. */
function useNames(kind: ResourceKind | undefined): string[] | undefined {
  const names = {
    collections: useQuery({ ...collections, enabled: kind === 'collections' }).data?.map(
      ({ name }) => name,
    ),
    buckets: useQuery({ ...buckets, enabled: kind === 'buckets' }).data?.map(({ id }) => id),
    functions: useQuery({ ...functions, enabled: kind === 'functions' }).data?.map(
      ({ name }) => name,
    ),
  };
  return kind && names[kind];
}

/** A searchable list of the collections, buckets or functions. */
export function ResourceList({ kind, onOpen }: { kind: ResourceKind; onOpen: () => void }) {
  const { title, create, icon, reads, writes, page, link } = KINDS[kind];
  const names = useNames(useAccess(reads) === 'none' ? undefined : kind);
  const defined = useDefinitions(kind === 'collections' && names !== undefined);
  const editable = useEditable(writes);
  const navigate = useNavigate();
  const params = useParams({ strict: false });
  const { search } = useLocation();
  const current = params.collection ?? params.name ?? search.bucket ?? search.name;
  const [query, setQuery] = useState('');
  const list = useRef<HTMLDivElement>(null);
  const isLoaded = names !== undefined;
  useEffect(() => {
    if (isLoaded && current)
      list.current?.querySelector('[aria-current]')?.scrollIntoView({ block: 'nearest' });
  }, [isLoaded, current]);
  if (!names) return null;

  const wanted = query.trim().toLowerCase();
  const sql = kind === 'collections' ? defined : undefined;
  const hasTables = Boolean(sql?.tables.length);
  const resources = names.map((name) => {
    const table = findTable(sql, name);
    return {
      label: table ? formatName(table) : name,
      target: link(name),
      Icon: icon,
      isCurrent: name === current && search.schema === undefined,
      isUnprotected: table?.outline?.has_row_security === false,
    };
  });
  const views = listViews(sql).map(({ schema, name }) => ({
    label: formatName({ schema, name }),
    target: linkOptions({ to: '/views', search: { schema, name } }),
    Icon: IconEye,
    isCurrent: schema === search.schema && name === search.name,
    isUnprotected: false,
  }));
  const matching = [...resources, ...views].filter(({ label }) =>
    label.toLowerCase().includes(wanted),
  );
  const shown = matching.filter(({ isCurrent }, position) => position < SHOWN_MAX || isCurrent);
  const createLabel = hasTables ? 'Create a table' : create;
  const searchLabel = `Search ${hasTables ? 'tables' : kind}`;
  return (
    <>
      <div className={classes.tools}>
        <div className={classes.group}>
          {hasTables ? 'Tables and views' : title}
          {editable && (
            <ActionIcon
              size="sm"
              variant="subtle"
              color="gray"
              aria-label={createLabel}
              title={createLabel}
              renderRoot={(root) => (
                <Link
                  {...root}
                  to={page}
                  hash={hasTables ? 'table' : 'new'}
                  activeOptions={{ includeHash: true }}
                  onClick={onOpen}
                />
              )}
            >
              <IconPlus size={14} />
            </ActionIcon>
          )}
        </div>
        {names.length > 0 && (
          <TextInput
            size="xs"
            type="search"
            aria-label={searchLabel}
            placeholder={searchLabel}
            leftSection={<IconSearch size={14} />}
            value={query}
            onChange={(event) => setQuery(event.currentTarget.value)}
            onKeyDown={({ key }) => key === 'Enter' && shown[0] && navigate(shown[0].target)}
          />
        )}
      </div>
      <div ref={list} className={classes.resources}>
        {shown.map(({ label, target, Icon, isCurrent, isUnprotected }) => (
          <Link
            key={label}
            {...target}
            aria-current={isCurrent ? 'page' : undefined}
            className={classes.link}
            title={isUnprotected ? `${label} (RLS disabled)` : label}
            onClick={onOpen}
          >
            <Icon size={15} stroke={1.6} />
            <span className="cut">{label}</span>
            {isUnprotected && <IconLockOpen size={14} color="var(--warning)" aria-hidden />}
          </Link>
        ))}
        {shown.length < matching.length && (
          <Text size="xs" c="dimmed" px={10} py={4}>
            Search to find the other {count(matching.length - shown.length)}
          </Text>
        )}
        {shown.length === 0 && (
          <Text size="xs" c="dimmed" px={10} py={4}>
            {names.length === 0 ? 'None yet' : 'No matches'}
          </Text>
        )}
      </div>
    </>
  );
}
