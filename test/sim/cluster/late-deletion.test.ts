// A deletion with an unknown outcome can reach the controller after the client has created the topic again.

import { expect, spyOn, test } from 'bun:test'
import { startHealthyCluster } from './healthy-cluster.ts'

const DELETION = { kind: 'delete-topic', name: 't' } as const

test.each([true, false])('a late deletion spares a later topic (an earlier one exists: %p)', (exists) => {
  const cluster = startHealthyCluster()
  const [controller, { broker, peers }] = cluster.brokers.map(({ life }) => life!)
  const submit = (command: Parameters<NonNullable<typeof broker>['submit']>[0]) =>
    cluster.finish(controller.broker!.submit(command))
  if (exists) submit({ kind: 'create-topic', name: 't' })
  const send = peers.send.bind(peers)
  const delayed: Parameters<typeof send>[] = []
  spyOn(peers, 'send').mockImplementation((...message) =>
    Buffer.concat(message[3]).includes(DELETION.kind) ? delayed.push(message) > 0 : send(...message),
  )
  expect(cluster.finish(broker!.submit(DELETION)).kind).toBe(exists ? 'unknown-outcome' : 'unknown-topic')

  submit(DELETION)
  expect(submit({ kind: 'create-topic', name: 't' }).kind).toBe('created')
  for (const message of delayed) send(...message)
  cluster.pass(1_000)
  expect(controller.broker!.image.topicNamed('t')).not.toBeNull()
})

test('a broker that has not learned of a new topic deletes it', () => {
  const cluster = startHealthyCluster()
  const [controller, other] = cluster.brokers.map(({ life }) => life!.broker!)
  cluster.finish(controller.submit({ kind: 'create-topic', name: 't' }))
  cluster.pass(100)
  cluster.links.cut(1, 2)
  cluster.finish(controller.submit(DELETION))
  cluster.finish(controller.submit({ kind: 'create-topic', name: 't' }))
  const deletion = other.submit(DELETION)
  cluster.links.heal(1, 2)
  expect(cluster.finish(deletion).kind).toBe('deleted')
})
