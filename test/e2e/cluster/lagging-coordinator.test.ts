// Tests that a queue works as soon as it is created, although its coordinator receives metadata late. Each case uses
// enough queues that the lagging broker coordinates some of them.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { SqsTestClient } from '../../conformance/sqs/sqs-client.ts'
import { createScratchFolder } from '../../support/broker-process.ts'
import { startRetries } from '../../support/retry-deadline.ts'
import { ChaosCluster } from '../chaos/chaos-cluster.ts'
import { HEALTHY_LINK } from '../chaos/network-proxy.ts'
import { repetitions } from '../../support/repetitions.ts'

const QUEUE_COUNT = 16
const LAG_MS = 200

const scratch = createScratchFolder('lagging')
const cluster = new ChaosCluster(scratch.folder, ['--broker-session-ms', '15000'])
/** The broker that receives the requests. It is neither the controller nor the lagging broker. */
let entry: number
const sqs = new SqsTestClient(() => ({
  name: 'entry',
  port: 0,
  fetch: (path, init) => fetch(cluster.urlOf(entry) + path, init),
}))

beforeAll(async () => {
  await cluster.begin(3)
  // Create the internal topic, so that no case waits for it.
  await cluster.call('PUT', '/v1/topics/first', {})
  await cluster.call('PUT', '/v1/topics/first/queues/q', {})
  const { controller } = await cluster.call('GET', '/v1/cluster')
  const [lagging, other] = cluster.ids.filter((id) => id !== controller)
  entry = other
  cluster.wires.set(controller, lagging, { ...HEALTHY_LINK, delayMs: LAG_MS })
})

afterAll(async () => {
  await cluster.end()
  scratch.remove()
})

const APIS = {
  SQS: {
    async use(QueueName) {
      const { QueueUrl } = await sqs.call('CreateQueue', { QueueName })
      await sqs.call('SendMessage', { QueueUrl, MessageBody: 'job' })
      // A change of coordinator ends a long poll early.
      for (const backOff = startRetries('ReceiveMessage'); ; await backOff(50)) {
        const { Messages } = await sqs.call('ReceiveMessage', { QueueUrl, WaitTimeSeconds: 20 })
        if (Messages !== undefined) return Messages[0].Body
      }
    },
    remove: (name) => sqs.call('DeleteQueue', { QueueUrl: `/000000000000/${name}` }),
  },
  HTTP: {
    async use(name) {
      await ask('PUT', name, {})
      await ask('PUT', `${name}/queues/q`, {})
      await ask('POST', `${name}/records`, { value: 'job' })
      for (const backOff = startRetries('receive'); ; await backOff(0)) {
        const { records } = await ask('POST', `${name}/queues/q/receive?wait=1s`)
        if (records.length > 0) return records[0].value
      }
    },
    remove: (name) => ask('DELETE', name),
  },
}

/** Sends a request, and repeats it after a retryable error. */
async function ask(method, path, body) {
  for (const backOff = startRetries(`${method} ${path}`); ; await backOff(50)) {
    const response = await cluster.ask(entry, method, `/v1/topics/${path}`, body)
    if (response.status === 0 || response.body?.retryable === true) continue
    expect([method, path, response.body?.code]).toEqual([method, path, undefined])
    return response.body
  }
}

test.each(repetitions(Object.keys(APIS)))(
  'a queue that is created or recreated with the %s API delivers a job',
  async (api) => {
    const { use, remove } = APIS[api]
    const runs = Array.from({ length: QUEUE_COUNT }, async (_, i) => {
      const name = `${api}-${i}`
      expect(await use(name)).toBe('job')
      await remove(name)
      expect(await use(name)).toBe('job')
    })
    expect((await Promise.allSettled(runs)).flatMap(({ reason }) => reason?.message ?? [])).toEqual([])
  },
)
