/** The pages of the menu and of the command palette, in their order. */
import {
  IconAdjustmentsHorizontal,
  IconArchive,
  IconBell,
  IconBolt,
  IconBroadcast,
  IconChartLine,
  IconCode,
  IconDatabase,
  IconFolder,
  IconGauge,
  IconHistory,
  IconHome,
  IconHourglass,
  IconKey,
  IconListDetails,
  IconSearch,
  IconServer2,
  IconSql,
  IconTerminal2,
  IconUsers,
  type TablerIcon,
} from '@tabler/icons-react';
import { useQuery } from '@tanstack/react-query';
import { useAccess, useAccount } from '../api/account';
import { outline } from '../api/description';
import { type Collection, collections } from '../api/queries';
import { type Area, accessOf } from '../api/rights';

export interface Entry {
  to: string;
  label: string;
  /** What the command palette says of it. */
  about: string;
  icon: TablerIcon;
  /** Roles that do not cover it leave the page out. */
  area: Area;
  /** A `GET` without which the page is of no use: older nodes lack it. */
  needs?: string;
}

const navigation: Entry[] = [
  { to: '/', area: 'cluster', label: 'Home', about: 'Problems, load and storage', icon: IconHome },
  {
    to: '/requests',
    area: 'cluster',
    label: 'Requests',
    about: 'Failed and slow requests, with their causes',
    icon: IconListDetails,
    needs: '/admin/logs',
  },
  {
    to: '/collections',
    area: 'collections',
    label: 'Collections',
    about: 'Schemas, indexes, references, import',
    icon: IconDatabase,
  },
  {
    to: '/queries',
    area: 'documents',
    label: 'Queries',
    about: 'Aggregations, charts, query plans',
    icon: IconSearch,
  },
  {
    to: '/sql',
    area: 'sql',
    label: 'SQL',
    about: 'SQL editor, functions and triggers',
    icon: IconSql,
    needs: '/admin/sql/definitions',
  },
  {
    to: '/slow-queries',
    area: 'cluster',
    label: 'Slow queries',
    about: 'Expensive queries and missing indexes',
    icon: IconHourglass,
    needs: '/admin/slow-queries',
  },
  {
    to: '/files',
    area: 'files',
    label: 'Files',
    about: 'Buckets, uploads, signed URLs',
    icon: IconFolder,
    needs: '/storage/v1/bucket',
  },
  {
    to: '/functions',
    area: 'functions',
    label: 'Functions',
    about: 'Server-side code and webhooks',
    icon: IconBolt,
    needs: '/admin/functions',
  },
  {
    to: '/realtime',
    area: 'realtime',
    label: 'Realtime',
    about: 'Live messages, channels, connections',
    icon: IconBroadcast,
    needs: '/admin/realtime/connections',
  },
  {
    to: '/users',
    area: 'users',
    label: 'Users',
    about: 'Accounts, bans, sessions',
    icon: IconUsers,
  },
  {
    to: '/keys',
    area: 'settings',
    label: 'API keys',
    about: 'Keys for servers and client apps',
    icon: IconKey,
  },
  {
    to: '/rate-limits',
    area: 'cluster',
    label: 'Rate limits',
    about: 'Requests per period by user, API key or IP address',
    icon: IconGauge,
    needs: '/admin/rate-limits',
  },
  {
    to: '/audit',
    area: 'audit',
    label: 'Audit log',
    about: 'Sign-ins and administrative changes',
    icon: IconHistory,
  },
  {
    to: '/explorer',
    area: 'collections',
    label: 'API',
    about: 'API reference with runnable requests',
    icon: IconCode,
  },
  {
    to: '/cluster',
    area: 'cluster',
    label: 'Cluster',
    about: 'Nodes, lag, failover',
    icon: IconServer2,
  },
  {
    to: '/alerts',
    area: 'cluster',
    label: 'Alerts',
    about: 'Active alerts, rules and receivers',
    icon: IconBell,
    needs: '/admin/alerts',
  },
  {
    to: '/metrics',
    area: 'cluster',
    label: 'Metrics',
    about: 'Load, memory, disk usage and replication lag',
    icon: IconChartLine,
    needs: '/admin/metrics/query',
  },
  {
    to: '/logs',
    area: 'cluster',
    label: 'Logs',
    about: 'Logs from all nodes and functions',
    icon: IconTerminal2,
    needs: '/admin/logs',
  },
  {
    to: '/settings',
    area: 'cluster',
    label: 'Settings',
    about: 'Node configuration and differences',
    icon: IconAdjustmentsHorizontal,
    needs: '/admin/nodes/{node}/settings',
  },
  {
    to: '/snapshots',
    area: 'collections',
    label: 'Snapshots',
    about: 'Compare and restore earlier states',
    icon: IconHistory,
    needs: '/admin/snapshots',
  },
  {
    to: '/backups',
    area: 'settings',
    label: 'Backups',
    about: 'Create, verify, restore',
    icon: IconArchive,
  },
];

/** The pages that the signed-in admin's role covers, and for which this node has what they need. */
export function useNavigation(): Entry[] {
  const paths = useQuery(outline).data?.paths;
  const role = useAccount()?.operator_role;
  return navigation.filter(
    ({ needs, area }) =>
      accessOf(role, area) !== 'none' && (!needs || paths?.[needs] !== undefined),
  );
}

/** The collections, for those who may read documents. */
export function useCollections(): Collection[] | undefined {
  const readable = useAccess('documents') !== 'none';
  return useQuery({ ...collections, enabled: readable }).data;
}
