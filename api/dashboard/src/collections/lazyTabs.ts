/** The two halves of a collection's page. The router loads the one that the URL names. */
import { lazyRouteComponent } from '@tanstack/react-router';

export const Documents = lazyRouteComponent(() => import('../documents/Documents'), 'Documents');
export const Configuration = lazyRouteComponent(() => import('./Configuration'), 'Configuration');
