/**
 * Looks at every page: pictures of both themes and two widths go to the folder AERODB_PICTURES, and
 * all faults that can be measured are listed in `faults.txt`, and the times in `times.txt`.
 * `deploy/build-steps/dashboard pages FOLDER` runs it.
 */
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from '@playwright/test';
import { listFaults, SCREENSHOTS, WIDE, waitUntilReady } from './appearance';
import { PAGES } from './pages';
import { fill } from './samples';
import { ask, pages, test } from './user';

/** What a page may need: requests that wait for one another, bytes, and time after the last answer. */
const WAITS_MAX = 3;
const KILOBYTES_MAX = 300;
const DRAWN_MS_MAX = 300;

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

const noteTime = (line: string) => appendFileSync(join(SCREENSHOTS, 'times.txt'), `${line}\n`);

async function look(page: Page, path: string): Promise<string[]> {
  const faults: string[] = [];
  const name = path.replaceAll(/[^A-Za-z0-9]+/g, '-').slice(1, 80) || 'home';
  await page.setViewportSize(WIDE);
  await page.emulateMedia({ reducedMotion: 'reduce', colorScheme: 'light' });
  await page.goto(pages() + path);
  await waitUntilReady(page);
  const { waits, kilobytes, drawn } = await cost(page);
  noteTime(`${path}: ${kilobytes} kB, drawn in ${drawn} ms, after ${waits.join(', ')}`);
  if (waits.length > WAITS_MAX) faults.push(`${waits.length} requests, one after the other`);
  if (kilobytes > KILOBYTES_MAX) faults.push(`${kilobytes} kB`);
  if (drawn > DRAWN_MS_MAX) faults.push(`ready ${drawn} ms after the last answer`);
  // Screenshots take most of the time.
  if (!process.env.AERODB_TIMES_ONLY) faults.push(...(await listFaults(page, name)));
  return [...new Set(faults)].map((fault) => `${path}: ${fault}`);
}

test('all pages are looked at', async ({ signedIn: page }) => {
  test.skip(SCREENSHOTS === '', 'only for people who look at the pictures');
  test.setTimeout(3_600_000);
  writeFileSync(join(SCREENSHOTS, 'times.txt'), '');
  await fill();
  await page.addInitScript(noteReady);
  const all: string[] = [];
  for (const path of [...PAGES, ...MORE]) all.push(...(await look(page, path)));
  writeFileSync(join(SCREENSHOTS, 'faults.txt'), `${all.join('\n')}\n`);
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
    await waitUntilReady(page);
    times.push(await page.evaluate(() => Math.round(window.readyAt ?? performance.now())));
  }
  return times.toSorted((a, b) => a - b)[2] ?? 0;
}

test('a million documents open like a thousand', async ({ signedIn: page }) => {
  test.skip(SCREENSHOTS === '', 'only for people who look at the times');
  test.setTimeout(3_600_000);
  await makeCollection('small', 1);
  await makeCollection('large', 1_000);
  await page.addInitScript(noteReady);
  for (const path of ['/collections/NAME', '/collections/NAME?tab=fields']) {
    const small = await openingTime(page, path.replace('NAME', 'small'));
    const large = await openingTime(page, path.replace('NAME', 'large'));
    const line = `${path}: ready after ${small} ms, with a million documents ${large} ms`;
    noteTime(line);
    if (large > small + DRAWN_MS_MAX) appendFileSync(join(SCREENSHOTS, 'faults.txt'), `${line}\n`);
  }
});
