import { expect, test } from 'vitest';
import { formatConnectionString } from './address';

test('a connection string names a host that clients can reach and verify', () => {
  const format = (address: string | null, tls: boolean) =>
    formatConnectionString(
      [
        { address: null, tls },
        { address, tls },
      ],
      'db.example',
    );
  expect(format(null, false)).toBeUndefined();
  expect(format('127.0.0.1:5433', false)).toBe('postgresql://USER:KEY@127.0.0.1:5433/postgres');
  expect(format('[::]:5432', true)).toBe(
    'postgresql://USER:KEY@db.example:5432/postgres?sslmode=verify-full',
  );
});
