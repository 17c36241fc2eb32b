// Buckets and objects by the real AWS SDK, each client at another node.
// Run by `file_clients.rs`, with the nodes and a key for S3 in the environment.
const assert = require('node:assert/strict')
const s3 = require('@aws-sdk/client-s3')
const { Upload } = require('@aws-sdk/lib-storage')
const { getSignedUrl } = require('@aws-sdk/s3-request-presigner')

const clients = process.env.NODES.split(',').map((node) => new s3.S3Client({
  endpoint: `${node}/storage/v1/s3`,
  region: 'us-east-1',
  forcePathStyle: true,
  credentials: { accessKeyId: process.env.AWS_ACCESS_KEY_ID, secretAccessKey: process.env.AWS_SECRET_ACCESS_KEY },
}))
let calls = 0
const next = () => clients[calls++ % clients.length]
const send = (name, input) => next().send(new s3[`${name}Command`]({ Bucket: 'shared', ...input }))
const text = async (Key, more) => (await send('GetObject', { Key, ...more })).Body.transformToString()
const refused = (call, name, status) =>
  assert.rejects(call, (error) => {
    assert.deepEqual([error.name, error.$metadata?.httpStatusCode], [name, status], String(error))
    return true
  })

async function main() {
  const found = await send('GetObject', { Key: 'tus/small.txt' })
  assert.deepEqual([await found.Body.transformToString(), found.ContentType], ['hello', 'text/x-tus'])

  const put = await send('PutObject', {
    Key: 'js/ä b+c.txt', Body: 'from javascript', ContentType: 'text/plain', Metadata: { mood: 'good' },
  })
  assert.equal(put.ETag, '"faa401425bb3268d0bf402da1ca8a754"')
  const head = await send('HeadObject', { Key: 'js/ä b+c.txt' })
  assert.deepEqual([head.ContentLength, head.Metadata, head.ETag], [15, { mood: 'good' }, put.ETag])
  assert.equal(await text('js/ä b+c.txt', { Range: 'bytes=5-8' }), 'java')
  await refused(send('GetObject', { Key: 'js/ä b+c.txt', Range: 'bytes=15-' }), 'InvalidRange', 416)
  await refused(send('GetObject', { Key: 'js/ä b+c.txt', IfMatch: '"0"' }), 'PreconditionFailed', 412)
  await refused(send('PutObject', { Key: 'js/ä b+c.txt', Body: 'x', IfNoneMatch: '*' }), 'PreconditionFailed', 412)
  const stale = { Key: 'js/ä b+c.txt', IfMatch: '"0"' }
  await refused(send('PutObject', { ...stale, Body: 'x' }), 'PreconditionFailed', 412)
  await refused(send('DeleteObject', stale), 'PreconditionFailed', 412)
  await refused(send('PutObject', { Key: 'bad', Body: 'x', Tagging: 'a=b' }), 'NotImplemented', 501)
  await refused(send('GetObject', { Key: 'nowhere' }), 'NoSuchKey', 404)
  await refused(send('GetObject', { Bucket: 'nowhere', Key: 'a' }), 'NoSuchBucket', 404)
  await refused(send('PutObject', { Key: 'bad', Body: 'x', ChecksumSHA256: 'AAAA' }), 'BadDigest', 400)

  // In parts, at several nodes.
  const large = Buffer.from(Array.from({ length: 11 * 1024 * 1024 }, (_, at) => (at * 3 + (at >> 10)) & 255))
  const parts = new Upload({ client: next(), params: { Bucket: 'shared', Key: 'js/large', Body: large } })
  assert.match((await parts.done()).ETag, /^"[0-9a-f]{32}-3"$/)
  const back = await send('GetObject', { Key: 'js/large' })
  assert.ok(large.equals(Buffer.from(await back.Body.transformToByteArray())))
  const attributes = { Key: 'js/large', ObjectAttributes: ['ETag', 'ObjectParts'] }
  const { ObjectParts } = await send('GetObjectAttributes', attributes)
  const MIB = 1024 * 1024
  assert.deepEqual([ObjectParts.TotalPartsCount, ObjectParts.Parts.map(({ Size }) => Size)], [3, [5 * MIB, 5 * MIB, MIB]])
  for (const { PartNumber, Size, ChecksumCRC32 } of ObjectParts.Parts) {
    // The SDK verifies the checksum as it reads the body.
    const part = await send('GetObject', { Key: 'js/large', PartNumber, ChecksumMode: 'ENABLED' })
    const start = (PartNumber - 1) * 5 * MIB
    assert.ok(large.subarray(start, start + Size).equals(Buffer.from(await part.Body.transformToByteArray())))
    assert.deepEqual([part.PartsCount, part.ChecksumCRC32], [3, ChecksumCRC32])
    assert.equal(part.ContentRange, `bytes ${start}-${start + Size - 1}/${large.length}`)
  }
  const lastPart = await send('HeadObject', { Key: 'js/large', PartNumber: 3 })
  assert.deepEqual([lastPart.ContentLength, lastPart.PartsCount], [MIB, 3])
  await refused(send('GetObject', { Key: 'js/large', PartNumber: 4 }), 'InvalidRange', 416)
  await refused(send('GetObject', { Key: 'js/large', PartNumber: 1, Range: 'bytes=0-1' }), 'InvalidRequest', 400)
  const { UploadId } = await send('CreateMultipartUpload', { Key: 'js/never' })
  const suffix = { Key: 'js/never', UploadId, PartNumber: 1, CopySource: 'shared/js/large', CopySourceRange: 'bytes=-5' }
  await refused(send('UploadPartCopy', suffix), 'InvalidArgument', 400)
  await send('UploadPart', { Key: 'js/never', UploadId, PartNumber: 1, Body: 'x' })
  assert.equal((await send('ListParts', { Key: 'js/never', UploadId })).Parts.length, 1)
  await send('AbortMultipartUpload', { Key: 'js/never', UploadId })
  await refused(send('UploadPart', { Key: 'js/never', UploadId, PartNumber: 2, Body: 'x' }), 'NoSuchUpload', 404)

  await send('CopyObject', { Key: 'js/copy', CopySource: `shared/${encodeURIComponent('js/ä b+c.txt')}` })
  assert.equal(await text('js/copy'), 'from javascript')
  const listed = await send('ListObjectsV2', { Delimiter: '/', MaxKeys: 1 })
  assert.deepEqual([listed.CommonPrefixes, listed.IsTruncated], [[{ Prefix: 'js/' }], true])
  const rest = await send('ListObjectsV2', { Delimiter: '/', ContinuationToken: listed.NextContinuationToken })
  assert.deepEqual(rest.CommonPrefixes, [{ Prefix: 'tus/' }])
  // The folder itself is left out so, where a tool has made an object of it.
  const inside = await send('ListObjectsV2', { Prefix: 'js/', Delimiter: '/', StartAfter: 'js/' })
  assert.deepEqual(inside.Contents.map(({ Key }) => Key), ['js/copy', 'js/large', 'js/ä b+c.txt'])

  // Signed URLs, by who has no key.
  const signed = (name, input) => getSignedUrl(next(), new s3[`${name}Command`]({ Bucket: 'shared', ...input }))
  const sent = await fetch(await signed('PutObject', { Key: 'js/signed' }), { method: 'PUT', body: 'by url' })
  assert.equal(sent.status, 200, await sent.text())
  assert.equal(await (await fetch(await signed('GetObject', { Key: 'js/signed' }))).text(), 'by url')
  const broken = (await signed('GetObject', { Key: 'js/signed' })).replace('js/signed', 'js/copy')
  assert.equal((await fetch(broken)).status, 403)

  const Objects = ['js/signed', 'js/copy', 'js/nowhere'].map((Key) => ({ Key }))
  assert.equal((await send('DeleteObjects', { Delete: { Objects } })).Deleted.length, 3)
  assert.equal((await send('ListObjectsV2', { Prefix: 'js/' })).KeyCount, 2)
}

main().then(() => process.exit(0), (error) => {
  console.error(error)
  process.exit(1)
})
