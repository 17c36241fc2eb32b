import { Spotlight } from '@mantine/spotlight';
import {
  IconBolt,
  IconFile,
  IconFileText,
  IconFolder,
  IconSearch,
  IconTable,
  IconUser,
  type TablerIcon,
} from '@tabler/icons-react';
import { useNavigate } from '@tanstack/react-router';
import { type KeyboardEvent, useState } from 'react';
import { useAccount } from '../api/account';
import { accessOf } from '../api/rights';
import { plural } from '../ui/format';
import { ACTIONS, fits, IMPORT_ICON } from './actions';
import { useFinder } from './finder';
import { useCollections, useNavigation } from './navigation';
import { useLock } from './settings';

/** Collections that are offered for `collection/id`, and to import a file into. */
const OFFERED_MAX = 5;

/**
 * The library selects the first action before the list for a new text is drawn, and the selection may
 * go with the old list. Enter then takes the first action all the same.
 */
function takeFirst({ key, nativeEvent }: KeyboardEvent) {
  if (key !== 'Enter' || nativeEvent.isComposing) return;
  if (document.querySelector('[data-action][data-selected]')) return;
  document.querySelector<HTMLElement>('[data-action]')?.click();
}

interface Entry {
  id: string;
  label: string;
  description: string;
  icon: TablerIcon;
  onClick: () => void;
}

/** Ctrl+K: pages, collections, documents, users, files, functions, and what can be begun. */
export function Palette() {
  const [query, setQuery] = useState('');
  const collections = useCollections() ?? [];
  const navigate = useNavigate();
  const pages = useNavigation();
  const role = useAccount()?.operator_role;
  const [locked] = useLock();
  const found = useFinder(query, collections);
  const wanted = query.trim();
  const mayChange = (area: (typeof ACTIONS)[number]['area']) =>
    !locked && accessOf(role, area) === 'write';
  const openDocument = (collection: string, doc: string) =>
    navigate({ to: '/documents/$collection', params: { collection }, search: { doc } });

  const slash = query.indexOf('/');
  const [name, id] =
    slash < 0 ? ['', ''] : [query.slice(0, slash).trim(), query.slice(slash + 1).trim()];
  const fitting = collections.filter((one) => fits(wanted, one.name));
  const importing = collections.filter((one) =>
    fits(wanted, one.name, 'import upload a file into'),
  );

  const groups: [string, Entry[]][] = [
    [
      'Pages',
      pages
        .filter(({ label, about }) => fits(wanted, label, about))
        .map(({ to, label, about, icon }) => ({
          id: to,
          label,
          description: about,
          icon,
          onClick: () => navigate({ to }),
        })),
    ],
    [
      'Collections',
      fitting.map((collection) => ({
        id: `collection ${collection.name}`,
        label: collection.name,
        description: 'Documents',
        icon: IconTable,
        onClick: () =>
          navigate({ to: '/documents/$collection', params: { collection: collection.name } }),
      })),
    ],
    [
      'Actions',
      [
        ...ACTIONS.filter(
          ({ area, label, words, about }) => mayChange(area) && fits(wanted, label, words, about),
        ).map(({ label, about, icon, to, hash }) => ({
          id: `action ${label}`,
          label,
          description: about,
          icon,
          onClick: () => navigate({ to, ...(hash ? { hash } : {}) }),
        })),
        ...(mayChange('documents') && wanted ? importing : []).slice(0, OFFERED_MAX).map((one) => ({
          id: `import ${one.name}`,
          label: `Import a file into ${one.name}`,
          description: 'CSV or JSON',
          icon: IMPORT_ICON,
          onClick: () =>
            navigate({
              to: '/collections/$collection',
              params: { collection: one.name },
              search: { tab: 'import' },
            }),
        })),
      ],
    ],
    [
      'Documents',
      [
        ...found.documents.map((document) => ({
          id: `found ${document.collection}/${document.id}`,
          label: document.title,
          description: `Document in ${document.collection}`,
          icon: IconFileText,
          onClick: () => openDocument(document.collection, document.id),
        })),
        ...collections
          .filter((one) => id !== '' && one.name.startsWith(name))
          .slice(0, OFFERED_MAX)
          .map((one) => ({
            id: `document ${one.name}`,
            label: `${one.name}/${id}`,
            description: 'Open the document with this ID',
            icon: IconFileText,
            onClick: () => openDocument(one.name, id),
          })),
      ],
    ],
    [
      'Users',
      found.users.map((user) => ({
        id: `user ${user.id}`,
        label: user.name,
        description: 'User',
        icon: IconUser,
        onClick: () => navigate({ to: '/users', search: { user: user.id } }),
      })),
    ],
    [
      'Functions',
      found.functions.map((fn) => ({
        id: `function ${fn}`,
        label: fn,
        description: 'Function',
        icon: IconBolt,
        onClick: () => navigate({ to: '/functions/$name', params: { name: fn } }),
      })),
    ],
    [
      'Files',
      found.files.map((file) => ({
        id: `file ${file.bucket}/${file.name}`,
        label: file.name,
        description: `${file.isFolder ? 'Folder' : 'File'} in ${file.bucket}`,
        icon: file.isFolder ? IconFolder : IconFile,
        onClick: () => navigate({ to: '/files', search: placeOf(file) }),
      })),
    ],
  ];
  // The pages stand in the menu, too: before anything is typed, the actions say more.
  const first = wanted === '' ? 'Actions' : 'Pages';
  const shown = groups
    .filter(([, entries]) => entries.length > 0)
    .sort(([a], [b]) => Number(b === first) - Number(a === first));

  return (
    <Spotlight.Root
      query={query}
      onQueryChange={setQuery}
      shortcut="mod + K"
      tagsToIgnore={[]}
      transitionProps={{ duration: 0 }}
      scrollable
    >
      <Spotlight.Search
        placeholder="Search pages, documents, users, files and actions"
        leftSection={<IconSearch size={20} />}
        aria-label="Go to"
        onKeyDown={takeFirst}
      />
      <Spotlight.ActionsList>
        {shown.map(([label, entries]) => (
          <Spotlight.ActionsGroup key={label} label={label}>
            {entries.map(({ icon: Icon, ...action }) => (
              <Spotlight.Action
                key={action.id}
                {...action}
                leftSection={<Icon size={20} stroke={1.5} />}
              />
            ))}
          </Spotlight.ActionsGroup>
        ))}
        {shown.length === 0 && <Spotlight.Empty>No results</Spotlight.Empty>}
      </Spotlight.ActionsList>
      {found.unlooked > 0 && (
        <Spotlight.Footer>
          Skipped documents in {plural(found.unlooked, 'other collection')} (type collection/text to
          search one).
        </Spotlight.Footer>
      )}
    </Spotlight.Root>
  );
}

/** The page of a folder, or of a file in its folder. */
function placeOf({ bucket, name, isFolder }: { bucket: string; name: string; isFolder: boolean }) {
  if (isFolder) return { bucket, folder: `${name}/` };
  const folder = name.slice(0, name.lastIndexOf('/') + 1);
  return { bucket, file: name, ...(folder ? { folder } : {}) };
}
