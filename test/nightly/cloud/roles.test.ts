// Runs backups and the archive with the role of an instance or a container. `scripts/nightly roles` starts this file with a
// clean environment, in a network namespace that has only loopback, so that nothing can reach a real metadata address.

import { expect, test } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fillArchivedTopic, readRecordNumbers, waitUntilArchived } from '../../e2e/archive/archived-topic.ts'
import { STRICT_BUCKET, StrictS3 } from '../../e2e/backup/strict-s3.ts'
import { BrokerProcess, createScratchFolder, runCli, waitUntil } from '../../support/broker-process.ts'
import { findFreePort } from '../../support/free-port.ts'

const interfaces = readFileSync('/proc/net/dev', 'utf8').match(/\S+(?=:)/g)
if (interfaces?.join() !== 'lo' || Object.keys(process.env).some((name) => /^(AWS|S3)_/.test(name)))
  throw new Error('this file must run without a network and without AWS variables: use scripts/nightly roles')

const LOCATION = `s3://${STRICT_BUCKET}/naru`

const SOURCES = {
  'the EC2 instance metadata service': {
    encryption: 'arn:aws:kms:us-east-1:111122223333:key/my-key',
    variablesOf: (url: string) => ({ AWS_EC2_METADATA_SERVICE_ENDPOINT: url, NARU_ARCHIVE_INSTANCE_ROLE: 'true' }),
    backupFlags: ['--s3-instance-role'],
    async serve(port: number, session: object, folder: string) {
      const file = join(folder, 'mock.json')
      writeFileSync(file, JSON.stringify({ metadata: { values: { 'iam-security-credentials': session } } }))
      const flags = ['--hostname', '127.0.0.1', '--port', `${port}`, '--imdsv2', '--config-file', file]
      const mock = Bun.spawn(['ec2-metadata-mock', ...flags], { stdout: 'ignore', stderr: 'ignore' })
      await waitUntil(async () => (await fetch(`http://127.0.0.1:${port}/latest/meta-data/ami-id`)).status === 401)
      return () => mock[Symbol.asyncDispose]()
    },
  },
  'the container credentials endpoint': {
    encryption: 'AES256',
    variablesOf: (url: string, folder: string) => ({
      AWS_CONTAINER_CREDENTIALS_FULL_URI: `${url}/v1/credentials`,
      AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: join(folder, 'token'),
    }),
    backupFlags: [],
    async serve(port: number, session: object, folder: string) {
      // Kubernetes replaces the token regularly.
      const token = crypto.randomUUID()
      writeFileSync(join(folder, 'token'), token)
      const GET = ({ headers }: Request) =>
        headers.get('authorization') === token ? Response.json(session) : new Response(null, { status: 401 })
      const server = Bun.serve({ hostname: '127.0.0.1', port, routes: { '/v1/credentials': { GET } } })
      return () => server.stop(true)
    },
  },
}

/** A bucket that requires encryption, and a source of its sessions. */
async function setUp(stack: AsyncDisposableStack, name: string) {
  const { encryption, variablesOf, backupFlags, serve } = SOURCES[name]
  const { folder } = stack.adopt(createScratchFolder('roles'), ({ remove }) => remove())
  const s3 = stack.use(new StrictS3({ prefix: 'naru/' }))
  s3.requiredEncryption = encryption
  const port = findFreePort()
  const environment = { ...variablesOf(`http://127.0.0.1:${port}`, folder), AWS_ENDPOINT_URL: s3.endpoint }
  let stop = async () => {}
  /** Expires the session, and leaves the source down. */
  const fail = async () => {
    await stop()
    s3.sessionToken = `session-${crypto.randomUUID()}`
  }
  const rotate = async () => {
    await fail()
    const Expiration = new Date(Date.now() + 3_600_000).toISOString()
    stop = await serve(
      port,
      { Code: 'Success', AccessKeyId: 'ASIA', SecretAccessKey: 'secret', Token: s3.sessionToken, Expiration },
      folder,
    )
  }
  stack.defer(fail)
  await rotate()
  return {
    encryption,
    fail,
    rotate,
    start: async (data: string, flags = []) =>
      stack.adopt(await BrokerProcess.start({ data: join(folder, data), flags, environment }), (one) => one.kill()),
    backup: (action: string, { url }: BrokerProcess) =>
      runCli(['backup', action, LOCATION, '--server', url, '--s3-encryption', encryption, ...backupFlags], {
        environment,
      }),
    /** Calls `act` during `work`, once that has transferred an object. */
    midway: async <Result>(act: () => Promise<void>, work: () => Promise<Result>): Promise<Result> => {
      const { objectBytes } = s3
      let acting: Promise<void> | undefined
      s3.beforeRequest = async () => (s3.objectBytes > objectBytes ? (acting ??= act()) : undefined)
      const result = await work()
      expect(acting).toBeDefined()
      return result
    },
  }
}

const range = (length: number): number[] => Array.from({ length }, (_, n) => n)

for (const name of Object.keys(SOURCES)) {
  test.concurrent(`a backup and its restore outlast a session from ${name}, and name its outage`, async () => {
    await using stack = new AsyncDisposableStack()
    const { start, backup, midway, fail, rotate } = await setUp(stack, name)
    const [source, target] = [await start('source'), await start('target')]
    await source.call('PUT', '/v1/topics/t', { partitions: 1 })
    await source.produce(
      't',
      range(100).map((value) => ({ value })),
      { partition: 0 },
    )
    expect(await midway(fail, () => backup('create', source))).toMatchObject({
      code: 5,
      err: expect.stringContaining(name),
    })
    await rotate()
    expect(await midway(rotate, () => backup('create', source))).toMatchObject({ code: 0 })
    expect(await midway(rotate, () => backup('restore', target))).toMatchObject({ code: 0 })
    expect(await target.readValues('t')).toEqual(range(100))
  })

  test.concurrent(`the archive outlasts a session from ${name}, and loses nothing in its outage`, async () => {
    await using stack = new AsyncDisposableStack()
    const { start, encryption, midway, fail, rotate } = await setUp(stack, name)
    const broker = await start('data', ['--archive', LOCATION, '--archive-encryption', encryption])
    await midway(rotate, async () => {
      await fillArchivedTopic(broker, 'history', 0, 2_000)
      await waitUntilArchived(broker, 'history', 1_000)
    })
    await fail()
    const count = await fillArchivedTopic(broker, 'history', 2_000, 2_000)
    await waitUntil(async () => JSON.stringify(await broker.call('GET', '/v1/health')).includes(name))
    await rotate()
    await waitUntilArchived(broker, 'history', 3_000)
    expect(await readRecordNumbers(broker, 'history')).toEqual(range(count))
    expect(broker.output).not.toMatch(/session-\w{8}-/)
  })
}
