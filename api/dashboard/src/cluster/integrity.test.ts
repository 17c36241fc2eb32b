import { expect, test } from 'vitest';
import type { Node } from '../api/queries';
import { describeRepairs, describeScrub } from './integrity';

const node = (integrity?: Partial<Node['integrity']>) => ({ integrity }) as Node;

test('scrubs and repairs are described with their age', () => {
  expect(describeScrub(node(), 0)).toBeUndefined();
  expect(describeScrub(node({}), 0)).toBe('never');
  expect(describeScrub(node({ is_scrubbing: true, last_scrub_ms: 1 }), 0)).toBe('running');
  const scrubbed = node({ last_scrub_ms: 1_000, last_scrub_bytes: 4e6 });
  expect(describeScrub(scrubbed, 3_000)).toBe('2 s ago, 4 MB verified');
  expect(describeRepairs(scrubbed, 3_000)).toBe('none');
  const repaired = node({ repairs: 2, last_repair_ms: 1_000, last_repair: 'log' });
  expect(describeRepairs(repaired, 3_000)).toBe('2 repairs, most recently 2 s ago: log');
});
