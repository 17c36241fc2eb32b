import { expect, test } from 'vitest';
import { findLeaderChanges } from './leaderChanges';

/** Each word is a node, with one digit per step, or `-` for a missing sample. */
const parseHistory = (nodes: string) => ({
  from: new Date(0).toISOString(),
  step_seconds: 10,
  series: nodes.split(' ').map((steps, node) => ({
    labels: { node: String(node) },
    values: [...steps].map((digit) => (digit === '-' ? null : Number(digit))),
  })),
});

test.each([
  ['the first election', '-011', '-011', []],
  ['a promotion that one node sees late', '1222 1122', '1111 1111', [20]],
  ['an election that takes two attempts', '1233', '1011', [30]],
  ['an isolated candidate', '1111 1234', '1111 1000', []],
  ['a restart of all nodes', '1--2', '1--1', [40]],
])('leader changes during %s', (_, terms, quorums, expected) => {
  const marks = findLeaderChanges(parseHistory(terms), parseHistory(quorums));
  expect(marks.map(({ time }) => time)).toEqual(expected);
});
