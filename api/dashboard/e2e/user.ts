/** A signed-in page, and the API beside it. */
import { createHmac } from 'node:crypto';
import { test as base, expect, type Page } from '@playwright/test';

export const api = () => process.env.AERODB_URL ?? '';
/** Where the pages come from: the cluster, or a development server in front of it. */
export const pages = () => `${process.env.AERODB_PAGES ?? api()}/_`;

export async function ask(method: string, path: string, body?: unknown): Promise<Response> {
  const headers = {
    Authorization: `Bearer ${process.env.AERODB_TOKEN}`,
    'Content-Type': 'application/json',
  };
  const init = body === undefined ? {} : { body: JSON.stringify(body) };
  const response = await fetch(api() + path, { method, headers, ...init });
  expect(response.ok, `${method} ${path}: ${response.status}`).toBe(true);
  return response;
}

export interface Topology {
  leader: number;
  nodes: { id: number; http_addr: string }[];
}

export const cluster = async () => (await (await ask('GET', '/cluster')).json()) as Topology;

/** Errors of the page, violations of its security policy among them, fail the test. */
export function watch(page: Page): string[] {
  const errors: string[] = [];
  page.on('pageerror', (error) => errors.push(String(error)));
  page.on('console', (message) => {
    // Answers such as 503 while there is no leader are shown by the page.
    const known = /Failed to load resource/.test(message.text());
    if (message.type() === 'error' && !known) errors.push(message.text());
  });
  page.on('request', (request) => {
    const { hostname, protocol } = new URL(request.url());
    const local = hostname === '127.0.0.1' || protocol === 'data:' || protocol === 'blob:';
    if (!local) errors.push(`a request left the node: ${request.url()}`);
  });
  return errors;
}

/** What an authenticator app shows for this secret, so many codes ahead of now. */
export function totp(secret: string, ahead = 0): string {
  const bits = [...secret]
    .map((letter) => 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567'.indexOf(letter))
    .map((value) => value.toString(2).padStart(5, '0'))
    .join('');
  const key = Buffer.from((bits.match(/.{8}/g) ?? []).map((byte) => Number.parseInt(byte, 2)));
  const step = Buffer.alloc(8);
  step.writeBigUInt64BE(BigInt(Math.floor(Date.now() / 30_000) + ahead));
  const hash = createHmac('sha1', key).update(step).digest();
  const number = hash.readUInt32BE((hash.at(-1) ?? 0) & 15) & 0x7fffffff;
  return String(number % 1_000_000).padStart(6, '0');
}

export async function signInAsAdmin(page: Page, email: string, password: string, home = pages()) {
  await page.goto(`${home}/`);
  await page.getByText('Admin account').click();
  await page.getByRole('textbox', { name: 'Email' }).fill(email);
  await page.getByRole('textbox', { name: 'Password' }).fill(password);
  await page.getByRole('button', { name: 'Sign in' }).click();
}

export const test = base.extend<{ signedIn: Page }>({
  signedIn: async ({ page, context }, use) => {
    const errors = watch(page);
    const secret = process.env.AERODB_TOKEN ?? '';
    await context.addInitScript((key) => {
      // Frames with files and mails have no storage.
      if (window === window.top) sessionStorage.setItem('aerodb.key', key);
    }, secret);
    await use(page);
    expect(errors).toEqual([]);
  },
});

export { expect };
