/** Every page and what its URL holds. `README.md` says how to add one. */

import {
  createRootRoute,
  createRoute,
  createRouter,
  lazyRouteComponent,
  parseSearchWith,
  redirect,
  retainSearchParams,
  stringifySearchWith,
} from '@tanstack/react-router';
import { PREFIX } from './api/site';
import { Configuration, Documents } from './collections/lazyTabs';
import { Shell } from './frame/Shell';
import { Failure } from './ui/Failure';

/** A parameter as text; numbers and truth values come parsed. */
const text = (value: unknown): string | undefined =>
  value === undefined || value === null || value === '' ? undefined : String(value);

/** The named parameters, each as text or missing. */
const texts =
  <Name extends string>(...names: Name[]) =>
  (search: Record<string, unknown>): { [name in Name]?: string } => {
    const found: { [name in Name]?: string } = {};
    for (const name of names) {
      const value = text(search[name]);
      if (value !== undefined) found[name] = value;
    }
    return found;
  };

const root = createRootRoute({
  component: Shell,
  // The time that pages show goes along from page to page.
  validateSearch: texts('period'),
  search: { middlewares: [retainSearchParams<{ period?: string }>(['period'])] },
  notFoundComponent: () => <Failure error={new Error('Page not found.')} />,
});

const home = createRoute({
  getParentRoute: () => root,
  path: '/',
  validateSearch: texts('show'),
  component: lazyRouteComponent(() => import('./home/HomePage'), 'HomePage'),
});

/** The URL parameters of a collection's page. */
const collectionSearch = texts(
  'tab',
  'filter',
  'text',
  'whole',
  'as',
  'order',
  'columns',
  'at',
  // The document that others are compared with, and its vector field.
  'similar',
  'vector',
  // The geo point field that the map shows.
  'map',
  // The document in the side panel, and the panel's tab.
  'doc',
  'panel',
  // The rows of a SQL table. With `view`, it shows its stored documents instead.
  'where',
  'sort',
  'page',
  'view',
);

/** The former URL of a collection's documents, where `tab` was the tab of the side panel. */
const documents = createRoute({
  getParentRoute: () => root,
  path: '/documents/$collection',
  validateSearch: collectionSearch,
  beforeLoad: ({ params, search: { tab, ...search } }) => {
    throw redirect({
      to: '/collections/$collection',
      params,
      search: { ...search, panel: tab },
      replace: true,
    });
  },
});

const collections = createRoute({
  getParentRoute: () => root,
  path: '/collections',
  component: lazyRouteComponent(() => import('./collections/CollectionsPage'), 'CollectionsPage'),
});

const CollectionPage = lazyRouteComponent(
  () => import('./collections/CollectionPage'),
  'CollectionPage',
);

const collection = createRoute({
  getParentRoute: () => root,
  path: '/collections/$collection',
  validateSearch: collectionSearch,
  beforeLoad: async ({ search }) => {
    const content = search.tab ? Configuration : Documents;
    await Promise.all([CollectionPage.preload?.(), content.preload?.()]);
  },
  component: CollectionPage,
});

const view = createRoute({
  getParentRoute: () => root,
  path: '/views',
  validateSearch: texts('schema', 'name', 'tab', 'where', 'sort', 'page', 'as'),
  component: lazyRouteComponent(() => import('./tables/ViewPage'), 'ViewPage'),
});

const enums = createRoute({
  getParentRoute: () => root,
  path: '/enums',
  component: lazyRouteComponent(() => import('./tables/EnumsPage'), 'EnumsPage'),
});

const migrations = createRoute({
  getParentRoute: () => root,
  path: '/migrations',
  validateSearch: texts('version'),
  component: lazyRouteComponent(() => import('./migrations/MigrationsPage'), 'MigrationsPage'),
});

const advisors = createRoute({
  getParentRoute: () => root,
  path: '/advisors',
  component: lazyRouteComponent(() => import('./advisors/AdvisorsPage'), 'AdvisorsPage'),
});

const queries = createRoute({
  getParentRoute: () => root,
  path: '/queries',
  validateSearch: texts(
    'collection',
    'filter',
    'text',
    'whole',
    'group',
    'figures',
    'order',
    'limit',
    'as',
  ),
  component: lazyRouteComponent(() => import('./queries/QueriesPage'), 'QueriesPage'),
});

const sql = createRoute({
  getParentRoute: () => root,
  path: '/sql',
  validateSearch: texts(
    'tab',
    // The function or trigger whose source is shown.
    'open',
    // The script in the editor.
    'query',
    'run',
    'table',
    'function',
    'trigger',
  ),
  component: lazyRouteComponent(() => import('./sql/SqlPage'), 'SqlPage'),
});

const explorer = createRoute({
  getParentRoute: () => root,
  path: '/explorer',
  validateSearch: texts('operation', 'collection'),
  component: lazyRouteComponent(() => import('./explorer/ExplorerPage'), 'ExplorerPage'),
});

const cluster = createRoute({
  getParentRoute: () => root,
  path: '/cluster',
  // The node that is being added.
  validateSearch: texts('host', 'ports', 'dir', 'learner', 'ca'),
  component: lazyRouteComponent(() => import('./cluster/ClusterPage'), 'ClusterPage'),
});

const users = createRoute({
  getParentRoute: () => root,
  path: '/users',
  validateSearch: texts('search', 'role', 'page', 'user'),
  component: lazyRouteComponent(() => import('./users/UsersPage'), 'UsersPage'),
});

const signIn = createRoute({
  getParentRoute: () => root,
  path: '/sign-in',
  validateSearch: texts('tab'),
  component: lazyRouteComponent(() => import('./sign-in/SignInPage'), 'SignInPage'),
});

const secondFactor = createRoute({
  getParentRoute: () => root,
  path: '/second-factor',
  component: lazyRouteComponent(
    () => import('./second-factor/SecondFactorPage'),
    'SecondFactorPage',
  ),
});

const secrets = createRoute({
  getParentRoute: () => root,
  path: '/secrets',
  component: lazyRouteComponent(() => import('./functions/SecretsPage'), 'SecretsPage'),
});

const connections = createRoute({
  getParentRoute: () => root,
  path: '/connections',
  component: lazyRouteComponent(() => import('./connections/ConnectionsPage'), 'ConnectionsPage'),
});

const keys = createRoute({
  getParentRoute: () => root,
  path: '/keys',
  component: lazyRouteComponent(() => import('./keys/KeysPage'), 'KeysPage'),
});

const audit = createRoute({
  getParentRoute: () => root,
  path: '/audit',
  validateSearch: texts('action', 'actor', 'target', 'since', 'until'),
  component: lazyRouteComponent(() => import('./audit/AuditPage'), 'AuditPage'),
});

const requests = createRoute({
  getParentRoute: () => root,
  path: '/requests',
  validateSearch: texts('status', 'caller', 'text', 'request'),
  component: lazyRouteComponent(() => import('./requests/RequestsPage'), 'RequestsPage'),
});

const logs = createRoute({
  getParentRoute: () => root,
  path: '/logs',
  validateSearch: texts('level', 'name', 'node', 'text'),
  component: lazyRouteComponent(() => import('./logs/LogsPage'), 'LogsPage'),
});

const metrics = createRoute({
  getParentRoute: () => root,
  path: '/metrics',
  validateSearch: texts('metric', 'function', 'by'),
  component: lazyRouteComponent(() => import('./metrics/MetricsPage'), 'MetricsPage'),
});

const alerts = createRoute({
  getParentRoute: () => root,
  path: '/alerts',
  component: lazyRouteComponent(() => import('./alerts/AlertsPage'), 'AlertsPage'),
});

const settings = createRoute({
  getParentRoute: () => root,
  path: '/settings',
  validateSearch: texts('node', 'text', 'show'),
  component: lazyRouteComponent(() => import('./settings/SettingsPage'), 'SettingsPage'),
});

const rateLimits = createRoute({
  getParentRoute: () => root,
  path: '/rate-limits',
  component: lazyRouteComponent(() => import('./rate-limits/RateLimitsPage'), 'RateLimitsPage'),
});

const slowQueries = createRoute({
  getParentRoute: () => root,
  path: '/slow-queries',
  component: lazyRouteComponent(() => import('./slow-queries/SlowQueriesPage'), 'SlowQueriesPage'),
});

const backups = createRoute({
  getParentRoute: () => root,
  path: '/backups',
  component: lazyRouteComponent(() => import('./backups/BackupsPage'), 'BackupsPage'),
});

const snapshots = createRoute({
  getParentRoute: () => root,
  path: '/snapshots',
  component: lazyRouteComponent(() => import('./snapshots/SnapshotsPage'), 'SnapshotsPage'),
});

const files = createRoute({
  getParentRoute: () => root,
  path: '/files',
  validateSearch: texts('tab', 'bucket', 'folder', 'file'),
  component: lazyRouteComponent(() => import('./files/FilesPage'), 'FilesPage'),
});

const realtime = createRoute({
  getParentRoute: () => root,
  path: '/realtime',
  validateSearch: texts(
    'tab',
    'topic',
    'private',
    'collection',
    'event',
    'filter',
    // Connections that are searched for.
    'user',
    'channel',
  ),
  component: lazyRouteComponent(() => import('./realtime/RealtimePage'), 'RealtimePage'),
});

const functions = createRoute({
  getParentRoute: () => root,
  path: '/functions',
  component: lazyRouteComponent(() => import('./functions/FunctionsPage'), 'FunctionsPage'),
});

const fn = createRoute({
  getParentRoute: () => root,
  path: '/functions/$name',
  validateSearch: texts('tab'),
  component: lazyRouteComponent(() => import('./functions/FunctionPage'), 'FunctionPage'),
});

export const router = createRouter({
  routeTree: root.addChildren([
    home,
    documents,
    collections,
    collection,
    view,
    enums,
    migrations,
    advisors,
    queries,
    sql,
    explorer,
    cluster,
    users,
    signIn,
    secondFactor,
    secrets,
    connections,
    keys,
    audit,
    requests,
    slowQueries,
    alerts,
    logs,
    metrics,
    settings,
    rateLimits,
    backups,
    snapshots,
    files,
    realtime,
    functions,
    fn,
  ]),
  basepath: `${PREFIX}/_`,
  defaultPreload: 'intent',
  defaultErrorComponent: ({ error }) => <Failure error={error} />,
  parseSearch: parseSearchWith((value) => value),
  stringifySearch: stringifySearchWith(String),
});

declare module '@tanstack/react-router' {
  interface Register {
    router: typeof router;
  }
}
