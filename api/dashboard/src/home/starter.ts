/** Small apps to begin with. They run as they are: address, key and collection are filled in. */
import { ZipArchive } from '../ui/zip';

/** A file of an app. */
export interface StarterFile {
  path: string;
  text: string;
}

export const FRAMEWORKS = ['React', 'Vue', 'Plain HTML'] as const;
export type Framework = (typeof FRAMEWORKS)[number];

export interface Connection {
  address: string;
  /** Publishable: it stands in the page. */
  key: string;
  collection: string;
}

const SUPABASE = '^2.109.0';

/** A literal of JavaScript that may also stand within a page. */
const literal = (text: string): string => {
  const quoted = JSON.stringify(text).slice(1, -1).replaceAll("'", "\\'").replaceAll('\\"', '"');
  return `'${quoted.replaceAll('<', '\\u003c')}'`;
};

const page = (script: string) => `<!doctype html>
<html lang="en">
  <head>
    <meta charset="utf-8">
    <meta name="viewport" content="width=device-width">
    <title>My app</title>
  </head>
  <body>
    <div id="app"></div>
    <script type="module" src="${script}"></script>
  </body>
</html>
`;

function manifest(name: string, dependencies: object, devDependencies: object): string {
  const scripts = { dev: 'vite', build: 'vite build' };
  const content = { name, private: true, type: 'module', scripts, dependencies, devDependencies };
  return `${JSON.stringify(content, null, 2)}\n`;
}

const client = ({
  address,
  key,
}: Connection) => `import { createClient } from '@supabase/supabase-js';

// A publishable key is safe to expose. Policies control what it can access.
export const db = createClient(
  ${literal(address)},
  ${literal(key)},
);
`;

const changes = (collection: string) => `{ event: '*', schema: 'public', table: ${collection} }`;

const react = ({ collection }: Connection) => `import { useEffect, useState } from 'react';
import { createRoot } from 'react-dom/client';
import { db } from './db.js';

const collection = ${literal(collection)};

function App() {
  const [documents, setDocuments] = useState([]);
  const [problem, setProblem] = useState('');

  useEffect(() => {
    async function load() {
      const { data, error } = await db.from(collection).select().limit(20);
      setDocuments(data ?? []);
      setProblem(error?.message ?? '');
    }
    load();
    // Reload whenever a document changes.
    const channel = db.channel('app').on('postgres_changes', ${changes('collection')}, load);
    channel.subscribe();
    return () => db.removeChannel(channel);
  }, []);

  return (
    <>
      <h1>{collection}</h1>
      {problem && <p role="alert">{problem}</p>}
      <ul>
        {documents.map((document) => (
          <li key={document.id}>{JSON.stringify(document)}</li>
        ))}
      </ul>
    </>
  );
}

createRoot(document.getElementById('app')).render(<App />);
`;

const vue = ({ collection }: Connection) => `<script setup>
import { onMounted, onUnmounted, ref } from 'vue';
import { db } from './db.js';

const collection = ${literal(collection)};
const documents = ref([]);
const problem = ref('');

async function load() {
  const { data, error } = await db.from(collection).select().limit(20);
  documents.value = data ?? [];
  problem.value = error?.message ?? '';
}

// Reload whenever a document changes.
const channel = db.channel('app').on('postgres_changes', ${changes('collection')}, load);
onMounted(() => {
  load();
  channel.subscribe();
});
onUnmounted(() => db.removeChannel(channel));
</script>

<template>
  <h1>{{ collection }}</h1>
  <p v-if="problem" role="alert">{{ problem }}</p>
  <ul>
    <li v-for="document in documents" :key="document.id">{{ JSON.stringify(document) }}</li>
  </ul>
</template>
`;

const plain = ({ address, key, collection }: Connection) => `<!doctype html>
<html lang="en">
  <head>
    <meta charset="utf-8">
    <meta name="viewport" content="width=device-width">
    <title>My app</title>
  </head>
  <body>
    <h1></h1>
    <p role="alert"></p>
    <ul></ul>
    <script type="module">
      const address = ${literal(address)};
      // A publishable key is safe to expose. Policies control what it can access.
      const key = ${literal(key)};
      const collection = ${literal(collection)};

      document.querySelector('h1').textContent = collection;
      const path = '/rest/v1/' + encodeURIComponent(collection) + '?limit=20';
      const response = await fetch(address + path, { headers: { apikey: key } });
      const answer = await response.json();
      if (response.ok) {
        for (const found of answer) {
          const item = document.createElement('li');
          item.textContent = JSON.stringify(found);
          document.querySelector('ul').append(item);
        }
      } else {
        document.querySelector('[role=alert]').textContent = answer.message;
      }
    </script>
  </body>
</html>
`;

const config = (name: string, plugin: string) => `import ${name} from '${plugin}';
import { defineConfig } from 'vite';

export default defineConfig({ plugins: [${name}()] });
`;

/** The files of an app, the one to look at first. */
export function starter(framework: Framework, connection: Connection): StarterFile[] {
  if (framework === 'Plain HTML') return [{ path: 'index.html', text: plain(connection) }];
  const database = { path: 'src/db.js', text: client(connection) };
  if (framework === 'React') {
    const packages = {
      '@supabase/supabase-js': SUPABASE,
      react: '^19.0.0',
      'react-dom': '^19.0.0',
    };
    const tools = { '@vitejs/plugin-react': '^6.0.0', vite: '^8.0.0' };
    return [
      { path: 'src/main.jsx', text: react(connection) },
      database,
      { path: 'index.html', text: page('/src/main.jsx') },
      { path: 'vite.config.js', text: config('react', '@vitejs/plugin-react') },
      { path: 'package.json', text: manifest('my-app', packages, tools) },
    ];
  }
  const packages = { '@supabase/supabase-js': SUPABASE, vue: '^3.5.0' };
  const tools = { '@vitejs/plugin-vue': '^6.0.0', vite: '^8.0.0' };
  const mount = `import { createApp } from 'vue';
import App from './App.vue';

createApp(App).mount('#app');
`;
  return [
    { path: 'src/App.vue', text: vue(connection) },
    database,
    { path: 'src/main.js', text: mount },
    { path: 'index.html', text: page('/src/main.js') },
    { path: 'vite.config.js', text: config('vue', '@vitejs/plugin-vue') },
    { path: 'package.json', text: manifest('my-app', packages, tools) },
  ];
}

/** The name of the folder that holds an app. */
export const folder = (framework: Framework): string =>
  `my-app-${framework.toLowerCase().replaceAll(' ', '-')}`;

/** The files in a folder, as one download. */
export async function archive(framework: Framework, files: StarterFile[]): Promise<Blob> {
  const zip = new ZipArchive();
  for (const { path, text } of files)
    await zip.add(`${folder(framework)}/${path}`, new Blob([text]));
  return zip.end();
}

/** Commands that write the files and start the app. */
export function commands(framework: Framework, files: StarterFile[]): string {
  const root = folder(framework);
  const nested = files.some(({ path }) => path.startsWith('src/'));
  return [
    `mkdir -p ${root}${nested ? '/src' : ''} && cd ${root}`,
    ...files.map(({ path, text }) => `cat > ${path} <<'END_OF_FILE'\n${text}END_OF_FILE`),
    nested ? 'npm install && npm run dev' : 'xdg-open index.html || open index.html',
  ].join('\n');
}
