/** The code that creates a supabase-js client, for every page that shows it. */
import { useQuery } from '@tanstack/react-query';
import { cluster } from '../api/queries';
import { ADDRESS } from '../api/site';
import { usePublishableKeys } from '../keys/keys';
import { listHttpUrls } from './endpoints';

/** Returns a module that defines `app`, a client that fails over between the nodes. */
export function useSupabaseClientCode(): string {
  const { data: urls = [ADDRESS] } = useQuery({
    ...cluster,
    select: ({ nodes }) => listHttpUrls(nodes, ADDRESS),
  });
  const [key] = Object.values(usePublishableKeys());
  return [
    "import { createClient } from '@supabase/supabase-js';",
    `import { anyNode } from './client.js'; // Download it from ${ADDRESS}/client.js`,
    '',
    `const urls = [${urls.map((url) => JSON.stringify(url)).join(', ')}];`,
    ...(key ? [] : ['// Create a publishable key under “API keys” and paste it here.']),
    `const key = ${JSON.stringify(key ?? 'aerodb_publishable_…')};`,
    'const any = anyNode(urls);',
    'const app = createClient(urls[0], key, { global: { fetch: any }, realtime: { transport: any } });',
  ].join('\n');
}
