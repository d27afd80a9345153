// Measures deliveries to pages that hold tickets, beside another executable, and what revocations cost.
//
//   scripts/build && bun test/bench/rooms.ts OTHER_EXECUTABLE [--sockets 5000] [--rounds 7] [--seconds 2]
//
// Each user has a socket and a ticket for one room of 50 members. The rounds alternate between the two brokers. A probe
// then sends health checks without a pause, so its slowest response is an upper bound for a hold of the event loop.

import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { cpuSeconds } from './servers.ts'
import { type Deliveries, openSockets, VALUE } from './subscriber-sockets.ts'

const ROOM_MEMBERS = 50
const REVOCATIONS_PER_S = 20

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    sockets: { type: 'string', default: '5000' },
    rounds: { type: 'string', default: '7' },
    seconds: { type: 'string', default: '2' },
  },
})
const [sockets, rounds, roundMs] = [Number(values.sockets), Number(values.rounds), 1_000 * Number(values.seconds)]
const rooms = Math.ceil(sockets / ROOM_MEMBERS)
const median = (numbers: number[]): number => numbers.toSorted((a, b) => a - b)[numbers.length >> 1]

interface Site {
  readonly broker: BrokerProcess
  readonly deliveries: Deliveries
}

await using stack = new AsyncDisposableStack()
const { folder } = stack.adopt(createScratchFolder('rooms'), ({ remove }) => remove())

async function openSite(name: string, binary?: string): Promise<Site> {
  const options = {
    data: join(folder, name),
    flags: ['--push-connections-max', `${2 * sockets}`],
    ...(binary && { binary }),
  }
  const broker = stack.adopt(await BrokerProcess.start(options), (started) => started.kill())
  await broker.call('PUT', '/v1/topics/t', { partitions: 1 })
  const urls: string[] = []
  for (let user = 0; user < sockets; user++) {
    const request = { topics: ['t'], subject: `u${user}`, tags: [`r${user % rooms}`] }
    const { ticket } = await broker.call<{ ticket: string }>('POST', '/v1/tickets', request)
    urls.push(`ws://127.0.0.1:${broker.port}/v1/ws?ticket=${ticket}`)
  }
  const subscribe = (): string => JSON.stringify({ op: 'subscribe', id: 's', topics: ['t'] })
  return { broker, deliveries: stack.use(await openSockets((user) => urls[user], sockets, subscribe, 'subscribed')) }
}

/** Sends a message to every room, again and again. Returns the deliveries per second of the broker's CPU time. */
async function measureDeliveries({ broker, deliveries }: Site): Promise<number> {
  const [first, before, endMs] = [deliveries.count, cpuSeconds(broker.pid), performance.now() + roundMs]
  while (performance.now() < endMs) {
    const total = deliveries.count + sockets
    for (let room = 0; room < rooms; room++)
      await broker.call('POST', '/v1/topics/t/records', { value: VALUE, tags: [`r${room}`] })
    await deliveries.reach(total)
  }
  return (deliveries.count - first) / (cpuSeconds(broker.pid) - before)
}

/** Calls `act` twenty times a second, and reports the slowest health checks of that time. */
async function probe({ url }: BrokerProcess, label: string, act: (step: number) => Promise<unknown>): Promise<void> {
  const latencies: number[] = []
  const steps = (5 * roundMs * REVOCATIONS_PER_S) / 1_000
  const acting = Promise.all(
    Array.from({ length: steps }, (_, step) => Bun.sleep((1_000 * step) / REVOCATIONS_PER_S).then(() => act(step))),
  )
  while (Bun.peek.status(acting) === 'pending') {
    const startMs = performance.now()
    await (await fetch(`${url}/healthz`)).text()
    latencies.push(performance.now() - startMs)
  }
  await acting
  const slowest = latencies.sort((a, b) => b - a).slice(0, 3)
  console.log(
    `${label}: the slowest of ${latencies.length} health checks took ${slowest.map((ms) => ms.toFixed(1)).join(', ')} ms`,
  )
}

const [own, other] = [await openSite('own'), await openSite('other', positionals[0])]
const rates: (readonly [own: number, other: number])[] = []
for (let round = 0; round <= rounds; round++) rates.push([await measureDeliveries(own), await measureDeliveries(other)])
rates.shift() // The first round warms up.
const [ownRate, otherRate] = [0, 1].map((at) => Math.round(median(rates.map((pair) => pair[at]))))
const ratio = median(rates.map(([one, another]) => one / another)).toFixed(2)
console.log(
  `deliveries per CPU second with ${sockets} sockets: ${ownRate}, the other executable ${otherRate}, ratio ${ratio}`,
)
const [revocations, cpuBefore] = [Math.min(200, sockets), cpuSeconds(own.broker.pid)]
for (let step = 1; step <= revocations; step++)
  await own.broker.call('POST', '/v1/tickets/revoke', { subject: `u${sockets - step}` })
console.log(
  `CPU time of a revocation: ${((1_000 * (cpuSeconds(own.broker.pid) - cpuBefore)) / revocations).toFixed(2)} ms`,
)
await probe(own.broker, 'without revocations', async () => {})
await probe(own.broker, `with ${REVOCATIONS_PER_S} revocations a second`, (step) =>
  own.broker.call('POST', '/v1/tickets/revoke', { subject: `u${step}` }),
)
