import { useQuery } from '@tanstack/react-query';
import { useRouter } from '@tanstack/react-router';
import { useEffect } from 'react';
import { hasOthers } from '../api/members';
import { cluster } from '../api/queries';
import { Configuration, Documents, TableDefinition, TableRows } from '../collections/lazyTabs';

/** The page that is open comes first. */
const PAUSE_MS = 5_000;

interface Preloadable {
  preload?: () => Promise<unknown>;
}

/**
 * Loads the code of every page while the node that serves it is there: when that node dies, the
 * dashboard goes on with another one, but its code comes from here.
 */
export function usePreloadedPages(): void {
  const router = useRouter();
  const isKnown = useQuery(cluster).data !== undefined;
  useEffect(() => {
    if (!isKnown || !hasOthers()) return;
    const timer = setTimeout(async () => {
      const parts = [
        () => Documents.preload?.(),
        () => Configuration.preload?.(),
        () => TableRows.preload?.(),
        () => TableDefinition.preload?.(),
        () => import('../tables/NewTable'),
        () => import('../collections/ImportNew'),
        () => import('../documents/DocumentPanel'),
        () => import('./PaletteResults'),
        () => import('./FactorStep'),
        () => import('../ui/JsonEditor'),
        () => import('../ui/ScriptEditor'),
        () => import('../ui/Chart'),
      ];
      const pages = Object.values(router.routesById).map(
        (route) => () => (route.options.component as Preloadable | undefined)?.preload?.(),
      );
      // One after another, so that requests of the open page do not wait.
      for (const load of [...pages, ...parts]) await load()?.catch(() => undefined);
    }, PAUSE_MS);
    return () => clearTimeout(timer);
  }, [router, isKnown]);
}
