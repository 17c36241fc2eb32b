/** Buckets and objects, by the protocol of Supabase Storage. */
import { queryOptions } from '@tanstack/react-query';
import type { Json } from '../api/json';
import { exchange, read, send, step, url } from '../api/request';
import { ADDRESS } from '../api/site';

export interface Bucket {
  id: string;
  public: boolean;
  file_size_limit: number | null;
  allowed_mime_types: string[] | null;
  quota_bytes?: number | null;
  /** The object store that has its files; null: the nodes have them. */
  store?: string | null;
  created_at: string;
}

/** A file or, without an `id`, a folder. */
export interface Entry {
  name: string;
  id: string | null;
  updated_at: string | null;
  metadata: { size: number; mimetype: string } | null;
}

/** A file that is uploaded, with the name that it gets in its bucket. */
export interface NewFile {
  name: string;
  content: File;
  /** It takes the place of a file of this name; else it is refused if there is one. */
  replaces: boolean;
}

export interface StorageUse {
  buckets: { id: string; objects: number; bytes: number }[];
  nodes: { id: number; fetches_files: boolean; chunks_missing: number }[];
}

/** What is known of one file beside its content. */
export interface FileInfo {
  size: number;
  content_type: string;
  last_modified: string;
  /** What apps have stored with it. */
  metadata: { [name: string]: Json };
}

export interface SignedUrl {
  id: string;
  bucket: string;
  name: string;
  signed_by: string;
  expires_at: string;
}

export interface S3Key {
  id: string;
  name: string;
  buckets: string[] | null;
  read_only: boolean;
  created_at: string;
}

export interface MadeS3Key {
  name: string;
  access_key_id: string;
  secret_access_key: string;
}

/** An object store of another service, without its secrets. */
export interface ObjectStore {
  name: string;
  type: string;
  /** Buckets that keep their files there. */
  buckets: number;
  bucket?: string;
  container?: string;
  endpoint?: string | null;
}

export const ROOT = '/storage/v1';
/** Entries of a folder that are listed. */
export const ENTRIES = 1_000;
/** Files that one search finds. */
const FOUND = 100;

/** A name as a part of a URL: slashes stay. */
export const steps = (name: string) => name.split('/').map(step).join('/');

export const buckets = queryOptions({
  queryKey: ['files'],
  queryFn: ({ signal }) => read<Bucket[]>(`${ROOT}/bucket`, signal),
});

export const use = queryOptions({
  queryKey: ['files', 'use'],
  queryFn: ({ signal }) => read<StorageUse>('/admin/storage', signal),
  refetchInterval: 10_000,
});

export interface Sorting {
  column: 'name' | 'updated_at';
  order: 'asc' | 'desc';
}

export const folder = (bucket: string, prefix: string, sortBy: Sorting) =>
  queryOptions({
    queryKey: ['files', bucket, prefix, sortBy],
    queryFn: ({ signal }) =>
      exchange<Entry[]>(
        'POST',
        `${ROOT}/object/list/${step(bucket)}`,
        { prefix, limit: ENTRIES, sortBy: { ...sortBy } },
        {},
        signal,
      ),
  });

export interface FoundFiles {
  objects: Entry[];
  /** Names that were looked at. */
  searched: number;
  hasNext: boolean;
  nextCursor?: string;
}

/** Files of a bucket by any part of their names. One answer covers a part of a large bucket. */
export const search = (
  bucket: string,
  text: string,
  cursor: string | null,
  signal: AbortSignal,
  limit = FOUND,
) =>
  exchange<FoundFiles>(
    'POST',
    `${ROOT}/search/${step(bucket)}`,
    { text, limit, ...(cursor === null ? {} : { cursor }) },
    {},
    signal,
  );

export const signedUrls = (bucket: string) =>
  queryOptions({
    queryKey: ['files', bucket, 'signed'],
    queryFn: async ({ signal }) =>
      (await read<{ items: SignedUrl[] }>(url('/admin/storage/signed-urls', { bucket }), signal))
        .items,
  });

export const s3Keys = queryOptions({
  queryKey: ['s3 keys'],
  queryFn: async ({ signal }) => (await read<{ items: S3Key[] }>('/admin/s3-keys', signal)).items,
});

export const objectStores = queryOptions({
  queryKey: ['object stores'],
  queryFn: async ({ signal }) =>
    (await read<{ items: ObjectStore[] }>('/admin/storage/stores', signal)).items,
});

export const putObjectStore = (name: string, body: { [name: string]: Json }) =>
  exchange('PUT', `/admin/storage/stores/${step(name)}`, body);
export const deleteObjectStore = (name: string) =>
  exchange('DELETE', `/admin/storage/stores/${step(name)}`);

export const info = (bucket: string, name: string) =>
  queryOptions({
    queryKey: ['files', bucket, 'info', name],
    queryFn: ({ signal }) =>
      exchange<FileInfo>(
        'GET',
        `${ROOT}/object/info/${step(bucket)}/${steps(name)}`,
        undefined,
        {},
        signal,
      ),
    retry: false,
  });

/** Ends all signed links to a file, or to all files of a bucket. */
export const revokeAll = (bucket: string, name?: string) =>
  send(url('/admin/storage/signed-urls', { bucket, name }), { method: 'DELETE' });

export const revoke = (id: string) =>
  send(`/admin/storage/signed-urls/${step(id)}`, { method: 'DELETE' });

export const createBucket = (body: { [name: string]: Json }) =>
  exchange('POST', `${ROOT}/bucket`, body);
export const changeBucket = (id: string, body: { [name: string]: Json }) =>
  exchange('PUT', `${ROOT}/bucket/${step(id)}`, body);
export const emptyBucket = (id: string) => exchange('POST', `${ROOT}/bucket/${step(id)}/empty`);
export const deleteBucket = (id: string) => exchange('DELETE', `${ROOT}/bucket/${step(id)}`);

/** Where everybody gets an object of a public bucket. */
export const publicLink = (bucket: string, name: string) =>
  `${ADDRESS}${ROOT}/object/public/${step(bucket)}/${steps(name)}`;

/** A link that is good for some time, whoever has it. */
export async function signedLink(bucket: string, name: string, seconds: number): Promise<string> {
  const path = `${ROOT}/object/sign/${step(bucket)}/${steps(name)}`;
  const { signedURL } = await exchange<{ signedURL: string }>('POST', path, { expiresIn: seconds });
  // The answer has the name as it is, which a URL cannot.
  return `${ADDRESS}${path}${signedURL.slice(signedURL.lastIndexOf('?'))}`;
}

export const upload = (
  bucket: string,
  { name, content, replaces }: NewFile,
  signal: AbortSignal,
): Promise<Response> =>
  send(`${ROOT}/object/${step(bucket)}/${steps(name)}`, {
    method: 'POST',
    body: content,
    headers: {
      'Content-Type': content.type || 'application/octet-stream',
      'x-upsert': String(replaces),
    },
    signal,
  });

/** The whole content of a file. */
export async function content(bucket: string, name: string, signal?: AbortSignal): Promise<Blob> {
  const path = `${ROOT}/object/${step(bucket)}/${steps(name)}`;
  return (await send(path, signal ? { signal } : {})).blob();
}

/** An image in another size, as a URL: the security policy of the pages takes no others. */
export async function thumbnail(
  bucket: string,
  name: string,
  side: number,
  signal: AbortSignal,
): Promise<string> {
  const path = `${ROOT}/render/image/authenticated/${step(bucket)}/${steps(name)}`;
  const image = await (await send(url(path, { width: side, height: side }), { signal })).blob();
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(String(reader.result));
    reader.onerror = () => reject(reader.error);
    reader.readAsDataURL(image);
  });
}

/** The beginning of a file as text. */
export async function beginning(bucket: string, name: string, bytes: number): Promise<string> {
  const path = `${ROOT}/object/${step(bucket)}/${steps(name)}`;
  const response = await send(path, { headers: { Range: `bytes=0-${bytes - 1}` } });
  return response.text();
}

export const move = (bucket: string, from: string, to: string, copies: boolean) =>
  exchange('POST', `${ROOT}/object/${copies ? 'copy' : 'move'}`, {
    bucketId: bucket,
    sourceKey: from,
    destinationKey: to,
  });
