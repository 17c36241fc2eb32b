import { expect, test } from 'vitest';
import { chooseShortener } from './shortIds';

test.each([
  [
    ['01a2b05a-d63f-7000-8000-5d2c11aa90fe', '01a2b05a-d63f-7000-8000-0c4be7731d02'],
    ['…5d2c11aa90fe', '…0c4be7731d02'],
  ],
  [
    ['tenant/acme/orders/1001/line-items/all', 'tenant/acme/orders/2002/line-items/all'],
    ['…1001/line-it…', '…2002/line-it…'],
  ],
  [
    ['how-to-bake-sourdough-bread', 'why-cats-sleep-all-day-long'],
    ['how-to-bake-…', 'why-cats-sle…'],
  ],
  [
    ['short', 'invoice-2026-december-01', 'invoice-2026-december-02'],
    ['short', '…-december-01', '…-december-02'],
  ],
  [['a-single-long-identifier'], ['a-single-lon…']],
])('%j are shown as %j', (ids, shown) => {
  expect(ids.map(chooseShortener(ids))).toEqual(shown);
});
