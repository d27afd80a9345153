// Whatever a handler throws leaves a readable reason, and a handler that would not run is refused.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import * as client from '../../src/client/index.ts'
import { createScratchFolder } from '../support/broker-process.ts'
import { BrokerFixture } from './broker-fixture.ts'

const scratch = createScratchFolder('second-copy')
let fixture: BrokerFixture
let secondCopy: typeof client

beforeAll(async () => {
  fixture = await BrokerFixture.start()
  const entrypoints = [join(import.meta.dir, '../../src/client/worker/job-errors.ts')]
  const { outputs } = await Bun.build({ entrypoints, outdir: scratch.folder, minify: true })
  secondCopy = await import(outputs[0].path)
})
afterAll(async () => {
  await fixture.end()
  scratch.remove()
})

/** Lets a handler throw once. Returns the state of the job, and the error with which the worker has stopped. */
async function throwOnce(error: unknown): Promise<object> {
  const topic = crypto.randomUUID()
  const admin = new client.Admin({ brokers: fixture.url })
  await admin.putQueue(topic, 'q', { backoffMs: [3_600_000] })
  await client.send({ brokers: fixture.url }, topic, { value: 1, headers: { 'job-id': 'j' } })
  const worker = new client.Worker({ brokers: fixture.url, topic, queue: 'q' })
  const running = worker.run(() => {
    void worker.close()
    throw error
  })
  const stoppedBy = await running.catch((failure: unknown) => failure)
  return { ...(await admin.findJob(topic, 'q', 'j')).job, stoppedBy }
}

test.concurrent.each([
  [{ code: 'E_CARD', message: 'the card was declined' }, 'the card was declined'],
  [{ code: 42 }, '{"code":42}'],
  [new AggregateError([new Error('no IPv6'), new Error('no IPv4')]), 'no IPv6; no IPv4'],
  [new RangeError(), 'RangeError'],
  ['text', 'text'],
])('a handler that throws %p leaves the reason %p', async (error, reason) => {
  expect(await throwOnce(error)).toMatchObject({ attempts: 1, reason })
})

test.concurrent('the errors of a second copy of the package have their effect', async () => {
  class Renamed extends secondCopy.NonRetryableError {
    override readonly name = 'Renamed'
  }
  const stop = new secondCopy.StopWorkerError('no database')
  const ofAnotherLibrary = Object.assign(new Error('no'), { name: 'NonRetryableError' })
  const errors = [new secondCopy.PostponeError(60_000), new Renamed('no'), ofAnotherLibrary, stop]
  expect(await Promise.all(errors.map(throwOnce))).toMatchObject([
    { attempts: 0 },
    { state: 'dead' },
    { state: 'retrying' },
    { attempts: 0, stoppedBy: stop },
  ])
})

test.each([function* () {}, async function* () {}])(
  'every call that takes a handler refuses a generator',
  async (handler) => {
    const brokers = fixture.url
    const consumer = new client.Consumer({ brokers, topics: 't', group: 'g' })
    const producer = new client.Producer({ brokers })
    const calls = [
      () => new client.Worker({ brokers, topic: 't', queue: 'q' }).run(handler),
      () => consumer.run(handler),
      () => consumer.transact(producer, handler),
      () => producer.transaction(handler),
    ]
    for (const call of calls) await expect(Promise.try(call)).rejects.toThrow('cannot be a generator')
  },
)
