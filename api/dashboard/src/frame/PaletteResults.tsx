import { Spotlight } from '@mantine/spotlight';
import {
  IconBolt,
  IconFile,
  IconFileText,
  IconFolder,
  IconTable,
  IconUser,
  type TablerIcon,
} from '@tabler/icons-react';
import { useNavigate } from '@tanstack/react-router';
import { useAccount } from '../api/account';
import { accessOf } from '../api/rights';
import { formatName, listViews, useDefinitions } from '../tables/relations';
import { plural } from '../ui/format';
import { ACTIONS, fits, IMPORT_ICON } from './actions';
import { useFinder } from './finder';
import { linkTo, useCollections, useSections } from './navigation';
import { useLock } from './settings';

/** Collections that are offered for `collection/id`, and to import a file into. */
const OFFERED_MAX = 5;
/** Typing more of a name finds the other collections. */
const COLLECTIONS_MAX = 300;

interface Entry {
  id: string;
  label: string;
  description: string;
  icon: TablerIcon;
  onClick: () => void;
}

/** The pages, collections, documents, users, files, functions and actions that match a query. */
export default function PaletteResults({ query }: { query: string }) {
  const collections = useCollections() ?? [];
  const navigate = useNavigate();
  const views = listViews(useDefinitions());
  const sections = useSections();
  const role = useAccount()?.operator_role;
  const [locked] = useLock();
  const found = useFinder(query, collections);
  const wanted = query.trim();
  const mayChange = (area: (typeof ACTIONS)[number]['area']) =>
    !locked && accessOf(role, area) === 'write';
  const openDocument = (collection: string, doc: string) =>
    navigate({ to: '/collections/$collection', params: { collection }, search: { doc } });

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
      sections.flatMap(({ label: section, icon, pages }) =>
        pages
          .filter(({ label, about }) => fits(wanted, label, about, section))
          .map((page) => ({
            id: `page ${page.label}`,
            label: page.label,
            description: `${section} · ${page.about}`,
            icon,
            onClick: () => navigate(linkTo(page)),
          })),
      ),
    ],
    [
      'Collections',
      fitting.slice(0, COLLECTIONS_MAX).map((collection) => ({
        id: `collection ${collection.name}`,
        label: collection.name,
        description: collection.defined_in_sql ? 'Table' : 'Documents',
        icon: IconTable,
        onClick: () =>
          navigate({ to: '/collections/$collection', params: { collection: collection.name } }),
      })),
    ],
    [
      'Views',
      views
        .filter((view) => fits(wanted, formatName(view)))
        .map(({ schema, name }) => ({
          id: `view ${schema}.${name}`,
          label: formatName({ schema, name }),
          description: 'View',
          icon: IconTable,
          onClick: () => navigate({ to: '/views', search: { schema, name } }),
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
    <>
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
    </>
  );
}

/** The page of a folder, or of a file in its folder. */
function placeOf({ bucket, name, isFolder }: { bucket: string; name: string; isFolder: boolean }) {
  if (isFolder) return { bucket, folder: `${name}/` };
  const folder = name.slice(0, name.lastIndexOf('/') + 1);
  return { bucket, file: name, ...(folder ? { folder } : {}) };
}
