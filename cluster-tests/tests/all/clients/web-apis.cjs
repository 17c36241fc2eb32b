// The Web APIs and the host's built-ins give Node.js's results. Each `probe` function runs twice, in
// the runtime and in Node.js, so it uses nothing from this file.
const assert = require('node:assert/strict');
const { generateKeyPairSync } = require('node:crypto');
const zlib = require('node:zlib');
const { listening, returned } = require('./probe.cjs');

async function probeBodies() {
  const attempt = async (call) => call().catch((error) => error.name);
  const form = new FormData();
  form.append('a "b"', 'line\none');
  form.append(
    'file',
    new Blob([new Uint8Array([0, 13, 10, 45, 45, 255])], { type: 'image/png' }),
    'é.png',
  );
  const parsed = await new Response(form).formData();
  const file = parsed.get('file');
  const original = new Response('twice', {
    status: 201,
    headers: [
      ['set-cookie', 'a=1'],
      ['Set-Cookie', 'b=2'],
      ['x', ' 1 '],
      ['X', '2'],
    ],
  });
  const copy = original.clone();
  const rewrapped = new Response(original.body, original);
  const reader = new Response('byob').body.getReader({ mode: 'byob' });
  const failing = new ReadableStream({ pull: (to) => to.error(new RangeError('no more')) });
  const request = new Request('http://a.test/b', {
    method: 'post',
    body: new URLSearchParams({ a: 'é' }),
  });
  return [
    [parsed.get('a "b"'), file.name, file.type, [...(await file.bytes())]],
    [
      await copy.text(),
      await rewrapped.text(),
      original.bodyUsed,
      await attempt(() => original.text()),
      [...rewrapped.headers],
    ],
    [...(await reader.read(new Uint8Array(3))).value],
    await attempt(() => new Response(failing).text()),
    await new Response(new Uint8Array([0xef, 0xbb, 0xbf, 0x61, 0xe9])).text(),
    [
      request.method,
      [...(await new Request(request).formData())],
      request.bodyUsed,
      request.signal.aborted,
    ],
    await attempt(async () => new Headers({ a: 'b\nc' })),
    await (await fetch('data:text/plain;base64,aGk=')).text(),
  ];
}

async function probeFetch({ url }) {
  const attempt = async (call) => call().catch((error) => error.name);
  const found = [];
  for (const encoding of ['gzip', 'br', 'deflate'])
    found.push((await (await fetch(`${url}/${encoding}`)).text()).length);
  const large = new Uint8Array(300_000).fill(97);
  for (const body of [large, new Blob([large]).stream()]) {
    found.push(
      await (await fetch(`${url}/length`, { method: 'POST', body, duplex: 'half' })).text(),
    );
  }
  found.push(await attempt(() => fetch(`${url}/never`, { signal: AbortSignal.timeout(20) })));
  const upload = new AbortController();
  const options = {
    method: 'POST',
    body: new Blob([large]).stream(),
    duplex: 'half',
    signal: upload.signal,
  };
  const uploading = attempt(() => fetch(`${url}/never`, options));
  upload.abort();
  found.push(await uploading);
  const controller = new AbortController();
  const half = await fetch(`${url}/half`, { signal: controller.signal });
  controller.abort();
  found.push(await attempt(() => half.text()));
  found.push(await attempt(async () => (await fetch(`${url}/cut`)).text()));
  return found;
}

async function probeCodecs(_, load) {
  const { gunzipSync, gzipSync, inflateSync, deflateSync, unzipSync, createGzip } =
    load('node:zlib');
  const attempt = async (call) => call().catch(() => 'throws');
  const text = 'Ærø 😀 '.repeat(40_000);
  const pipe = (bytes, stream) =>
    new Response(new Blob([bytes]).stream().pipeThrough(stream)).bytes();
  const packed = await pipe(text, new CompressionStream('gzip'));
  const streamed = Buffer.concat(await Array.fromAsync(createGzip().end(text)));
  const texts = [
    gunzipSync(packed),
    unzipSync(streamed),
    inflateSync(deflateSync(text)),
    await pipe(gzipSync(text), new DecompressionStream('gzip')),
  ];
  const target = Buffer.alloc(5);
  return [
    texts.map((bytes) => Buffer.from(bytes).toString() === text),
    await attempt(async () => gunzipSync(packed.subarray(0, 100))),
    await attempt(() => pipe(packed.subarray(0, 100), new DecompressionStream('gzip'))),
    ['hex', 'base64', 'base64url', 'latin1', 'utf16le'].map((name) => [
      Buffer.from('ÿ>?~ж').toString(name, 1),
      [...Buffer.from('4a-_ 6b=c', name)],
    ]),
    [target.write('aж😀', 1), [...target]],
    ['Ærø 1 😀', 'é'].map((it) => [
      it.match(new RegExp(String.raw`[\p{${'L'}}_]+|\p{Emoji_Presentation}`, 'gu')),
      it.split(/ /),
    ]),
    [/a/.constructor === RegExp, new (class extends RegExp {})('a') instanceof RegExp],
    new URLPattern({ pathname: '/a/:id' }).exec('http://b.test/a/7').pathname.groups.id,
  ];
}

async function probeKeys({ rsa, ec }) {
  const { subtle } = crypto;
  const hex = (bytes) => Buffer.from(bytes).toString('hex');
  const data = new TextEncoder().encode('data');
  const { d, p, q, dp, dq, qi, ...rsaPublic } = rsa;
  const found = [];
  for (const [algorithm, privateJwk, publicJwk] of [
    [{ name: 'RSA-PSS', hash: 'SHA-256', saltLength: 20 }, rsa, rsaPublic],
    [
      { name: 'ECDSA', hash: 'SHA-384', namedCurve: 'P-256' },
      ec,
      { ...ec, d: undefined, ext: undefined },
    ],
  ]) {
    const signature = await subtle.sign(
      algorithm,
      await subtle.importKey('jwk', privateJwk, algorithm, false, ['sign']),
      data,
    );
    const key = await subtle.importKey('jwk', publicJwk, algorithm, true, ['verify']);
    found.push(
      await subtle.verify(algorithm, key, signature, data),
      await subtle.verify(algorithm, key, signature, data.subarray(1)),
    );
    found.push(hex(await subtle.exportKey('spki', key)));
  }
  const pkcs1 = { name: 'RSASSA-PKCS1-v1_5', hash: 'SHA-512' };
  found.push(
    hex(await subtle.sign(pkcs1, await subtle.importKey('jwk', rsa, pkcs1, false, ['sign']), data)),
  );
  const oaep = {
    name: 'RSA-OAEP',
    hash: 'SHA-256',
    modulusLength: 1024,
    publicExponent: new Uint8Array([1, 0, 1]),
  };
  const pair = await subtle.generateKey(oaep, false, ['encrypt', 'decrypt']);
  found.push(
    hex(
      await subtle.decrypt(oaep, pair.privateKey, await subtle.encrypt(oaep, pair.publicKey, data)),
    ),
  );
  const block = new Uint8Array(16).fill(255);
  for (const algorithm of [
    { name: 'AES-GCM', iv: block },
    { name: 'AES-CBC', iv: block },
    { name: 'AES-CTR', counter: block, length: 8 },
  ]) {
    const key = await subtle.importKey('raw', new Uint8Array(24), algorithm, false, [
      'encrypt',
      'decrypt',
    ]);
    const sealed = await subtle.encrypt(algorithm, key, new Uint8Array(40));
    found.push(hex(sealed), hex(await subtle.decrypt(algorithm, key, sealed)));
  }
  return found;
}

async function serveFixtures(request, response) {
  const name = request.url.slice(1);
  const compress = { gzip: zlib.gzipSync, br: zlib.brotliCompressSync, deflate: zlib.deflateSync }[
    name
  ];
  const body = Buffer.concat(await Array.fromAsync(request).catch(() => []));
  if (compress)
    response.writeHead(200, { 'content-encoding': name }).end(compress('a'.repeat(500_000)));
  if (name === 'length')
    response.end(`${request.headers['content-length']} ${request.headers.accept} ${body.length}`);
  if (name === 'half') response.write('half');
  if (name === 'cut') response.write('half', () => response.destroy());
}

exports.check = async () => {
  const given = {
    url: await listening(serveFixtures),
    rsa: generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' }),
    ec: generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export({ format: 'jwk' }),
  };
  for (const probe of [probeBodies, probeFetch, probeCodecs, probeKeys]) {
    const found = await returned(
      `return (${probe})(${JSON.stringify(given)}, process.getBuiltinModule)`,
    );
    assert.deepEqual(found, await probe(given, require));
  }
};
