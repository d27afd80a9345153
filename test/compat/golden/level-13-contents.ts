// The part of the golden data folders that needs feature level 13: the endings of jobs, including more scattered ones
// than a queue of that level can remember, an entry in the list of changes, and the setting `push.countAllAttempts`.

import { expect } from 'bun:test'
import type { BrokerProcess } from '../../support/broker-process.ts'
import { PushEndpoint } from '../../support/push-endpoint.ts'
import { expectEventually, type Records } from './reading.ts'

export interface Level13Manifest {
  /** The cause that the release reported for each sampled offset of the topic `scattered`. */
  scatteredCauses: Record<string, string>
}

const ENDED = '/v1/topics/ended/queues/run'
const SCATTERED = '/v1/topics/scattered/queues/run'
const PUSHED = '/v1/topics/ended/queues/push'
/** The ending of each offset of the topic `ended`. */
const CAUSES = ['completed', 'discarded', 'cancelled', 'delivered', 'expired', 'purged']
/** Every second job is dead-lettered, which takes more than the 128 ranges of a partition. */
const SCATTERED_COUNT = 400
const SAMPLED_OFFSETS = [0, 1, 2, 3, 200, 201, 396, 397, 398, 399]

async function readCause(broker: BrokerProcess, queue: string, offset: number): Promise<string | undefined> {
  const { job } = await broker.call<{ job: { ending?: { cause: string } } }>('GET', `${queue}/job?record=0:${offset}`)
  return job?.ending?.cause
}

const readCauses = (broker: BrokerProcess) => Promise.all(CAUSES.map((_, offset) => readCause(broker, ENDED, offset)))

async function readScatteredCauses(broker: BrokerProcess): Promise<Record<string, string>> {
  const entries = SAMPLED_OFFSETS.map(async (offset) => [offset, await readCause(broker, SCATTERED, offset)])
  return Object.fromEntries(await Promise.all(entries))
}

export async function writeLevel13Contents(broker: BrokerProcess, featureLevel: number): Promise<Level13Manifest> {
  for (const topic of ['ended', 'scattered', 'scattered.dead'])
    await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1, config: { retentionMs: -1, archive: 'off' } })
  await writeEachEnding(broker)
  // The queue has no jobs, so a later broker sends nothing to the stored URL, whose port may have been reused.
  using endpoint = new PushEndpoint()
  const push = { url: endpoint.url, countAllAttempts: true }
  await broker.call('PUT', PUSHED, { from: 'latest', deadLetter: null, push })
  return { scatteredCauses: await writeScatteredEndings(broker, featureLevel) }
}

async function writeEachEnding(broker: BrokerProcess): Promise<void> {
  await broker.call('PUT', ENDED, { deadLetter: null })
  await broker.produce(
    'ended',
    CAUSES.slice(0, 4).map((value) => ({ value })),
  )
  const [completed, discarded] = (await broker.call<Records>('POST', `${ENDED}/receive?limit=2&wait=5s`)).records
  await broker.call('POST', `${ENDED}/ack`, { receipts: [completed.receipt] })
  await broker.call('POST', `${ENDED}/nack`, { receipts: [discarded.receipt], dead: true })
  await broker.call('POST', `${ENDED}/discard`, { records: [{ partition: 0, offset: 1 }] })
  await broker.call('POST', `${ENDED}/cancel`, { partition: 0, offset: 2 })
  await broker.call('POST', `${ENDED}/receive?limit=1&ack=now&wait=5s`)
  await broker.call('POST', '/v1/topics/ended/records?ttl=1ms', [{ value: 'expired' }])
  await expectEventually(
    async () => {
      await broker.call('POST', `${ENDED}/receive?limit=1`)
      return broker.call('GET', ENDED)
    },
    { expired: 1 },
  )
  await broker.produce('ended', [{ value: 'purged' }])
  await broker.call('POST', `${ENDED}/purge`)
  await expectEventually(() => readCauses(broker), CAUSES)
}

async function writeScatteredEndings(broker: BrokerProcess, featureLevel: number): Promise<Record<string, string>> {
  await broker.call('PUT', SCATTERED, { deadLetter: 'scattered.dead', keepDead: false })
  await broker.produce(
    'scattered',
    Array.from({ length: SCATTERED_COUNT }, (_, value) => ({ value })),
  )
  for (let left = SCATTERED_COUNT; left > 0;) {
    const { records } = await broker.call<Records>('POST', `${SCATTERED}/receive?limit=100&wait=5s`)
    const receiptsOf = (parity: number) =>
      records.filter(({ value }) => (value as number) % 2 === parity).map(({ receipt }) => receipt)
    await broker.call('POST', `${SCATTERED}/ack`, { receipts: receiptsOf(0) })
    await broker.call('POST', `${SCATTERED}/nack`, { receipts: receiptsOf(1), dead: true })
    left -= records.length
  }
  await expectEventually(() => broker.call('GET', SCATTERED), { deadMoved: SCATTERED_COUNT / 2 })
  const causes = await readScatteredCauses(broker)
  // From feature level 14, a queue stores every ending exactly.
  const forgotten = featureLevel >= 14 ? [] : ['unknown']
  expect(new Set(Object.values(causes))).toEqual(new Set(['completed', 'dead-lettered', ...forgotten]))
  return causes
}

/** Checks that each job has the ending that the release reported, even if that is `unknown`. */
export async function expectLevel13Contents(
  broker: BrokerProcess,
  { scatteredCauses }: Level13Manifest,
): Promise<void> {
  await expectEventually(() => readCauses(broker), CAUSES)
  await expectEventually(() => readScatteredCauses(broker), scatteredCauses)
  await expectEventually(() => broker.call('GET', PUSHED), { push: { countAllAttempts: true } })
}

/** Checks the list of changes, which expires and is not part of a backup. */
export async function expectListedChanges(broker: BrokerProcess): Promise<void> {
  await expectEventually(() => broker.call('GET', '/v1/changes?topic=ended'), {
    changes: expect.arrayContaining([expect.objectContaining({ action: 'purgeQueue' })]),
  })
}
