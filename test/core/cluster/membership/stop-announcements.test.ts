import { expect, test } from 'bun:test'
import { StopAnnouncements } from '../../../../src/core/cluster/membership/stop-announcements.ts'
import { InvalidPeerMessageError } from '../../../../src/core/foundation/ports/index.ts'

const encode = (state: string) => Buffer.from(JSON.stringify({ state, brokerEpoch: 7 }))

/** `states` lists the brokers from 1 upwards. Broker 1 is the local one. */
function start(states: string, voters = [1, 2, 3]) {
  const sent: unknown[] = []
  const listeners = {}
  const peers = {
    listen: (subject, listener) => (listeners[subject] = listener),
    send: (to, _, __, [bytes]) => sent.push([to, JSON.parse(Buffer.from(bytes).toString())]),
  }
  const image = { broker: (nodeId: number) => ({ brokerEpoch: 5, isStopping: nodeId === 4 }) }
  const announced: unknown[] = []
  const stops = new StopAnnouncements({
    nodeId: 1,
    peers,
    image: () => image,
    voters: () => voters,
    onAnnounced: () => announced.push(1),
  })
  const [own, ...others] = states.split(' ')
  for (const [n, state] of others.entries()) {
    const peer = { nodeId: n + 2 }
    listeners.stop.onUp(peer)
    if (state === 'down') stops.onDown(peer)
    if (state !== 'staying') stops.onMessage(peer, encode(state === 'down' ? 'stopping' : state))
  }
  if (own !== 'staying') stops.announce(own)
  return { stops, sent, announced }
}

test.each([
  ['staying down down', [1, 2, 3], ''],
  ['finished', [1], ''],
  ['finished staying down', [1, 2, 3], ''],
  ['finished stopping staying', [1, 2, 3], ''],
  ['finished stopping down', [1, 2, 3], 'lacksSuccessors isNeeded'],
  ['finished stopping stopping staying', [1, 2, 3], 'lacksSuccessors isNeeded'],
  ['finished finished finished', [1, 2, 3], 'lacksSuccessors lacksQuorum'],
  ['finished down down', [1, 2, 3], 'lacksSuccessors lacksQuorum'],
  ['finished staying down down', [1, 2, 3, 4], 'lacksSuccessors lacksQuorum'],
  ['finished finished finished finished stopping', [1, 2, 3, 4, 5], 'lacksSuccessors isNeeded'],
  ['finished stopping', [1], 'isNeeded'],
  ['finished stopping', [2], 'lacksSuccessors isNeeded'],
  ['finished staying', [1], ''],
])('among the brokers "%s" with the voters %j, the first finds "%s"', (states, voters, expected) => {
  const { stops } = start(states, voters)
  expect(['lacksSuccessors', 'lacksQuorum', 'isNeeded'].filter((name) => stops[name]).join(' ')).toBe(expected)
})

test.each([
  ['stopping staying down', [null, 1, 2, 3]],
  ['stopping stopping down', [1, 2]],
  ['finished staying staying', []],
])('among the brokers "%s", the first waits for the leaders %j', (states, leaders) => {
  expect([null, 1, 2, 3].filter((leader) => start(states).stops.mayAwaitLeader(leader))).toEqual(leaders)
})

test('a stop is sent and stored only once', () => {
  const { stops, sent, announced } = start('stopping staying finished stopping')
  expect(sent).toEqual([2, 3, 4].map((to) => [to, { state: 'stopping', brokerEpoch: 5 }]))
  expect([...stops.unmarked()]).toEqual([
    { nodeId: 1, brokerEpoch: 5 },
    { nodeId: 3, brokerEpoch: 7 },
  ])
  expect([announced.length, [1, 2, 3, 9].filter((nodeId) => stops.hasAnnounced(nodeId))]).toEqual([3, [1, 3]])
  expect([...start('stopping').stops.unmarked()]).toEqual([])
})

test('a malformed announcement is refused', () => {
  expect(() => start('staying gone')).toThrow(InvalidPeerMessageError)
})
