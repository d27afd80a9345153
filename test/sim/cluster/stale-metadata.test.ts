// A broker that cannot confirm its metadata must not conclude from it that a topic, a setting or a feature is missing.
// Clients do not retry such errors.

import { expect, spyOn, test } from 'bun:test'
import { replicaOperations } from '../../../src/edge/frontends/api/replication/replicas.ts'
import { webhookOperations } from '../../../src/edge/frontends/api/webhooks/webhooks.ts'
import { prepareIndexedTopic } from '../../../src/edge/operations/changes/queue-topics.ts'
import { authorizeCopies } from '../../../src/edge/operations/index.ts'
import { Problem } from '../../../src/edge/wire/index.ts'
import { startHealthyCluster } from './healthy-cluster.ts'

const writer = {
  topicsRefusal: (action, topics) => (action === 'create' && topics.length > 0 ? new Problem('forbidden', '') : null),
}
const append = { backup: 'b', topicId: 'a'.repeat(20), partition: 0, bytes: new Uint8Array(0), startOffset: 0 }

function operation(id, body = {}) {
  const { run } = [...webhookOperations, ...replicaOperations].find((one) => one.id === id)
  const address = { topic: 't', webhook: 'w', broker: 9 }
  return (broker) =>
    run(
      { broker },
      { address, caller: writer, query: { flag: () => true, problem: null }, body: Buffer.from(JSON.stringify(body)) },
    )
}

const REQUESTS = [
  {
    name: 'a restore into an unknown topic',
    send: (broker) => broker.backups.append(append),
    final: 'backup-conflict',
    retryable: 'backup-unavailable',
  },
  {
    name: 'a results topic without an index',
    send: (broker) => prepareIndexedTopic(broker, 'results', 't', { caller: writer }),
    final: 'invalid',
  },
  {
    name: 'a copy to an unknown topic',
    send: (broker) => authorizeCopies(broker, writer, ['dead']),
    final: 'forbidden',
  },
  { name: 'a lossy removal', send: operation('forgetBroker'), final: 'unknown-broker' },
  { name: 'a lossy replacement', send: operation('replaceBroker', { acceptDataLoss: true }), final: 'unknown-broker' },
]

test.each(REQUESTS)('$name fails for good only with confirmed metadata', async (request) => {
  const { send, final, retryable = 'no-leader' } = request
  const cluster = startHealthyCluster()
  const { broker } = cluster.brokers[1].life
  cluster.finish(broker.submit({ kind: 'create-topic', name: 't' }))
  spyOn(broker.member, 'catchUp').mockResolvedValueOnce({ kind: 'no-controller' })
  const replies = [cluster.finish(send(broker)), cluster.finish(send(broker))]
  const errors = await Promise.all(replies.map((reply) => (reply instanceof Response ? reply.json() : reply)))
  expect(errors.map(({ code, kind }) => code ?? kind)).toEqual([retryable, final])
})
