import { Spotlight } from '@mantine/spotlight';
import { IconSearch } from '@tabler/icons-react';
import { type KeyboardEvent, lazy, Suspense, useState } from 'react';

// Only the results are loaded on first use, so that no key press is lost.
const PaletteResults = lazy(() => import('./PaletteResults'));

/**
 * The library selects the first action before the list for a new text is drawn, and the selection may
 * go with the old list. Enter then takes the first action all the same.
 */
function takeFirst({ key, nativeEvent }: KeyboardEvent) {
  if (key !== 'Enter' || nativeEvent.isComposing) return;
  if (document.querySelector('[data-action][data-selected]')) return;
  document.querySelector<HTMLElement>('[data-action]')?.click();
}

/** The command palette, which Ctrl+K opens. */
export function Palette() {
  const [query, setQuery] = useState('');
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
      <Suspense>
        <PaletteResults query={query} />
      </Suspense>
    </Spotlight.Root>
  );
}
