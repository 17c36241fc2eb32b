/** Searches by indexes that are made by clicking. */
import type { Page } from '@playwright/test';
import { ask, expect, pages, test } from './user';

const SHOPS = [
  { id: 'a', name: 'Bakery', text: 'Fresh bread', at: [10.75, 59.91], vector: [1, 0] },
  { id: 'b', name: 'Museum', text: 'Old ovens', at: [10.76, 59.92], vector: [1, 0.1] },
  { id: 'c', name: 'Garage', text: 'Tyres', at: [5.32, 60.39], vector: [0, 1] },
];

async function newIndex(page: Page, kind: string, field: string, content: string) {
  await page.getByText(kind, { exact: true }).click();
  await page.getByPlaceholder('field').click();
  await page.getByRole('option', { name: new RegExp(`^${field}`) }).click();
  await page.getByRole('button', { name: 'Create' }).click();
  await expect(page.getByRole('cell', { name: content })).toBeVisible();
}

test('indexes find words, similar documents and places', async ({ signedIn: page }) => {
  await ask('POST', '/admin/collections', { name: 'shops' });
  for (const shop of SHOPS) await ask('POST', '/api/shops', shop);
  await page.goto(`${pages()}/collections/shops?tab=indexes`);
  await newIndex(page, 'Full-text', 'text', 'full-text: text');
  await newIndex(page, 'Geospatial', 'at', 'geospatial: at');
  await newIndex(page, 'Vector', 'vector', 'vector: vector');

  await page.goto(`${pages()}/collections/shops`);
  await page.getByLabel('Filter', { exact: true }).fill('breads');
  await expect(page.getByText('Full-text search in text.')).toBeVisible();
  await expect(page.getByRole('gridcell', { name: 'Garage' })).toBeHidden();
  await page.getByRole('gridcell', { name: 'a', exact: true }).click();

  await page.getByRole('button', { name: 'Find similar' }).click();
  await expect(page.getByText('Documents most similar to Bakery are listed first.')).toBeVisible();
  const rows = page.getByRole('row');
  for (const [place, { name }] of SHOPS.entries())
    await expect(rows.nth(place + 1)).toContainText(name);
  await page.getByRole('button', { name: 'Show all', exact: true }).click();

  await page.getByRole('button', { name: 'Map' }).click();
  await expect(page.getByRole('option', { name: 'Garage' })).toBeVisible();
  await page.getByLabel('Longitude').fill('10.75');
  await page.getByLabel('Latitude').fill('59.91');
  await page.getByLabel('Radius (km)').fill('5');
  await page.getByRole('button', { name: 'Search nearby' }).click();
  await expect(page.getByRole('option', { name: 'Garage' })).toHaveCount(0);
  await page.getByRole('option', { name: 'Museum' }).click();
  await expect(page.getByRole('complementary', { name: 'Document Museum' })).toBeVisible();
});
