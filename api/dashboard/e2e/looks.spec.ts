/**
 * Looks at every page: pictures of both themes and two widths go to the folder AERODB_PICTURES, and
 * all faults that can be measured are listed in `faults.txt`, and the times in `times.txt`.
 * `deploy/build-steps/dashboard pages FOLDER` runs it.
 */
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import AxeBuilder from '@axe-core/playwright';
import type { Page } from '@playwright/test';
import { layoutFaults } from './layout';
import { PAGES } from './pages';
import { fill } from './samples';
import { ask, expect, pages, test } from './user';

const folder = process.env.AERODB_PICTURES ?? '';
/** With AERODB_TIMES_ONLY no pictures are made: they take most of the time. */
const SCHEMES = process.env.AERODB_TIMES_ONLY ? [] : (['light', 'dark'] as const);
const WIDE = { width: 1440, height: 900 };
const NARROW = { width: 390, height: 844 };
/** What a page may need: requests that wait for one another, bytes, and time after the last answer. */
const WAITS_MAX = 3;
const KILOBYTES_MAX = 300;
const DRAWN_MS_MAX = 300;
const LONGEST = { timeout: 60_000 };

/** Pages that other journeys have no data for. */
const MORE = [
  '/collections/chores',
  '/collections/chores?doc=chore-1',
  '/collections/chores?doc=chore-1&panel=history',
  '/collections/chores?text=cat',
  '/collections/chores?similar=chore-1&vector=vector',
  '/collections/chores?map=place',
  ...['fields', 'indexes', 'references', 'policies', 'triggers', 'import'].map(
    (tab) => `/collections/chores?tab=${tab}`,
  ),
  '/queries?collection=cities&group=continent,country&figures={"n":{"count":"*"}}',
  '/queries?collection=chores&group=owner',
  ...['policies', 's3', 'stores'].map((tab) => `/files?tab=${tab}`),
  '/files?bucket=pictures&folder=chores/',
  '/files?bucket=pictures&tab=links',
  '/functions/hello',
  '/sign-in',
  ...['providers', 'kept'].map((tab) => `/sign-in?tab=${tab}`),
  ...['channels', 'connections', 'topics', 'past', 'policies'].map((tab) => `/realtime?tab=${tab}`),
];

async function ready(page: Page) {
  await expect(page.getByRole('heading', { level: 1 })).toBeVisible(LONGEST);
  await expect(page.getByRole('main')).toHaveAttribute('aria-busy', 'false', LONGEST);
}

declare global {
  interface Window {
    /** When the page was ready, in milliseconds since it was opened. */
    readyAt?: number;
  }
}

/** Runs in each page before its own code: notes when it is ready. */
function noteReady() {
  const look = () => {
    const isReady = document.querySelector('main')?.getAttribute('aria-busy') === 'false';
    window.readyAt = isReady ? (window.readyAt ?? performance.now()) : undefined;
  };
  const changes = { subtree: true, childList: true, attributeFilter: ['aria-busy'] };
  new MutationObserver(look).observe(document, changes);
}

/**
 * Requests of the API that had to wait for one another, the size of all that came, and the time from
 * the last answer to the page that is ready.
 */
const cost = (page: Page) =>
  page.evaluate(() => {
    const came = performance.getEntriesByType('resource') as PerformanceResourceTiming[];
    const data = came.filter(({ initiatorType }) => initiatorType === 'fetch');
    const readyAt = window.readyAt ?? performance.now();
    const waits: string[] = [];
    let end = -1;
    for (const one of data.toSorted((a, b) => a.responseEnd - b.responseEnd)) {
      if (one.startTime < end || one.startTime > readyAt) continue;
      waits.push(new URL(one.name).pathname);
      end = one.responseEnd;
    }
    const bytes = came.reduce((sum, { encodedBodySize }) => sum + encodedBodySize, 0);
    const answers = data.map(({ responseEnd }) => responseEnd).filter((time) => time < readyAt);
    const drawn = Math.round(readyAt - Math.max(0, ...answers));
    return { waits, kilobytes: Math.round(bytes / 1_000), drawn };
  });

const noteTime = (line: string) => appendFileSync(join(folder, 'times.txt'), `${line}\n`);

async function look(page: Page, path: string): Promise<string[]> {
  const faults: string[] = [];
  const name = path.replaceAll(/[^A-Za-z0-9]+/g, '-').slice(1, 80) || 'home';
  await page.setViewportSize(WIDE);
  await page.emulateMedia({ reducedMotion: 'reduce', colorScheme: 'light' });
  await page.goto(pages() + path);
  await ready(page);
  const { waits, kilobytes, drawn } = await cost(page);
  noteTime(`${path}: ${kilobytes} kB, drawn in ${drawn} ms, after ${waits.join(', ')}`);
  if (waits.length > WAITS_MAX) faults.push(`${waits.length} requests, one after the other`);
  if (kilobytes > KILOBYTES_MAX) faults.push(`${kilobytes} kB`);
  if (drawn > DRAWN_MS_MAX) faults.push(`ready ${drawn} ms after the last answer`);
  for (const colorScheme of SCHEMES) {
    await page.emulateMedia({ colorScheme });
    for (const [size, viewport] of Object.entries({ wide: WIDE, narrow: NARROW })) {
      await page.setViewportSize(viewport);
      await ready(page);
      // Charts take their new width a moment later.
      await expect(async () => expect(await layoutFaults(page)).toEqual([]))
        .toPass({ timeout: 2_000 })
        .catch(async () =>
          faults.push(...(await layoutFaults(page)).map((fault) => `${size}: ${fault}`)),
        );
      await page.screenshot({ path: join(folder, `${name}-${size}-${colorScheme}.png`) });
      const { violations } = await new AxeBuilder({ page }).analyze();
      for (const { id, nodes } of violations)
        for (const { html } of nodes) faults.push(`${size}, ${colorScheme}: ${id}: ${html}`);
    }
  }
  return [...new Set(faults)].map((fault) => `${path}: ${fault}`);
}

test('all pages are looked at', async ({ signedIn: page }) => {
  test.skip(folder === '', 'only for people who look at the pictures');
  test.setTimeout(3_600_000);
  writeFileSync(join(folder, 'times.txt'), '');
  await fill();
  await page.addInitScript(noteReady);
  const all: string[] = [];
  for (const path of [...PAGES, ...MORE]) all.push(...(await look(page, path)));
  writeFileSync(join(folder, 'faults.txt'), `${all.join('\n')}\n`);
});

/** Makes a collection of so many thousand documents. */
async function makeCollection(name: string, thousands: number) {
  await ask('POST', '/admin/collections', { name });
  for (let batch = 0; batch < thousands; batch += 1) {
    const documents = Array.from({ length: 1_000 }, (_, n) => ({ title: `${batch}.${n}`, n }));
    await (await ask('POST', `/api/${name}`, documents)).arrayBuffer();
  }
}

/** The median of five times until a page is ready, in milliseconds. */
async function openingTime(page: Page, path: string): Promise<number> {
  const times: number[] = [];
  while (times.length < 5) {
    await page.goto(pages() + path);
    await ready(page);
    times.push(await page.evaluate(() => Math.round(window.readyAt ?? performance.now())));
  }
  return times.toSorted((a, b) => a - b)[2] ?? 0;
}

test('a million documents open like a thousand', async ({ signedIn: page }) => {
  test.skip(folder === '', 'only for people who look at the times');
  test.setTimeout(3_600_000);
  await makeCollection('small', 1);
  await makeCollection('large', 1_000);
  await page.addInitScript(noteReady);
  for (const path of ['/collections/NAME', '/collections/NAME?tab=fields']) {
    const small = await openingTime(page, path.replace('NAME', 'small'));
    const large = await openingTime(page, path.replace('NAME', 'large'));
    const line = `${path}: ready after ${small} ms, with a million documents ${large} ms`;
    noteTime(line);
    if (large > small + DRAWN_MS_MAX) appendFileSync(join(folder, 'faults.txt'), `${line}\n`);
  }
});
