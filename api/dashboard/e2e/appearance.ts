/** Checks the layout and accessibility of what a page shows now. */
import { join } from 'node:path';
import type { Page } from '@playwright/test';
import { accessibilityScan } from './accessibility';
import { layoutFaults } from './layout';
import { expect } from './user';

export const SCREENSHOTS = process.env.AERODB_PICTURES ?? '';
export const WIDE = { width: 1440, height: 900 };
const NARROW = { width: 390, height: 844 };
const LONGEST = { timeout: 60_000 };

export async function waitUntilReady(page: Page) {
  await expect(page.getByRole('heading', { level: 1 })).toBeVisible(LONGEST);
  await expect(page.getByRole('main')).toHaveAttribute('aria-busy', 'false', LONGEST);
}

/** With AERODB_PICTURES, it covers both themes at two widths, and saves a screenshot of each. */
export async function listFaults(page: Page, name: string): Promise<string[]> {
  const faults: string[] = [];
  const variants = (['dark', 'light'] as const).flatMap((colorScheme) => [
    { colorScheme, size: 'narrow', viewport: NARROW },
    { colorScheme, size: 'wide', viewport: WIDE },
  ]);
  for (const { colorScheme, size, viewport } of SCREENSHOTS ? variants : variants.slice(-1)) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(viewport);
    await waitUntilReady(page);
    // Charts take their new width a moment later.
    await expect(async () => expect(await layoutFaults(page)).toEqual([]))
      .toPass({ timeout: 2_000 })
      .catch(async () =>
        faults.push(...(await layoutFaults(page)).map((fault) => `${size}: ${fault}`)),
      );
    if (SCREENSHOTS)
      await page.screenshot({ path: join(SCREENSHOTS, `${name}-${size}-${colorScheme}.png`) });
    const { violations } = await accessibilityScan(page).analyze();
    for (const { id, nodes } of violations)
      for (const { html } of nodes) faults.push(`${size}, ${colorScheme}: ${id}: ${html}`);
  }
  return faults;
}
