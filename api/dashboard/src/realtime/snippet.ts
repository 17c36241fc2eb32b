import type { Join } from './channel';

const literal = (value: string) => JSON.stringify(value);

/** The subscription of a page as code. Without a key it says where to get one. */
export function snippet(join: Join, origin: string, key: string | undefined): string {
  const change = [
    `event: ${literal(join.event)}`,
    "schema: 'public'",
    `table: ${literal(join.collection)}`,
    ...(join.filter ? [`filter: ${literal(join.filter)}`] : []),
  ];
  return [
    "import { createClient } from '@supabase/supabase-js';",
    '',
    ...(key ? [] : ['// Create a publishable key under “API keys” and paste it here.']),
    `const app = createClient(${literal(origin)}, ${literal(key ?? 'aerodb_publishable_…')});`,
    `app.channel(${literal(join.topic)}${join.private ? ', { config: { private: true } }' : ''})`,
    ...(join.collection
      ? [`  .on('postgres_changes', { ${change.join(', ')} }, (change) => console.log(change))`]
      : []),
    "  .on('broadcast', { event: '*' }, (message) => console.log(message))",
    '  .subscribe();',
  ].join('\n');
}
