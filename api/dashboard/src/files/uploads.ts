/**
 * Uploads of this tab. They go on while other pages are shown, a few at a time. Long files are sent
 * in pieces (TUS): after an interruption, also of the node, they go on where they were.
 */
import { useSyncExternalStore } from 'react';
import { nodeAddress } from '../api/members';
import { client } from '../api/queries';
import { currentKey } from '../api/session';
import { type NewFile, upload } from './files';

const RUNNING_MAX = 3;
/** Longer files are sent in pieces of this size. */
const PIECE_BYTES = 6 * 1024 * 1024;
/** Between two readings of a folder into which many files are uploaded. */
const SHOW_PAUSE_MS = 2_000;
const RETRY_MS = [0, 500, 1_000, 2_000, 5_000, 10_000, 20_000];

export interface Upload {
  id: number;
  bucket: string;
  name: string;
  size: number;
  sent: number;
  state: 'waiting' | 'running' | 'done' | 'failed';
  error?: string;
}

interface Job {
  file: NewFile;
  stop?: () => void;
}

let all: Upload[] = [];
const jobs = new Map<number, Job>();
const listeners = new Set<() => void>();
let last = 0;

function change(id: number, to: Partial<Upload>): void {
  all = all.map((one) => (one.id === id ? { ...one, ...to } : one));
  for (const listener of listeners) listener();
}

export function useUploads(): Upload[] {
  return useSyncExternalStore(
    (listener) => {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    () => all,
  );
}

export function add(bucket: string, files: NewFile[]): void {
  for (const file of files) {
    last += 1;
    jobs.set(last, { file });
    const { name, content } = file;
    all = [...all, { id: last, bucket, name, size: content.size, sent: 0, state: 'waiting' }];
  }
  next();
}

/** Ends an upload and takes it off the list. */
export function drop(id: number): void {
  jobs.get(id)?.stop?.();
  jobs.delete(id);
  all = all.filter((one) => one.id !== id);
  next();
}

/** Begins a failed upload again, where it was. */
export function retry(id: number): void {
  change(id, { state: 'waiting' });
  next();
}

export function clear(): void {
  for (const one of all.filter(({ state }) => state === 'done')) jobs.delete(one.id);
  all = all.filter(({ state }) => state !== 'done');
  for (const listener of listeners) listener();
}

function next(): void {
  const running = all.filter(({ state }) => state === 'running').length;
  for (const one of all.filter(({ state }) => state === 'waiting').slice(0, RUNNING_MAX - running))
    void run(one);
  for (const listener of listeners) listener();
}

let shownAt = 0;

/** Has pages read files again: now and then while many arrive, and at the end. */
function showNew(): void {
  const busy = all.some(({ state }) => state === 'waiting' || state === 'running');
  if (busy && Date.now() < shownAt + SHOW_PAUSE_MS) return;
  shownAt = Date.now();
  void client.invalidateQueries({ queryKey: ['files'] });
}

async function run(one: Upload): Promise<void> {
  const job = jobs.get(one.id);
  if (!job) return;
  change(one.id, { state: 'running' });
  try {
    await (one.size > PIECE_BYTES ? inPieces(one, job) : whole(one, job));
    change(one.id, { state: 'done', sent: one.size });
    showNew();
  } catch (error) {
    change(one.id, {
      state: 'failed',
      error: error instanceof Error ? error.message : String(error),
    });
  }
  next();
}

async function whole({ bucket }: Upload, job: Job): Promise<void> {
  const stop = new AbortController();
  job.stop = () => stop.abort();
  await upload(bucket, job.file, stop.signal);
}

async function inPieces({ id, bucket }: Upload, job: Job): Promise<void> {
  const tus = await import('tus-js-client');
  const { name, content, replaces } = job.file;
  await new Promise<void>((resolve, reject) => {
    const upload = new tus.Upload(content, {
      endpoint: `${nodeAddress()}/storage/v1/upload/resumable`,
      retryDelays: RETRY_MS,
      headers: { 'x-upsert': String(replaces) },
      // The same file under another name is another upload.
      fingerprint: async () =>
        JSON.stringify([bucket, name, replaces, content.size, content.lastModified]),
      uploadDataDuringCreation: true,
      removeFingerprintOnSuccess: true,
      chunkSize: PIECE_BYTES,
      metadata: {
        bucketName: bucket,
        objectName: name,
        contentType: content.type || 'application/octet-stream',
      },
      onBeforeRequest: async (request) => {
        request.setHeader('Authorization', `Bearer ${await currentKey()}`);
      },
      onProgress: (sent) => change(id, { sent }),
      onError: reject,
      onSuccess: () => resolve(),
    });
    job.stop = () => {
      void upload.abort(true).catch(() => undefined);
      reject(new Error('Stopped'));
    };
    upload.findPreviousUploads().then(([previous]) => {
      if (previous) upload.resumeFromPreviousUpload(previous);
      upload.start();
    }, reject);
  });
}
