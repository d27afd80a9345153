// Overlaps `naru backup` commands of the executable, on the real S3 server and on servers without conditional writes.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { S3_TEST_BUCKET, S3_TEST_CREDENTIALS, S3Server } from '../archive/s3-server.ts'
import { backupJson, readTopic, runBackup, startProxy } from './support.ts'

const scratch = createScratchFolder('backup-overlaps')
const keyFile = join(scratch.folder, 's3.key')
let s3: S3Server
let broker: BrokerProcess

beforeAll(async () => {
  const { accessKeyId, secretAccessKey } = S3_TEST_CREDENTIALS
  writeFileSync(keyFile, `AWS_ACCESS_KEY_ID=${accessKeyId}\nAWS_SECRET_ACCESS_KEY=${secretAccessKey}\n`, {
    mode: 0o600,
  })
  ;[s3, broker] = await Promise.all([S3Server.start(), BrokerProcess.start({ data: join(scratch.folder, 'data') })])
})

afterAll(async () => {
  await Promise.all([s3.stop(), broker.kill()])
  scratch.remove()
})

/** Starts a proxy to S3 that passes each conditional upload to `handle`. */
function interceptConditions(handle: (send: () => Promise<Response>, headers: Headers) => Promise<Response>) {
  return Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    idleTimeout: 0,
    async fetch(request) {
      const { method, headers } = request
      const { pathname, search } = new URL(request.url)
      const body = method === 'PUT' ? await request.bytes() : null
      const send = () => fetch(s3.endpoint + pathname + search, { method, headers, body })
      return headers.has('if-match') || headers.has('if-none-match') ? handle(send, headers) : send()
    },
  })
}

async function run(action: string, prefix: string, endpoint = s3.endpoint) {
  await broker.produce('t', [{ value: prefix }])
  const flags = action === 'create' ? ['--server', broker.url] : []
  return runBackup(
    action,
    `s3://${S3_TEST_BUCKET}/${prefix}`,
    '--s3-endpoint',
    endpoint,
    '--s3-key-file',
    keyFile,
    ...flags,
  )
}

test.each(['enforced', 'ignored'])(
  'a run whose manifest arrives after another run fails, if conditions are %s',
  async (mode) => {
    const codes: number[] = []
    using proxy = interceptConditions(async (send, headers) => {
      codes.push((await run('create', mode)).code)
      if (mode === 'ignored') for (const name of ['if-match', 'if-none-match']) headers.delete(name)
      return send()
    })
    const stderr = expect.stringContaining(mode === 'enforced' ? 'has finished first' : 'at the same time')
    // The location is empty only in the first round.
    for (let round = 0; round < 2; round++) {
      expect(await run('create', mode, proxy.url.origin)).toMatchObject({ code: 1, stderr })
      expect(await run('verify', mode)).toMatchObject({ code: 0 })
    }
    expect(codes).toEqual([0, 0])
  },
)

test('a run succeeds if the server rejects the condition, reports a conflict, or loses its response', async () => {
  const statuses = [501, 400, 412, 409, 503]
  using proxy = interceptConditions(async (send) => {
    const status = statuses.shift()!
    if (status === 503) await send()
    return new Response(null, { status })
  })
  while (statuses.length > 0)
    expect(await run('create', 'odd', proxy.url.origin)).toMatchObject({
      code: 0,
      stderr: expect.stringMatching(/^(.*pass --keep 7d\n)?$/),
    })
  expect(await run('verify', 'odd')).toMatchObject({ code: 0, stderr: '' })
})

test('after the next backup, the same command continues an interrupted restore', async () => {
  const location = join(scratch.folder, 'continued')
  const backUp = async (value: string) => {
    await broker.produce('orders', [{ value }])
    await backupJson('create', location, '--server', broker.url, '--keep', '1d')
  }
  const target = await BrokerProcess.start({ data: join(scratch.folder, 'target') })
  try {
    using proxy = startProxy(target, async (_, { pathname }) =>
      pathname === '/v1/backup/batches' ? new Response('gone', { status: 500 }) : null,
    )
    await backUp('first')
    expect(await runBackup('restore', location, '--server', proxy.url.href)).toMatchObject({ code: 1 })
    await backUp('second')
    const stderr = expect.stringMatching(/continuing the unfinished restore.*a new location.*Repeat those erasures/s)
    expect(await runBackup('restore', location, '--server', target.url)).toMatchObject({ code: 0, stderr })
    expect(await readTopic(target, 'orders')).toMatchObject([{ value: 'first' }])
    expect(await (await fetch(`${target.url}/metrics`)).text()).toMatch(/^naru_backup_age_seconds \d/m)
  } finally {
    await target.kill()
  }
})
