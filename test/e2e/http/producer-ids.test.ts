// Tests idempotent producers that outlive the broker's data folder. A write must never be acknowledged as a duplicate
// of another producer's record.

import { cpSync, rmSync } from 'node:fs'
import { afterEach, beforeEach, expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'

let scratch: ReturnType<typeof createScratchFolder>
const running: BrokerProcess[] = []

beforeEach(() => {
  scratch = createScratchFolder('producer-ids')
})

afterEach(async () => {
  for (const broker of running.splice(0)) await broker.kill()
  scratch.remove()
})

async function start(): Promise<BrokerProcess> {
  const broker = await BrokerProcess.start({ data: `${scratch.folder}/data` })
  running.push(broker)
  return broker
}

/** An idempotent producer that keeps its id and sequence number across broker restarts and data loss. */
class IdempotentProducer {
  seq = 0
  readonly #identity: { producerId: number; producerEpoch: number }

  constructor(identity: { producerId: number; producerEpoch: number }) {
    this.#identity = identity
  }

  static async at(broker: BrokerProcess): Promise<IdempotentProducer> {
    return new IdempotentProducer(await broker.call('POST', '/v1/producers'))
  }

  async send(broker: BrokerProcess, value: string): Promise<{ status: number; code: string | undefined }> {
    const response = await fetch(`${broker.url}/v1/topics/t/partitions/0/records`, {
      method: 'POST',
      body: value,
      headers: {
        'content-type': 'text/plain',
        'producer-id': `${this.#identity.producerId}`,
        'producer-epoch': `${this.#identity.producerEpoch}`,
        'producer-seq': `${this.seq}`,
      },
    })
    const { code } = (await response.json()) as { code?: string }
    if (response.ok) this.seq++
    return { status: response.status, code }
  }
}

async function createTopic(broker: BrokerProcess): Promise<void> {
  await broker.call('PUT', '/v1/topics/t', { partitions: 1 })
}

test('a broker rejects a producer id that was issued before the data folder was wiped', async () => {
  let broker = await start()
  await createTopic(broker)
  const old = await IdempotentProducer.at(broker)
  for (const value of ['1', '2', '3']) expect(await old.send(broker, value)).toMatchObject({ status: 200 })
  await broker.stop()
  rmSync(`${scratch.folder}/data`, { recursive: true })
  broker = await start()
  await createTopic(broker)
  const young = await IdempotentProducer.at(broker)
  for (const value of ['a', 'b', 'c', 'd']) expect(await young.send(broker, value)).toMatchObject({ status: 200 })
  expect(await old.send(broker, '4')).toMatchObject({ status: 409, code: 'unknown-producer' })
  expect(await broker.readValues('t')).toEqual(['a', 'b', 'c', 'd'])
})

test('a broker restored from a backup does not reissue a producer id that was issued after the backup was taken', async () => {
  let broker = await start()
  await createTopic(broker)
  const before = await IdempotentProducer.at(broker)
  expect(await before.send(broker, 'kept')).toMatchObject({ status: 200 })
  await broker.stop()
  cpSync(`${scratch.folder}/data`, `${scratch.folder}/backup`, { recursive: true })
  broker = await start()
  const old = await IdempotentProducer.at(broker)
  for (const value of ['1', '2', '3']) expect(await old.send(broker, value)).toMatchObject({ status: 200 })
  await broker.stop()
  rmSync(`${scratch.folder}/data`, { recursive: true })
  cpSync(`${scratch.folder}/backup`, `${scratch.folder}/data`, { recursive: true })
  broker = await start()
  const young = await IdempotentProducer.at(broker)
  for (const value of ['a', 'b', 'c', 'd']) expect(await young.send(broker, value)).toMatchObject({ status: 200 })
  expect(await old.send(broker, '4')).toMatchObject({ status: 409, code: 'unknown-producer' })
  expect(await before.send(broker, 'still its own')).toMatchObject({ status: 200 })
  expect(await broker.readValues('t')).toEqual(['kept', 'a', 'b', 'c', 'd', 'still its own'])
})

test('a broker rejects a producer id that it has not issued yet, and accepts writes from the next real producer', async () => {
  const broker = await start()
  await createTopic(broker)
  const owner: { producerId: number; producerEpoch: number } = await broker.call('POST', '/v1/producers')
  const guessed = new IdempotentProducer({ ...owner, producerId: owner.producerId + 1 })
  expect(await guessed.send(broker, 'guessed')).toMatchObject({ status: 409, code: 'unknown-producer' })
  const next = await IdempotentProducer.at(broker)
  expect(await next.send(broker, 'its own')).toMatchObject({ status: 200 })
  expect(await broker.readValues('t')).toEqual(['its own'])
})
