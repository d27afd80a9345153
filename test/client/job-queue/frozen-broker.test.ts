// While a broker is frozen, the others give a true answer about a job, or a retryable error.

import { expect, test } from 'bun:test'
import { FailoverCluster } from '../../support/cluster.ts'

/** With several queues, the frozen broker leads the topic of one that another broker coordinates. */
const QUEUES = ['a', 'b', 'c', 'd', 'e', 'f']

test('a waiting job is never reported as finished or unknown by its cancellation', async () => {
  await using cleanup = new AsyncDisposableStack()
  const cluster = cleanup.adopt(new FailoverCluster(), (one) => one.end())
  await cluster.startBroker(1)
  await Promise.all([2, 3].map((id) => cluster.startBroker(id)))
  await cluster.settled(3)
  for (const queue of QUEUES) await cluster.broker(1).setUp('POST', `/v1/queues/${queue}/jobs?id=x`, 1)
  process.kill(cluster.broker(3).pid, 'SIGSTOP')
  const cancellations = QUEUES.map(async (queue) => {
    const init = { method: 'POST', body: '{"id":"x"}', headers: { 'content-type': 'application/json' } }
    for (; ; await Bun.sleep(100)) {
      const answer = await (await fetch(`${cluster.urlOf(1)}/v1/queues/${queue}/cancel`, init)).json()
      if (answer.retryable !== true) return answer.summary?.state
    }
  })
  expect(await Promise.all(cancellations)).toEqual(QUEUES.map(() => 'cancelled'))
})
