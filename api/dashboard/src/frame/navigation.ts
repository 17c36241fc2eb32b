/** The sections and pages of the sidebar and the command palette, in display order. */
import {
  IconBolt,
  IconBroadcast,
  IconChartLine,
  IconDatabase,
  IconFolder,
  IconHome,
  IconServer2,
  IconSettings,
  IconUsers,
  type TablerIcon,
} from '@tabler/icons-react';
import { useQuery } from '@tanstack/react-query';
import { useAccess, useAccount } from '../api/account';
import { type Collection, collections } from '../api/queries';
import { type Area, accessOf } from '../api/rights';

export interface PageEntry {
  to: string;
  /** The `tab` URL parameter, for pages that share a path. */
  tab?: string;
  label: string;
  /** The description in the command palette. */
  about: string;
  /** The page is hidden from roles without access to this area. */
  area: Area;
  /** The heading above the page in its section's column. */
  group?: string;
  /** Whether the overview links to the page. */
  isShortcut?: boolean;
}

export interface Section {
  label: string;
  icon: TablerIcon;
  pages: PageEntry[];
  /** The resources that the section's column lists below its pages. */
  list?: 'collections' | 'buckets' | 'functions';
}

const storage = { to: '/files', area: 'files' } as const;
const realtime = { to: '/realtime', area: 'realtime' } as const;
const authSettings = { to: '/sign-in', area: 'settings', group: 'Configuration' } as const;

export const SECTIONS: Section[] = [
  {
    label: 'Overview',
    icon: IconHome,
    pages: [
      { to: '/', area: 'cluster', label: 'Status', about: 'Home: problems, load and storage' },
    ],
  },
  {
    label: 'Data',
    icon: IconDatabase,
    list: 'collections',
    pages: [
      {
        to: '/collections',
        area: 'collections',
        label: 'Tables and collections',
        about: 'Sizes, references and import',
      },
      {
        to: '/sql',
        area: 'sql',
        label: 'SQL editor',
        about: 'Scripts, SQL functions and triggers',
        isShortcut: true,
      },
      {
        to: '/enums',
        area: 'sql',
        label: 'Enumerated types',
        about: 'Enums for the columns of SQL tables',
      },
      {
        to: '/migrations',
        area: 'sql',
        label: 'Migrations',
        about: 'History, progress and failures',
      },
      {
        to: '/queries',
        area: 'documents',
        label: 'Query builder',
        about: 'Queries with aggregations, charts and plans',
      },
      {
        to: '/connections',
        area: 'collections',
        label: 'Connections',
        about: 'Connection code, PostgreSQL activity and locks',
      },
      { to: '/explorer', area: 'collections', label: 'API reference', about: 'Runnable requests' },
    ],
  },
  {
    label: 'Auth',
    icon: IconUsers,
    pages: [
      { to: '/users', area: 'users', label: 'Users', about: 'Accounts, bans and sessions' },
      {
        ...authSettings,
        label: 'Auth settings',
        about: 'Authentication: sign-up, passwords, URLs',
      },
      { ...authSettings, tab: 'providers', label: 'Providers', about: 'OAuth and OIDC sign-in' },
      { ...authSettings, tab: 'mails', label: 'Email', about: 'SMTP server and templates' },
      {
        ...authSettings,
        tab: 'kept',
        label: 'Captured emails',
        about: 'Emails kept for testing',
      },
    ],
  },
  {
    label: 'Storage',
    icon: IconFolder,
    list: 'buckets',
    pages: [
      {
        ...storage,
        label: 'All buckets',
        about: 'Files, uploads and signed URLs',
      },
      {
        ...storage,
        tab: 'policies',
        label: 'Storage policies',
        about: 'Access to files',
      },
      // S3 keys give access to all files, so only owners see them.
      {
        ...storage,
        tab: 's3',
        area: 'settings',
        label: 'S3 access',
        about: 'Endpoint and access keys',
      },
      {
        ...storage,
        tab: 'stores',
        label: 'Object stores',
        about: 'External storage for files',
      },
    ],
  },
  {
    label: 'Functions',
    icon: IconBolt,
    list: 'functions',
    pages: [
      {
        to: '/functions',
        area: 'functions',
        label: 'Functions and webhooks',
        about: 'Server-side code and deliveries',
      },
      {
        to: '/secrets',
        // Viewers can read functions, but not the names of secrets.
        area: 'collections',
        label: 'Secrets',
        about: 'Environment variables of all functions',
      },
    ],
  },
  {
    label: 'Realtime',
    icon: IconBroadcast,
    pages: [
      { ...realtime, label: 'Inspector', about: 'Live messages of a channel' },
      { ...realtime, tab: 'channels', label: 'Channels', about: 'Members and presence' },
      { ...realtime, tab: 'connections', label: 'Connections', about: 'Connected clients' },
      {
        ...realtime,
        tab: 'statistics',
        label: 'Statistics',
        about: 'Connections and messages per node',
      },
      {
        ...realtime,
        tab: 'topics',
        group: 'History',
        label: 'Stored messages',
        about: 'Persistent topics',
      },
      {
        ...realtime,
        tab: 'past',
        group: 'History',
        label: 'Past changes',
        about: 'The change feed of a collection',
      },
      {
        ...realtime,
        tab: 'policies',
        group: 'Configuration',
        label: 'Channel policies',
        about: 'Access to private channels',
      },
    ],
  },
  {
    label: 'Observability',
    icon: IconChartLine,
    pages: [
      {
        to: '/requests',
        area: 'cluster',
        label: 'Requests',
        about: 'Failed and slow requests, with their causes',
      },
      {
        to: '/logs',
        area: 'cluster',
        label: 'Logs',
        about: 'Logs from all nodes and functions',
        isShortcut: true,
      },
      {
        to: '/metrics',
        area: 'cluster',
        label: 'Metrics',
        about: 'Load, memory, disk usage and replication lag',
      },
      {
        to: '/advisors',
        area: 'cluster',
        label: 'Advisors',
        about: 'Security and performance problems, with fixes',
        isShortcut: true,
      },
      {
        to: '/slow-queries',
        area: 'cluster',
        label: 'Query performance',
        about: 'Slow queries and missing indexes',
      },
      {
        to: '/alerts',
        area: 'cluster',
        label: 'Alerts',
        about: 'Active alerts, rules and receivers',
        isShortcut: true,
      },
      {
        to: '/audit',
        area: 'audit',
        label: 'Audit log',
        about: 'Sign-ins and administrative changes',
      },
    ],
  },
  {
    label: 'Cluster',
    icon: IconServer2,
    pages: [
      { to: '/cluster', area: 'cluster', label: 'Nodes', about: 'Replication, lag and failover' },
      {
        to: '/backups',
        area: 'settings',
        group: 'Recovery',
        label: 'Backups',
        about: 'Create, verify and restore',
        isShortcut: true,
      },
      {
        to: '/snapshots',
        area: 'collections',
        group: 'Recovery',
        label: 'Snapshots',
        about: 'Compare and restore earlier states',
        isShortcut: true,
      },
    ],
  },
  {
    label: 'Settings',
    icon: IconSettings,
    pages: [
      {
        to: '/keys',
        area: 'settings',
        label: 'API keys',
        about: 'Keys for servers and client apps',
        isShortcut: true,
      },
      {
        to: '/rate-limits',
        area: 'cluster',
        label: 'Rate limits',
        about: 'Requests per period by user, API key or IP address',
      },
      {
        to: '/settings',
        area: 'cluster',
        label: 'Node settings',
        about: 'Configuration and differences between nodes',
      },
      {
        to: '/second-factor',
        area: 'cluster',
        group: 'Your account',
        label: 'MFA and passkeys',
        about: 'Multi-factor authentication',
      },
    ],
  },
];

/** The sections, with the pages that the admin's role can access. */
export function useSections(): Section[] {
  const role = useAccount()?.operator_role;
  return SECTIONS.map((section) => ({
    ...section,
    pages: section.pages.filter(({ area }) => accessOf(role, area) !== 'none'),
  })).filter(({ pages }) => pages.length > 0);
}

/** The label of the section that a path belongs to, even if the admin cannot open its list page. */
export function findSectionLabel(pathname: string): string | undefined {
  const root = pathname === '/views' ? '/collections' : `/${pathname.split('/')[1] ?? ''}`;
  return SECTIONS.find(({ pages }) => pages.some(({ to }) => to === root))?.label;
}

/** The link to a page. */
export const linkTo = ({ to, tab }: PageEntry) => ({ to, search: tab ? { tab } : {} });

/** The collections, for those who may read documents. */
export function useCollections(): Collection[] | undefined {
  const readable = useAccess('documents') !== 'none';
  return useQuery({ ...collections, enabled: readable }).data;
}
