// Runs the same consumer program with each client against Apache Kafka and Naru, and compares its records, its position
// and its committed offset. An error ends the program, and so fails the test. NARU_CLIENTS selects clients by a pattern.

import { findFreePort } from '../../support/free-port.ts'
import { afterAll, expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { decodeBatches } from '../../support/kafka/batches.ts'
import { startApacheKafka } from './apache-kafka.ts'
import { ClientProcess, CLIENTS, recordLine } from './client-process.ts'
import { PartitionWriter } from './partition-writer.ts'
import { TOOLS } from './tools.ts'

const GAPS = 50
/** Longer than the fetches of librdkafka, Java and the Python clients wait, so that they meet each gap alone. */
const PAUSE_MS = 600
const PROGRAMS = Object.entries({
  ...CLIENTS,
  'kafka-python 2.0': ['env', `PYTHONPATH=${TOOLS}/kafka-python-2.0`, ...CLIENTS['kafka-python']],
}).filter(([name]) => new RegExp(process.env['NARU_CLIENTS'] ?? '').test(name))
const WITHOUT_POSITION = new Set(['franz-go', 'Sarama', 'kafka-go'])

const cleanup = new AsyncDisposableStack()
afterAll(() => cleanup.disposeAsync())
const data = cleanup.adopt(createScratchFolder('client-comparison'), ({ remove }) => remove()).folder
const [naruPort, kafkaPort] = [findFreePort(), await startApacheKafka(cleanup)]
const startNaru = async () =>
  cleanup.adopt(await BrokerProcess.start({ data, flags: ['--kafka-port', String(naruPort)] }), (one) => one.kill())
let naru = await startNaru()

interface Seen {
  readonly client: string
  readonly lines: string[]
  readonly committedOffset: number
}

/** Creates a topic, and a group at offset 0 for each client. */
async function createTopic(port: number, name: string, settings?: Record<string, string>): Promise<PartitionWriter> {
  const writer = cleanup.use(new PartitionWriter(port, name))
  await writer.create(settings)
  for (const [client] of PROGRAMS) {
    const groupId = `${name} ${client}`
    await writer.send('FindCoordinator', { coordinatorKeys: [groupId] })
    await writer.send('OffsetCommit', { groupId, topics: [{ name, partitions: [{ committedOffset: 0 }] }] })
  }
  return writer
}

/** Waits until each client has printed the value, if any, and its position is the end of the partition. */
type CatchUp = (value: string | null) => Promise<void>

/** Runs all clients during `act`, and until they have read the value `end`. */
async function follow(writer: PartitionWriter, act?: (catchUp: CatchUp) => Promise<void>): Promise<Seen[]> {
  using processes = new DisposableStack()
  const followers = PROGRAMS.map(([client, command]) => {
    const groupId = `${writer.topic} ${client}`
    const environment = { KAFKA_BROKERS: `127.0.0.1:${writer.port}` }
    const program = processes.use(new ClientProcess([...command, 'follow', writer.topic, groupId], environment))
    const fail = (cause: unknown): never => {
      const broker = writer.port === naruPort ? 'Naru' : 'Kafka'
      throw new Error(`${client} failed on ${broker} after "${program.lines.at(-1)}"`, { cause })
    }
    return { client, groupId, program, fail }
  })
  await act?.(async (value) => {
    const position = `position ${await writer.endOffset()}`
    for (const { client, program, fail } of followers) {
      if (value !== null)
        await program.until(() => program.lines.some((line) => line.endsWith(recordLine(value, value)))).catch(fail)
      if (!WITHOUT_POSITION.has(client)) await program.until(() => program.lines.includes(position)).catch(fail)
    }
  })
  return await Array.fromAsync(followers, async ({ client, groupId, program, fail }) => {
    const lines = (await program.finish().catch(fail)).filter((line) => !line.startsWith('position'))
    const { groups } = await writer.send('OffsetFetch', { groups: [{ groupId, topics: null }] })
    return { client, lines, committedOffset: groups[0].topics[0].partitions[0].committedOffset }
  })
}

async function compare(run: (port: number) => Promise<Seen[]>): Promise<void> {
  const [onKafka, onNaru] = await Promise.all([run(kafkaPort), run(naruPort)])
  // kafka-go and kafka-python 2.0 mistake the markers of Kafka for records. They must not get any from Naru.
  expect(onNaru).toEqual(onKafka.map((seen) => ({ ...seen, lines: seen.lines.filter((line) => line !== 'marker') })))
}

function expectRecords(seen: readonly Seen[], records: Record<number, string>): void {
  const lines = Object.entries(records).map(([offset, value]) => `0 ${offset} ${recordLine(value, value)}`)
  expect(seen).toMatchObject(PROGRAMS.map(([client]) => ({ client, lines })))
}

test('clients see the same through committed, aborted and empty transactions, retention and a restart', () =>
  compare(async (port) => {
    const writer = await createTopic(port, 'transactions')
    await writer.write('start')
    const first = await follow(writer, async (catchUp) => {
      await catchUp('start')
      for (const [values, end] of [
        [['committed'], 'commit'],
        [['aborted'], 'abort'],
        [[], 'commit'],
      ] as const) {
        for (let i = 0; i < GAPS; i++) await Promise.all([writer.transact(values, end), Bun.sleep(PAUSE_MS)])
        await catchUp('committed')
      }
      await writer.transact(['last'], 'commit')
      await catchUp('last')
      await writer.expireAll()
      await writer.write('end')
    })
    for (let i = 0; i < GAPS; i++) await writer.transact(['aborted'], 'abort')
    await writer.transact(['meanwhile', 'end'], 'commit')
    // kafka-python 2.0 commits past a marker only if it has delivered it.
    const second = (await follow(writer)).map((seen) =>
      seen.client === 'kafka-python 2.0' && port === kafkaPort
        ? { ...seen, committedOffset: seen.committedOffset - 1 }
        : seen,
    )
    return [...first, ...second]
  }))

test('clients see the same in a compacted topic', () =>
  compare(async (port) => {
    const settings = { 'cleanup.policy': 'compact', 'segment.ms': '1000', 'max.compaction.lag.ms': '1000' }
    const writer = await createTopic(port, 'compacted', settings)
    for (let i = 0; i <= GAPS; i++) await writer.write(`kept ${i}`, 'replaced')
    // A later write closes the segment, which can then be compacted.
    await Bun.sleep(1_500)
    await writer.write('end')
    const readRecords = async () => decodeBatches((await writer.client.fetch(writer.topic, 0)).records).records
    await waitUntil(async () => (await readRecords()).filter(({ value }) => value === 'replaced').length === 1)
    return follow(writer)
  }))

test('on Naru, clients pass expired records, and miss nothing if retention deletes a gap while they are stopped', async () => {
  const writer = await createTopic(naruPort, 'expired')
  const appendExpired = async (): Promise<void> => {
    const records = Array.from({ length: GAPS }, () => ({ value: 'expired' }))
    await naru.call('POST', '/v1/topics/expired/records?ttl=1s', { records })
    await waitUntil(async () => !(await naru.readValues('expired')).includes('expired'))
  }
  await appendExpired()
  const first = await follow(writer, async (catchUp) => {
    await catchUp(null)
    await writer.transact(['end'], 'commit')
  })
  expectRecords(first, { [GAPS]: 'end' })
  await writer.write('end')
  await appendExpired()
  expectRecords(await follow(writer), { [GAPS + 2]: 'end' })
  await writer.expireAll()
  await writer.write('meanwhile', 'end')
  expectRecords(await follow(writer), { [2 * GAPS + 3]: 'meanwhile', [2 * GAPS + 4]: 'end' })
})

test('on Naru, clients resume at a gap after the broker was killed', async () => {
  const before = await createTopic(naruPort, 'restarted')
  await before.transact(['end'], 'commit')
  await before.transact([], 'abort')
  expectRecords(await follow(before), { 0: 'end' })
  await naru.kill()
  naru = await startNaru()
  const after = cleanup.use(new PartitionWriter(naruPort, 'restarted'))
  await after.write('meanwhile', 'end')
  expectRecords(await follow(after), { 3: 'meanwhile', 4: 'end' })
})
