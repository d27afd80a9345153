// Tests `naru backup` against a bucket with Object Lock: digests, final errors, literal prefixes and the S3 settings.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { STRICT_BUCKET, StrictS3 } from './strict-s3.ts'

const MANIFEST = 'naru-backup.manifest'
const scratch = createScratchFolder('backup-s3')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: join(scratch.folder, 'data') })
  // The data file is larger than one slice of the digest.
  for (let i = 0; i < 3; i++) await broker.call('POST', '/v1/topics/t/records', [{ value: 'x'.repeat(500_000) }])
})

afterAll(async () => {
  await broker.kill()
  scratch.remove()
})

/** Runs the command with only the given variables. The endpoint of the lowest precedence is always the test bucket. */
async function run(s3: StrictS3, action: string, prefix: string, flags: string[] = [], variables = {}) {
  const env = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'secret', AWS_ENDPOINT_URL: s3.endpoint, ...variables }
  const server = action === 'verify' ? [] : ['--server', broker.url]
  const command = [binaryPath(), 'backup', action, `s3://${STRICT_BUCKET}/${prefix}`, ...server, ...flags]
  const child = Bun.spawn(command, { env, stdout: 'pipe', stderr: 'pipe' })
  return { code: await child.exited, stdout: await child.stdout.text(), stderr: await child.stderr.text() }
}

const prefixesOf = (s3: StrictS3): string[] =>
  [...s3.objects.keys()].filter((key) => key.endsWith(MANIFEST)).map((key) => key.slice(0, -MANIFEST.length - 1))

test.each(['my backups', 'Zürich', 'naru#1', ' a?b=c&d/100%+'])(
  'a backup is stored under the literal prefix "%s"',
  async (prefix) => {
    using s3 = new StrictS3()
    expect(await run(s3, 'create', prefix, ['--keep', '7d'])).toMatchObject({ code: 0, stderr: '' })
    expect(prefixesOf(s3)).toEqual([prefix])
    expect(await run(s3, 'verify', prefix)).toMatchObject({ code: 0, stderr: '' })
  },
)

test.each([
  ['Zürich 1', 'Z%C3%BCrich%201', ['Z%C3%BCrich%201']],
  ['naru#1', 'naru', ['naru', 'naru#1']],
])('a backup to "%s" is found under its former prefix "%s"', async (prefix, former, afterNextRun) => {
  using s3 = new StrictS3()
  await run(s3, 'create', former)
  expect(await run(s3, 'verify', prefix)).toMatchObject({ code: 0, stderr: expect.stringContaining(`/${former},`) })
  expect(await run(s3, 'create', prefix)).toMatchObject({ code: 0 })
  expect(prefixesOf(s3)).toEqual(afterNextRun)
})

test('a backup needs no permission for the former prefix', async () => {
  using s3 = new StrictS3()
  s3.deniedPrefix = 'my%20'
  expect(await run(s3, 'create', 'my backups', ['--keep', '7d'])).toMatchObject({ code: 0, stderr: '' })
})

test('status 400 fails a backup without a retry, unless a timeout or damage in transit caused it', async () => {
  using s3 = new StrictS3()
  s3.uploadErrors = ['InvalidRequest']
  expect(await run(s3, 'create', 'naru')).toMatchObject({ code: 1, stderr: expect.stringContaining('InvalidRequest') })
  s3.uploadErrors = ['RequestTimeout', 'BadDigest']
  expect(await run(s3, 'create', 'naru')).toMatchObject({ code: 0 })
})

test('--s3-virtual-host puts the bucket in the host name', async () => {
  using s3 = new StrictS3()
  // The bucket also acts as the proxy, so that the host name is never resolved.
  const variables = { HTTP_PROXY: s3.endpoint, NO_PROXY: '127.0.0.1' }
  const flags = ['--s3-virtual-host', '--s3-endpoint', `http://localhost:${new URL(s3.endpoint).port}`]
  expect(await run(s3, 'create', 'naru', flags, variables)).toMatchObject({ code: 0 })
  expect([[...s3.hosts], prefixesOf(s3)]).toEqual([[`${STRICT_BUCKET}.localhost`], ['naru']])
})

test('the endpoint variables take precedence in the documented order', async () => {
  const names = ['S3_ENDPOINT', 'AWS_ENDPOINT', 'AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL']
  for (const [i, name] of names.slice(0, -1).entries()) {
    using chosen = new StrictS3()
    using other = new StrictS3()
    await run(other, 'verify', 'naru', [], { [name]: chosen.endpoint, [names[i + 1]]: other.endpoint })
    expect([chosen.hosts.size, other.hosts.size]).toEqual([1, 0])
  }
})

test('a bucket that requires encryption accepts a backup only with --s3-encryption', async () => {
  using s3 = new StrictS3()
  s3.requiredEncryption = 'AES256'
  const stderr = expect.stringContaining('--s3-encryption')
  expect(await run(s3, 'create', 'naru')).toMatchObject({ code: 1, stderr })
  expect(await run(s3, 'create', 'naru', ['--s3-encryption', 'aes'])).toMatchObject({ code: 2, stderr })
  expect(await run(s3, 'create', 'naru', ['--s3-encryption', 'AES256'])).toMatchObject({ code: 0 })
  expect(await run(s3, 'verify', 'naru')).toMatchObject({ code: 0 })
})
