/** Code to begin with. */
export interface Template {
  name: string;
  title: string;
  source: string;
  /** The body of a test call. `collection` is one of the cluster. */
  body: (collection: string) => string;
}

export const TEMPLATES: Template[] = [
  {
    name: 'hello',
    title: 'Respond to an HTTP request',
    body: () => '{"name":"Ada"}',
    source: `Deno.serve(async (request) => {
  const { name = 'world' } = await request.json();
  return Response.json({ message: \`Hello, \${name}!\` });
});
`,
  },
  {
    name: 'documents',
    title: 'Read documents as the caller',
    body: (collection) => JSON.stringify({ collection }),
    source: `Deno.serve(async (request) => {
  const { collection } = await request.json();
  const url = \`\${Deno.env.get('SUPABASE_URL')}/api/\${collection}?limit=5\`;
  // The caller's own key: policies apply.
  const headers = { Authorization: request.headers.get('Authorization') ?? '' };
  const response = await fetch(url, { headers });
  return new Response(response.body, { status: response.status, headers: response.headers });
});
`,
  },
  {
    name: 'on-change',
    title: 'React to document changes',
    body: (table) =>
      JSON.stringify({ type: 'INSERT', table, record: { id: '1' }, old_record: null }),
    source: `// Add a trigger under "Triggers". A call that fails is made again.
Deno.serve(async (request) => {
  const { type, table, record } = await request.json();
  console.log(type, table, record?.id);
  return new Response(null, { status: 204 });
});
`,
  },
  {
    name: 'nightly',
    title: 'Run on a schedule',
    body: () => '',
    source: `// Add a schedule under "Triggers", such as 0 3 * * *
Deno.serve(async (request) => {
  console.log('due at', request.headers.get('ce-time') ?? new Date().toISOString());
  return new Response(null, { status: 204 });
});
`,
  },
];
