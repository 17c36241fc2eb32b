// How invocations end: limits, failures, clients that leave, and work that follows the response.
const assert = require('node:assert/strict');
const { deploy, listening, waitUntil } = require('./probe.cjs');

async function reportsBrokenStreams() {
  const probe = await deploy(`Deno.serve(() => new Response(new ReadableStream({
    pull(to) {
      if (this.isHalf) throw new RangeError("no more");
      this.isHalf = true;
      to.enqueue(new TextEncoder().encode("half"));
    },
  })))`);
  await assert.rejects(async () => (await probe.call()).text());
  await probe.waitForLog(/RangeError: no more/);
}

async function logsErrorsThatNothingCatches() {
  const probe = await deploy(`
    console.log("top level");
    Deno.serve(async () => {
      setTimeout(() => { throw new Error("in a timer") });
      (async () => { throw new Error("in a promise") })();
      setTimeout(() => {}, 60_000);
      return new Response("ok");
    })`);
  assert.equal(await (await probe.call()).text(), 'ok');
  for (const line of [
    /top level/,
    /Uncaught.*in a timer/,
    /Uncaught \(in promise\).*in a promise/,
    /before 1 of its timers/,
  ]) {
    await probe.waitForLog(line);
  }
  const stuck = await deploy('Deno.serve(() => new Promise(() => {}))');
  assert.match((await (await stuck.call()).json()).detail, /never responded/);
}

async function finishesRequestsAfterTheResponse() {
  const ports = [];
  const url = await listening((request, response) => {
    ports.push(request.socket.remotePort);
    response.end('ok');
  });
  const code = `Deno.serve(() => {
    fetch("${url}").then((first) => first.text()).then(() => setTimeout(() => fetch("${url}"), 50));
    return new Response("accepted");
  })`;
  await (await deploy(code)).call();
  await waitUntil('both requests', () => ports.length === 2);
  await (await deploy(code)).call();
  await waitUntil("the other function's requests", () => ports.length === 4);
  assert.ok(
    !ports.slice(2).some((port) => ports.slice(0, 2).includes(port)),
    'functions share a connection',
  );
}

/** The reply to the first query does not end the invocation while the second is running. */
async function finishesQueriesAfterTheResponse() {
  const probe = await deploy(`Deno.serve(async () => {
    const socket = await Deno.connect({ hostname: new URL(Deno.env.get("SUPABASE_DB_URL")).hostname, port: 5432 });
    const send = (type, text) => {
      const length = Buffer.alloc(4);
      length.writeInt32BE(text.length + 4);
      socket.write(Buffer.concat([Buffer.from(type), length, Buffer.from(text)]));
    };
    send("", "\\0\\x03\\0\\0user\\0postgres\\0database\\0postgres\\0\\0");
    send("Q", "select 1\\0");
    send("Q", "select 'second' || ' reply', pg_sleep(0.3)\\0");
    (async () => {
      for await (const bytes of socket.readable) if (Buffer.from(bytes).includes("second reply")) console.log("answered");
    })();
    return new Response("accepted");
  })`);
  assert.equal(await (await probe.call()).text(), 'accepted');
  await probe.waitForLog(/answered/);
}

async function abortsWhenTheClientLeaves() {
  const probe = await deploy(`Deno.serve(async (request) => {
    const stage = request.url.split("/").at(-1);
    const left = new Promise((resolve) => request.signal.addEventListener("abort", resolve));
    left.then(() => console.log("left " + stage));
    console.log("began " + stage);
    if (stage === "before") await left;
    return new Response(new ReadableStream({
      start: (to) => to.enqueue(new Uint8Array(stage === "writing" ? 50 << 20 : 1)),
      cancel: () => console.log("cancelled " + stage),
    }), { headers: { "content-type": "text/event-stream" } });
  })`);
  for (const stage of ['before', 'waiting', 'writing']) {
    const controller = new AbortController();
    const response = probe.call(`/${stage}`, { signal: controller.signal }).catch(() => {});
    await probe.waitForLog(new RegExp(`began ${stage}`));
    if (stage !== 'before') await response;
    controller.abort();
    await probe.waitForLog(new RegExp(`left ${stage}`));
    await probe.waitForLog(new RegExp(`cancelled ${stage}`));
  }
}

async function namesLimits() {
  const limits = {
    requests_max: 2,
    memory_bytes_max: 64 << 20,
    response_bytes_max: 100_000,
    cpu_ms_max: 60_000,
  };
  const probe = await deploy(
    `const ACTIONS = {
      async requests() { for (;;) await fetch(Deno.env.get("SUPABASE_URL") + "/health/live") },
      memory: () => new Uint8Array(100 << 20).length,
      codecs() { for (const all = []; ; ) all.push(new CompressionStream("gzip")) },
      response: () => "a".repeat(200_000),
      recursion: () => ACTIONS.recursion() + 1,
    };
    Deno.serve(async (request) => {
      const [name, mode] = request.url.split("/").slice(4);
      const running = (async () => ACTIONS[name]())();
      return new Response(await (mode === "caught" ? running.catch((error) => "caught " + error) : running));
    })`,
    { limits },
  );
  for (const [name, limit] of [
    ['requests', 'requests_max'],
    ['memory', 'memory_bytes_max'],
    ['response', 'response_bytes_max'],
  ]) {
    const problem = await (await probe.call(`/${name}`)).json();
    assert.equal(problem.code, 'function_limit', problem.detail);
    assert.ok(problem.detail.includes(`${limit} (${limits[limit]})`), problem.detail);
    await probe.waitForLog(new RegExp(limit));
  }
  for (const [name, message] of [
    ['requests', /requests_max/],
    ['memory', /out of memory/],
    ['codecs', /memory_bytes_max|out of memory/],
    ['recursion', /recursion/],
  ]) {
    const text = await (await probe.call(`/${name}/caught`)).text();
    assert.match(text, /^caught /);
    assert.match(text, message);
  }
}

async function usesTheWholeMemoryLimitForObjects() {
  const code =
    'Deno.serve(() => Response.json(Array.from({ length: 1e6 }, (_, id) => ({ id, name: "row " + id })).length))';
  const probe = await deploy(code, { limits: { cpu_ms_max: 60_000 } });
  assert.equal(await (await probe.call()).json(), 1e6);
}

async function waitsWithALargeMemory() {
  const probe = await deploy(`Deno.serve(async () => {
    const bytes = new Uint8Array(150 << 20);
    await new Promise((resolve) => setTimeout(resolve, 500));
    return Response.json(bytes.length);
  })`);
  assert.equal(await (await probe.call()).json(), 150 << 20);
}

async function servesThroughNodeHttp() {
  const probe =
    await deploy(`process.getBuiltinModule("http").createServer(async (request, response) => {
    const body = Buffer.concat(await Array.fromAsync(request));
    response.setHeader("Set-Cookie", ["a=1", "b=2"]);
    response.writeHead(201, { "x-path": request.url.replace(/^.[^/]*/, "") });
    if (body.length > 0) response.write(body);
    response.end(request.method);
  }).listen(8000)`);
  for (const options of [{ method: 'GET' }, { method: 'PUT', body: 'a'.repeat(200_000) }]) {
    const response = await probe.call('/b?c=1', options);
    assert.deepEqual(
      [response.status, response.headers.get('x-path'), response.headers.getSetCookie()],
      [201, '/b?c=1', ['a=1', 'b=2']],
    );
    assert.equal(await response.text(), `${options.body ?? ''}${options.method}`);
  }
}

async function namesPlacesOfSyntaxErrors() {
  await assert.rejects(deploy('f('), /line 1, column 3/);
  await assert.rejects(deploy('a\nlet 1\nb'), /line 2, column 5/);
}

exports.check = async () => {
  await reportsBrokenStreams();
  await logsErrorsThatNothingCatches();
  await finishesRequestsAfterTheResponse();
  await finishesQueriesAfterTheResponse();
  await abortsWhenTheClientLeaves();
  await namesLimits();
  await usesTheWholeMemoryLimitForObjects();
  await waitsWithALargeMemory();
  await servesThroughNodeHttp();
  await namesPlacesOfSyntaxErrors();
};
