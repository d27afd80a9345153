// The promises of the job guides for the `JobQueue` class.

import { JobQueue, NonRetryableError } from '../../../src/client/index.ts'
import { jobQueueGrants } from '../../../src/core/foundation/access/index.ts'
import { assertEqual, assertMatch, type ClientPromise, failureOf, range, type Stage } from './stage.ts'

async function open(stage: Stage, role: 'worker' | 'requester'): Promise<JobQueue<number, number>> {
  const { brokers, topic } = stage
  const grants = jobQueueGrants(role, [topic])
  const { key } = await stage.admin<{ key: string }>('POST', '/v1/keys', { name: crypto.randomUUID(), grants })
  const queue = new JobQueue<number, number>(topic, { brokers, key, onWarning() {} })
  stage.defer(() => queue.close({ timeoutMs: 0 }))
  return queue
}

export const PROMISES: readonly ClientPromise[] = [
  {
    title: 'a worker creates its queue, and each wait gets the outcome of its own job',
    async run(stage) {
      const [worker, requester] = [await open(stage, 'worker'), await open(stage, 'requester')]
      await worker.work(({ value }) => (value < 0 ? Promise.reject(new NonRetryableError('negative')) : value))
      const added = await Promise.all(range(0, 10).map((n) => requester.add(n, n % 2 === 0 ? {} : { delayMs: 1 })))
      for (const [n, { id }] of added.entries()) assertEqual(await requester.result(id), n)
      assertEqual((await requester.get(added[3].id))?.result, 3)
      assertEqual((await requester.get((await requester.add(0, { delayMs: 3_600_000 })).id))?.state, 'delayed')
      assertEqual(await requester.get('unknown'), null)
      assertEqual((await requester.add(99, { id: added[0].id })).duplicate, true)
      assertMatch(await failureOf(requester.result((await requester.add(-1)).id)), /negative/)
    },
  },
]
