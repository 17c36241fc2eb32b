import { ActionIcon, Text, TextInput } from '@mantine/core';
import { IconBolt, IconFolder, IconPlus, IconSearch, IconTable } from '@tabler/icons-react';
import { useQuery } from '@tanstack/react-query';
import { Link, linkOptions, useLocation, useNavigate, useParams } from '@tanstack/react-router';
import { useEffect, useRef, useState } from 'react';
import { useAccess } from '../api/account';
import { collections } from '../api/queries';
import { buckets } from '../files/files';
import { functions } from '../functions/functions';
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
  const { title, create, icon: Icon, reads, writes, page, link } = KINDS[kind];
  const names = useNames(useAccess(reads) === 'none' ? undefined : kind);
  const editable = useEditable(writes);
  const navigate = useNavigate();
  const params = useParams({ strict: false });
  const { search } = useLocation();
  const current = params.collection ?? params.name ?? search.bucket;
  const [query, setQuery] = useState('');
  const list = useRef<HTMLDivElement>(null);
  const isLoaded = names !== undefined;
  useEffect(() => {
    if (isLoaded && current)
      list.current?.querySelector('[aria-current]')?.scrollIntoView({ block: 'nearest' });
  }, [isLoaded, current]);
  if (!names) return null;

  const wanted = query.trim().toLowerCase();
  const shown = names.filter((name) => name.toLowerCase().includes(wanted));
  return (
    <>
      <div className={classes.tools}>
        <div className={classes.group}>
          {title}
          {editable && (
            <ActionIcon
              size="sm"
              variant="subtle"
              color="gray"
              aria-label={create}
              title={create}
              renderRoot={(root) => (
                <Link
                  {...root}
                  to={page}
                  hash="new"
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
            aria-label={`Search ${kind}`}
            placeholder={`Search ${kind}`}
            leftSection={<IconSearch size={14} />}
            value={query}
            onChange={(event) => setQuery(event.currentTarget.value)}
            onKeyDown={({ key }) => key === 'Enter' && shown[0] && navigate(link(shown[0]))}
          />
        )}
      </div>
      <div ref={list} className={classes.resources}>
        {shown.map((name) => (
          <Link
            key={name}
            {...link(name)}
            aria-current={name === current ? 'page' : undefined}
            className={classes.link}
            title={name}
            onClick={onOpen}
          >
            <Icon size={15} stroke={1.6} />
            <span className="cut">{name}</span>
          </Link>
        ))}
        {shown.length === 0 && (
          <Text size="xs" c="dimmed" px={10} py={4}>
            {names.length === 0 ? 'None yet' : 'No matches'}
          </Text>
        )}
      </div>
    </>
  );
}
