import {
  Badge,
  Button,
  createTheme,
  FileButton,
  type MantineColorSchemeManager,
  type MantineColorsTuple,
  Notification,
  SegmentedControl,
  Table,
  Tooltip,
} from '@mantine/core';
import { fileChoice } from './fileChoice';

const aero: MantineColorsTuple = [
  '#eaf5fa',
  '#d4e9f2',
  '#a8d4e6',
  '#78bdd8',
  '#4fa7ca',
  '#2f92ba',
  '#187fa9',
  '#0b6e99',
  '#08597d',
  '#044460',
];

const dark: MantineColorsTuple = [
  '#cbd3d8',
  '#aeb8bf',
  '#8b97a0',
  '#65717a',
  '#39434a',
  '#2c343a',
  '#1e2429',
  '#181c1f',
  '#13171a',
  '#0e1113',
];

export const theme = createTheme({
  colors: { aero, dark },
  primaryColor: 'aero',
  primaryShade: { light: 7, dark: 7 },
  defaultRadius: 6,
  respectReducedMotion: true,
  fontFamily: 'system-ui, -apple-system, "Segoe UI", Roboto, "Noto Sans", sans-serif',
  fontFamilyMonospace: 'ui-monospace, "SF Mono", Menlo, Consolas, "DejaVu Sans Mono", monospace',
  headings: {
    fontWeight: '600',
    sizes: { h1: { fontSize: '1.5rem' }, h2: { fontSize: '1rem' } },
  },
  components: {
    // Words of badges and buttons are never cut: what stands beside them gives way.
    Badge: Badge.extend({ styles: { root: { minWidth: 'max-content' } } }),
    Button: Button.extend({ styles: { root: { flexShrink: 0 }, label: { fontWeight: 500 } } }),
    // The page has its banner already.
    DrawerHeader: { defaultProps: { role: 'presentation' } },
    ModalHeader: { defaultProps: { role: 'presentation' } },
    FileButton: FileButton.extend({ defaultProps: { inputProps: fileChoice } }),
    Notification: Notification.extend({
      defaultProps: { closeButtonProps: { 'aria-label': 'Close this notification' } },
    }),
    // Choices that are too wide for a phone go on in a second row.
    SegmentedControl: SegmentedControl.extend({ styles: { root: { flexWrap: 'wrap' } } }),
    Table: Table.extend({ defaultProps: { verticalSpacing: 6, horizontalSpacing: 'sm' } }),
    TableScrollContainer: Table.ScrollContainer.extend({
      // A table may have nothing else that takes the keys which scroll it.
      defaultProps: {
        scrollAreaProps: { offsetScrollbars: 'present', viewportProps: { tabIndex: 0 } },
      },
    }),
    Tooltip: Tooltip.extend({ defaultProps: { openDelay: 300, withArrow: true } }),
  },
});

/** Kept under the name that `public/theme.js` reads before the first paint. */
export const schemes: MantineColorSchemeManager = (() => {
  const name = 'aerodb.theme';
  let listener: ((event: StorageEvent) => void) | undefined;
  return {
    get: (otherwise) => {
      const stored = localStorage.getItem(name);
      return stored === 'light' || stored === 'dark' ? stored : otherwise;
    },
    set: (value) => localStorage.setItem(name, value),
    subscribe: (update) => {
      listener = (event) => {
        if (event.key === name && event.newValue) update(event.newValue as 'light' | 'dark');
      };
      window.addEventListener('storage', listener);
    },
    unsubscribe: () => listener && window.removeEventListener('storage', listener),
    clear: () => localStorage.removeItem(name),
  };
})();
