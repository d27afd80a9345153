// An invalid request or reply fails only its own request, and is reported. The simulation fails if a receiver refuses one.

import { expect, spyOn, test } from 'bun:test'
import { PEER_MESSAGE_BYTES_MAX } from '../../../src/core/foundation/ports/index.ts'
import { ServedCluster } from '../maintenance/served-cluster.ts'

const LONG = 'x'.repeat(2_000)
const QUEUE = { topic: 't', queue: 'q' }

/** Broker 1 is the controller and leads everything, and broker 2 sends the requests. */
function start() {
  const cluster = new ServedCluster(1)
  const { sim } = cluster
  const [served, sender] = [1, 2].map((nodeId) => sim.brokerOf(nodeId)!.life!.parts!)
  for (const nodeId of [2, 3]) sim.finish(served.member.operate({ kind: 'drain-broker', nodeId, drains: 'leaders' }))
  sim.finish(cluster.call('PUT', 'topics/t', { partitions: 1 }))
  sim.finish(cluster.call('PUT', 'topics/t/queues/q', {}))
  sim.pass(500)
  const topicId = sim.image!.topicNamed('t')!.id
  const { router } = cluster.frontOf(2).subscriptions.coordinators
  const ask = async (item: object, bytes?: Uint8Array) => {
    const response = await sender.peerTransport.request(1, 5_000, (id) => ({ id, topicId, ...item }), bytes)
    return response.refusal ?? response.reply ?? response
  }
  return { cluster, sim, served, sender, router, ask }
}

const LIST_USES = { kind: 'command', command: 'list-uses' }
const CASES: [name: string, kind: string, send: (rig: ReturnType<typeof start>) => Promise<{ kind: string }>][] = [
  ['an item', 'undecidable', ({ ask }) => ask({ kind: 'trim', partition: 0, beforeOffset: Infinity })],
  ['a fetch', 'leader-lost', ({ ask }) => ask({ kind: 'open' })],
  [
    'the response to an item',
    'leader-lost',
    ({ served, ask }) => {
      spyOn(served.fetchPath, 'trimLocal').mockResolvedValue({ logStartOffset: -1 })
      return ask({ kind: 'trim', partition: 0, beforeOffset: 0 })
    },
  ],
  ['a command', 'undecidable', ({ ask }) => ask(LIST_USES, Buffer.from('{}'))],
  [
    'the reply to a command',
    'unknown-outcome',
    ({ served, ask }) => {
      const uses = Array(1_000).fill({ kind: 'queue', name: LONG })
      spyOn(served.commands, 'decode').mockReturnValue(async () => ({ kind: 'uses', uses, isComplete: true }))
      return ask(LIST_USES, Buffer.from('{"topic":"t","ranges":[]}'))
    },
  ],
  ['a call', 'undecidable', ({ router }) => router.call({ kind: 'count', address: { ...QUEUE, more: 1 } })],
  [
    'a call above the size limit',
    'undecidable',
    ({ router }) => router.call({ kind: 'count', address: QUEUE, more: 'x'.repeat(PEER_MESSAGE_BYTES_MAX) }),
  ],
  [
    'the reply to a call',
    'unknown-outcome',
    ({ served, router }) => {
      spyOn(served.queues, 'settle').mockResolvedValue({ lost: [-1] })
      return router.call({ kind: 'settle', request: { ...QUEUE, receipts: [], settlement: { kind: 'release' } } })
    },
  ],
  [
    'the reply of the controller',
    'unknown-outcome',
    ({ served, sender }) => {
      const decide = served.metadata.decide.bind(served.metadata)
      const answer = { kind: 'decided', reply: { kind: 'unknown-topic', name: LONG }, end: 0 }
      served.metadata.decide = async (command) => (command.kind === 'delete-topic' ? answer : decide(command))
      return sender.member.forwarding.submit({ kind: 'delete-topic', name: 'absent' })
    },
  ],
]

test.each(CASES)('if %s is invalid, only its request fails, with %s', (_, kind, send) => {
  const rig = start()
  const { sim, ask } = rig
  let reportCount = 0
  for (const { life } of sim.brokers)
    life!.peers.reportWithheld = () => {
      reportCount++
    }
  const startMs = sim.world.now
  const results = sim.finish(Promise.all([ask({ kind: 'ask-status' }), send(rig), ask({ kind: 'ask-status' })]))
  expect(results.map((result) => result.kind)).toEqual(['status-told', kind, 'status-told'])
  expect(sim.world.now - startMs).toBeLessThan(100)
  expect(reportCount).toBeGreaterThan(0)
})

test.each([
  { kind: 'delete-topic', name: LONG },
  { kind: 'upgrade-cluster', level: Number.MAX_SAFE_INTEGER },
])(
  "the command $kind, if no message can carry it, gets the controller's refusal from another broker too",
  (command) => {
    const { sim, served, sender } = start()
    const [local, remote] = [served, sender].map(({ member }) => sim.finish(member.forwarding.submit(command)))
    expect(remote.kind).toBe(local.kind)
  },
)

test('a withheld message fails the simulation', () => {
  const { sim, ask } = start()
  expect(() => sim.finish(ask({ kind: 'open' }).then(() => sim.sleep(10)))).toThrow('would refuse')
})

test('every broker lists the same uses of a dead-letter topic that 2,000 queues with long names share', () => {
  const { cluster, sim, served } = start()
  const source = 's'.repeat(249)
  const { topicId } = sim.finish(cluster.call('PUT', `topics/${source}`, { partitions: 1 }))
  const queues = Array.from({ length: 2_000 }, (_, n) => ({
    topicId,
    queue: `${n}`.padEnd(249, 'q'),
    settings: { deadLetter: 't', keepDead: true },
  }))
  spyOn(served.queues, 'localQueues').mockReturnValue(queues)
  const [local, remote] = [1, 2].map((nodeId) =>
    sim.finish(cluster.call('GET', 'topics/t/uses', undefined, {}, cluster.frontOf(nodeId))),
  )
  expect(remote).toEqual(local)
  expect(remote.uses.length).toBeGreaterThan(1_800)
})
