/** What the command palette can begin, beside the pages. */
import {
  IconArchive,
  IconBolt,
  IconDatabasePlus,
  IconFileImport,
  IconFolderPlus,
  IconMailPlus,
  IconServer2,
  type TablerIcon,
} from '@tabler/icons-react';
import type { Area } from '../api/rights';

export interface PaletteAction {
  label: string;
  about: string;
  /** Other words for it. */
  words: string;
  icon: TablerIcon;
  area: Area;
  /** The page with the form, and the name under which it is opened. */
  to: string;
  hash?: string;
}

export const ACTIONS: PaletteAction[] = [
  {
    label: 'New collection',
    about: 'Store a new type of document',
    words: 'create add',
    icon: IconDatabasePlus,
    area: 'collections',
    to: '/collections',
    hash: 'new',
  },
  {
    label: 'New table',
    about: 'Define a SQL table',
    words: 'create add',
    icon: IconDatabasePlus,
    area: 'sql',
    to: '/collections',
    hash: 'table',
  },
  {
    label: 'Invite a user',
    about: 'Send an invitation email',
    words: 'new create add account person people',
    icon: IconMailPlus,
    area: 'users',
    to: '/users',
    hash: 'invite',
  },
  {
    label: 'New function',
    about: 'Run server-side code',
    words: 'create add deploy',
    icon: IconBolt,
    area: 'functions',
    to: '/functions',
    hash: 'new',
  },
  {
    label: 'New bucket',
    about: 'Store files',
    words: 'create add upload folder',
    icon: IconFolderPlus,
    area: 'files',
    to: '/files',
    hash: 'new',
  },
  {
    label: 'Back up now',
    about: 'All documents and files',
    words: 'backup save create',
    icon: IconArchive,
    area: 'settings',
    to: '/backups',
    hash: 'now',
  },
  {
    label: 'Add a node',
    about: 'Add a machine to the cluster',
    words: 'new join server',
    icon: IconServer2,
    area: 'cluster',
    to: '/cluster',
    hash: 'add',
  },
];

export const IMPORT_ICON = IconFileImport;

/** Whether each word of a search begins a word of these texts, or stands in the first. */
export function fits(wanted: string, label: string, ...more: string[]): boolean {
  const texts = more.join(' ').toLowerCase().split(/\s+/);
  return wanted
    .toLowerCase()
    .split(/\s+/)
    .every(
      (word) => label.toLowerCase().includes(word) || texts.some((text) => text.startsWith(word)),
    );
}
