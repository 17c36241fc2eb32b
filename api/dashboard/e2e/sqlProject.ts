/** Steps that the journeys of a SQL project share. */
import type { Page } from '@playwright/test';
import { listFaults, SCREENSHOTS } from './appearance';
import { ask, expect, pages, test } from './user';

const DEFAULT_GRANTS = 'alter database postgres set aerodb.supabase_default_grants = on';

/** Returns the rows of the last statement. New objects get Supabase's default grants. */
export async function runSql(sql: string): Promise<unknown[][]> {
  if (sql.includes('create ')) await ask('POST', '/admin/sql', { sql: DEFAULT_GRANTS });
  return (await (await ask('POST', '/admin/sql', { sql })).json()).results.at(-1).rows;
}

export async function open(page: Page, path: string, home = pages()) {
  test.setTimeout(SCREENSHOTS ? 900_000 : 180_000);
  await page.emulateMedia({ reducedMotion: 'reduce' });
  await page.goto(home + path);
}

/** Notifications can cover the controls of a dialog. */
const closeNotifications = (page: Page) =>
  page.getByLabel('Close this notification').evaluateAll((buttons: HTMLElement[]) => {
    for (const button of buttons) button.click();
  });

export async function click(page: Page, name: string) {
  await closeNotifications(page);
  await page.getByRole('button', { name, exact: true }).click();
}

export const findField = (page: Page, label: string) =>
  page.getByRole('dialog').getByLabel(label, { exact: true });

/** Submits the open dialog, and waits until it has succeeded. */
export async function submit(page: Page) {
  const dialog = page.getByRole('dialog');
  await dialog.locator('[type=submit]').click();
  await expect.poll(() => dialog.allInnerTexts(), { timeout: 30_000 }).toEqual([]);
}

export async function checkAppearance(page: Page, name: string) {
  // The pointer may rest on a control that has a tooltip.
  await page.mouse.move(0, 0);
  await closeNotifications(page);
  await expect(page.getByLabel('Close this notification')).toHaveCount(0);
  expect.soft(await listFaults(page, `sql-${name}`), name).toEqual([]);
}
