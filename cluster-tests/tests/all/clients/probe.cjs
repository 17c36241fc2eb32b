// Deploys JavaScript to the first node, and calls it.
const assert = require('node:assert/strict');
const { once } = require('node:events');
const http = require('node:http');
const { setTimeout: sleep } = require('node:timers/promises');

const [node] = process.env.NODES.split(',');
let count = 0;

async function sendAsAdmin(method, path, type, body) {
  const headers = { authorization: `Bearer ${process.env.SERVICE_KEY}`, 'content-type': type };
  const response = await fetch(`${node}/admin/functions/${path}`, { method, headers, body });
  const result = await response.json();
  assert.ok(response.ok, result.detail);
  return result;
}

async function waitUntil(what, condition) {
  for (const end = Date.now() + 60_000; !(await condition()); await sleep(50)) {
    assert.ok(Date.now() < end, `timed out waiting for ${what}`);
  }
}

/** Deploys `code` as a new public function. */
async function deploy(code, settings = {}) {
  count += 1;
  const name = `probe-${process.pid}-${count}`;
  await sendAsAdmin('PUT', name, 'text/javascript', code);
  await sendAsAdmin(
    'PATCH',
    name,
    'application/json',
    JSON.stringify({ access: 'public', ...settings }),
  );
  const readLog = async () =>
    (await sendAsAdmin('GET', `${name}/logs`, '')).items.map((line) => line.text).join('\n');
  return {
    call: (path = '', options = {}) => fetch(`${node}/functions/v1/${name}${path}`, options),
    waitForLog: (pattern) =>
      waitUntil(`${pattern} in the log`, async () => pattern.test(await readLog())),
  };
}

/** The JSON that a function responds with. */
async function called(code, env = {}) {
  const response = await (await deploy(code, { env })).call();
  const text = await response.text();
  assert.equal(response.status, 200, text);
  return JSON.parse(text);
}

/** What a handler with these lines returns. */
const returned = (lines, env) =>
  called(
    `Deno.serve(() => (async () => {${lines}})()
      .then((result) => Response.json(result), (error) => new Response(error + error.stack, { status: 500 })))`,
    env,
  );

/** Starts a server on loopback, and returns its URL. */
async function listening(listener) {
  const server = http.createServer(listener).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return `http://127.0.0.1:${server.address().port}`;
}

module.exports = { called, deploy, listening, returned, waitUntil };
