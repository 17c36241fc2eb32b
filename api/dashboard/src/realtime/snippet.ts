import type { Join } from './channel';

const literal = (value: string) => JSON.stringify(value);

/** The subscription of a page as code, after the code that creates the client. */
export function snippet(join: Join, clientCode: string): string {
  const change = [
    `event: ${literal(join.event)}`,
    "schema: 'public'",
    `table: ${literal(join.collection)}`,
    ...(join.filter ? [`filter: ${literal(join.filter)}`] : []),
  ];
  return [
    clientCode,
    `app.channel(${literal(join.topic)}${join.private ? ', { config: { private: true } }' : ''})`,
    ...(join.collection
      ? [`  .on('postgres_changes', { ${change.join(', ')} }, (change) => console.log(change))`]
      : []),
    "  .on('broadcast', { event: '*' }, (message) => console.log(message))",
    '  .subscribe();',
  ].join('\n');
}
