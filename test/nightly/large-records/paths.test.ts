// Sends the largest records through every path of three brokers with TLS, and compares their hashes. Run it with the
// `run` script of this folder.

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Producer, Worker } from '../../../src/client/index.ts'
import type { TopicView } from '../../../src/edge/wire/index.ts'
import { waitUntilArchived } from '../../e2e/archive/archived-topic.ts'
import { listFiles } from '../../e2e/backup/support.ts'
import { binaryPath, BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { findFreePort } from '../../support/free-port.ts'
import { PYTHON } from '../../support/python.ts'
import { hashOf, randomValue, readHashes, recordBytesMax } from './values.ts'

const IDS = [1, 2, 3]
/** The transports of the reader on each broker. */
const TRANSPORTS = [undefined, ['events'], ['poll']] as const
const TOOLS = join(import.meta.dir, '../../../.tools/large-records')
const [CA, KEY] = ['cert', 'key'].map((name) => join(import.meta.dir, `../../e2e/http/localhost-${name}.pem`))
const scratch = createScratchFolder('large-records')
const [archive, backup, file] = ['archive', 'backup', 'value'].map((name) => join(scratch.folder, name))
const flags = ['--tls-cert', CA, '--tls-key', KEY, '--archive', `file://${archive}`, '--push-allow', '127.0.0.1']
const cluster = new ClusterProcesses(flags, {}, CA)
const kafkaPorts = IDS.map(() => findFreePort())
const value = randomValue()
const hash = hashOf(value)
/** The hashes of each topic that a test has checked. A restore must have them too. */
const checked = new Map<string, string[]>()

const startBroker = (id: number) => cluster.startBroker(id, ['--kafka-port', String(kafkaPorts[id - 1])])
const anyBroker = () => cluster.broker(cluster.up[0])
const call = <Body>(method: string, path: string, body?: object) => anyBroker().call<Body>(method, `/v1/${path}`, body)
const cli = (...args: string[]) => run(binaryPath(), ...args, '--server', anyBroker().url)
const allUrls = () => IDS.map((id) => cluster.urlOf(id)).join()
const kafkaBrokers = kafkaPorts.map((port) => `127.0.0.1:${port}`).join()

/** The commands that copy a record. Their remaining arguments are the CA file, the source and the target. */
const COPIERS: Record<string, () => string[]> = {
  java: () => [
    'java',
    '-XX:TieredStopAtLevel=1',
    '-cp',
    `${TOOLS}/libs/*`,
    join(import.meta.dir, 'Copy.java'),
    kafkaBrokers,
  ],
  librdkafka: () => ['python3', join(import.meta.dir, 'copy_record.py'), kafkaBrokers],
  python: () => [PYTHON, join(import.meta.dir, 'copy_with_client.py'), allUrls()],
}

async function run(...command: string[]): Promise<string> {
  const child = Bun.spawn(command, { stderr: 'pipe', env: { ...process.env, PYTHONPATH: `${TOOLS}/python` } })
  const [out, err, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited])
  expect(code, err + out.slice(0, 1_000)).toBe(0)
  return out
}

function createTopic(topic: string, config: object = {}): Promise<TopicView> {
  return call('PUT', `topics/${topic}`, { partitions: 1, config: { recordBytesMax, ...config } })
}

function upload(path: string, id = cluster.up[0], ...extra: string[]): Promise<string> {
  const options = ['-sS', '--fail-with-body', '--cacert', CA, '-H', 'content-type: application/octet-stream']
  return run('curl', ...options, ...extra, '--data-binary', `@${file}`, `${cluster.urlOf(id)}/v1/topics/${path}`)
}

async function expectHashes(topic: string, hashes = [hash]): Promise<void> {
  for (const id of cluster.up) {
    const options = { brokers: cluster.urlOf(id), topics: topic, transports: TRANSPORTS[id - 1] }
    expect(await readHashes(options, hashes.length)).toEqual(hashes)
  }
  checked.set(topic, hashes)
}

async function waitUntilInSync(): Promise<void> {
  await cluster.settled(IDS.length)
  for (const id of IDS)
    await waitUntil(async () =>
      /^naru_partitions_under_replicated 0$/m.test(await (await fetch(`${cluster.urlOf(id)}/metrics`)).text()),
    )
}

beforeAll(async () => {
  mkdirSync(archive)
  writeFileSync(file, value)
  for (const id of IDS) await startBroker(id)
  await cluster.settled(IDS.length)
})

afterAll(async () => {
  await cluster.end()
  scratch.remove()
})

describe('a record of 10 MiB keeps its hash', () => {
  test('through curl and each broker', async () => {
    await createTopic('curl')
    for (const id of IDS) await upload('curl/records', id)
    await expectHashes('curl', [hash, hash, hash])
    const page = await run('curl', '-sS', '--cacert', CA, `${anyBroker().url}/v1/topics/curl/records`)
    expect(hashOf(Uint8Array.fromBase64(JSON.parse(page).records[0].valueBase64))).toBe(hash)
  })

  test('through the CLI', async () => {
    await createTopic('cli')
    const line = value.subarray(recordBytesMax / 2).toHex()
    writeFileSync(`${file}.txt`, `${line}\n`)
    await cli('produce', 'cli', `${file}.txt`)
    expect(hashOf(JSON.parse(await cli('consume', 'cli')))).toBe(hashOf(line))
    await expectHashes('cli', [hashOf(line)])
  })

  test.each(Object.keys(COPIERS))('through the client %s', async (name) => {
    for (const source of ['curl', 'cli']) {
      await createTopic(`${name}-${source}`)
      await run(...COPIERS[name](), CA, source, `${name}-${source}`)
      await expectHashes(`${name}-${source}`, checked.get(source)!.slice(0, 1))
    }
  })

  test('through curl, the CLI and those clients, while each broker is killed', async () => {
    await createTopic('killed')
    const written: string[] = []
    for (const id of IDS) {
      const survivor = (id % IDS.length) + 1
      const retries = ['--retry', '30', '--retry-delay', '1', '--retry-all-errors', '-H', `idempotency-key: ${id}`]
      const writes = [
        upload('killed/records', survivor, ...retries),
        run(binaryPath(), 'produce', 'killed', `${file}.txt`, '--server', cluster.urlOf(survivor)),
        ...Object.values(COPIERS).map((command) => run(...command(), CA, 'curl', 'killed')),
      ]
      written.push(hash, ...checked.get('cli')!, ...Object.keys(COPIERS).map(() => hash))
      // The first kill meets all clients as they start. The others come when the fastest client has finished.
      if (id !== IDS[0]) await Promise.race(writes)
      await Promise.all([...writes, cluster.kill(id)])
      await startBroker(id)
      await waitUntilInSync()
    }
    const stored = await readHashes({ brokers: anyBroker().url, topics: 'killed' }, written.length)
    expect(stored.sort()).toEqual(written.sort())
  })

  test('through delays', async () => {
    await createTopic('delayed')
    for (const id of IDS) await upload('delayed/records?delay=1s', id)
    await expectHashes('delayed', [hash, hash, hash])
  })

  test("through a group's immediate and delayed retries", async () => {
    await call('PUT', 'groups/g/members/m', { topics: ['curl', 'g.retry'] })
    await call('POST', 'groups/g/members/m/poll?wait=10s')
    const records = [0, 1, 2].map((offset) => ({ topic: 'curl', partition: 0, offset }))
    await call('POST', 'groups/g/members/m/retry', { records: records.slice(0, 1) })
    await call('POST', 'groups/g/members/m/retry', { records: records.slice(1), delayMs: 1_000 })
    await expectHashes('g.retry', [hash, hash, hash])
  })

  test('through a producer, delays, workers, dead letters and pushes, while each broker is killed', async () => {
    await createTopic('jobs')
    const [written, worked, pushed] = [new Set<string>(), new Set<string>(), new Set<string>()]
    await using endpoint = Bun.serve({
      hostname: '127.0.0.1',
      port: 0,
      async fetch(request) {
        pushed.add(hashOf(await request.bytes()))
        return new Response()
      },
    })
    await call('PUT', 'topics/jobs/queues/push', { from: 'earliest', push: { url: endpoint.url.href } })
    await call('PUT', 'topics/jobs/queues/work', { attemptsMax: 2, backoffMs: [100] })
    const brokers = IDS.map((id) => cluster.urlOf(id))
    const producer = new Producer({ brokers, recordBytesMax })
    const worker = new Worker({ brokers, topic: 'jobs', queue: 'work', onFailed: () => {} })
    const working = worker.run((job) => {
      worked.add(hashOf(job.value))
      throw new Error('this job becomes a dead letter')
    })
    const reading = readHashes({ brokers, topics: 'jobs', transports: ['events'] }, 2 * IDS.length)
    for (const id of IDS) {
      const values = [randomValue(), randomValue()]
      for (const one of values) written.add(hashOf(one))
      await producer.schedule('jobs', { value: values[0], delayMs: 2_000 })
      await Promise.all([producer.send('jobs', { value: values[1] }), cluster.kill(id)])
      await startBroker(id)
      await waitUntilInSync()
    }
    const stored = await reading
    const dead = await readHashes({ brokers, topics: 'jobs.work.dead' }, written.size)
    await waitUntil(() => pushed.size === written.size)
    await Promise.all([producer.close(), worker.close(), working])
    for (const hashes of [stored, dead, pushed]) expect(new Set(hashes)).toEqual(written)
    // A kill can use up the attempts of a job that no worker has seen.
    expect([worked.size > 0, worked.isSubsetOf(written)]).toEqual([true, true])
    checked.set('jobs', stored)
  })

  test('through the repair of a different record on each replica', async () => {
    const { topicId } = await call<TopicView>('GET', 'topics/curl')
    const segmentOf = (id: number) =>
      listFiles(join(cluster.folder, String(id), 'topics', topicId)).find((path) => path.endsWith('.log'))!
    for (const id of IDS) {
      const bytes = readFileSync(segmentOf(id))
      bytes[(id - 0.5) * recordBytesMax] ^= 1
      writeFileSync(segmentOf(id), bytes, { flag: 'r+' })
    }
    await cli('topic', 'verify', 'curl')
    for (const id of IDS) expect(cluster.broker(id).output).toContain('log-repaired')
    await expectHashes('curl', [hash, hash, hash])
  })

  test('through the archive', async () => {
    await createTopic('archived', { archive: 'copy', segmentBytes: 64 * 1024, retentionBytes: 0 })
    for (const id of IDS) await upload('archived/records', id)
    await waitUntilArchived(anyBroker(), 'archived', 2)
    await expectHashes('archived', [hash, hash, hash])
  })

  test('through compaction', async () => {
    await createTopic('compacted', { cleanup: 'compact', segmentBytes: 64 * 1024 })
    const values = [1, 2, 3, 4].map((start) => value.subarray(start))
    const producer = new Producer({ brokers: anyBroker().url, recordBytesMax })
    for (const [i, key] of ['a', 'b', 'a', 'c'].entries()) await producer.send('compacted', { key, value: values[i] })
    await producer.close()
    await waitUntil(async () => {
      const { records } = await call<{ records: { offset: number }[] }>('GET', 'topics/compacted/records')
      return records[0].offset === 1
    })
    await expectHashes('compacted', values.slice(1).map(hashOf))
  })

  test('through quotas that are smaller than the record', async () => {
    const flags = ['--quota-produce-bytes-per-s', '1000000', '--quota-fetch-bytes-per-s', '1000000']
    const broker = await BrokerProcess.start({ data: join(scratch.folder, 'quotas'), flags })
    try {
      await broker.call('PUT', '/v1/topics/t', { config: { recordBytesMax } })
      const producer = new Producer({ brokers: broker.url, recordBytesMax })
      await Promise.all([producer.send('t', { value }), producer.send('t', { value })])
      await producer.close()
      for (const transport of ['poll', 'events'] as const)
        expect(await readHashes({ brokers: broker.url, topics: 't', transports: [transport] }, 1)).toEqual([hash])
    } finally {
      await broker.kill()
    }
  })

  test('through a backup and a restore, also while it is delayed', async () => {
    await upload('delayed/records?delay=1h')
    await cli('backup', 'create', backup)
    await run(binaryPath(), 'backup', 'verify', backup)
    const restored = await BrokerProcess.start({ data: join(scratch.folder, 'restored') })
    try {
      await run(binaryPath(), 'backup', 'restore', backup, '--server', restored.url)
      for (const [topics, hashes] of checked)
        expect(await readHashes({ brokers: restored.url, topics }, hashes.length)).toEqual(hashes)
      const delayed = await restored.call('GET', '/v1/topics/delayed/scheduled')
      expect(JSON.stringify(delayed).includes(value.toBase64())).toBe(true)
    } finally {
      await restored.kill()
    }
  })
})
