/** The parts of a collection's page. The router loads the one that the URL names. */
import { lazyRouteComponent } from '@tanstack/react-router';

export const Documents = lazyRouteComponent(() => import('../documents/Documents'), 'Documents');
export const TableRows = lazyRouteComponent(() => import('../rows/Rows'), 'TableRows');
export const TableDefinition = lazyRouteComponent(
  () => import('../tables/TableDefinition'),
  'TableDefinition',
);
export const Configuration = lazyRouteComponent(() => import('./Configuration'), 'Configuration');
