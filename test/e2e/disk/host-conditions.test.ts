// Checks that each condition of `BrokerHost` reaches a running broker. Durations have only lower bounds.

import { expect } from 'bun:test'
import type { HostConditions } from '../../support/broker-host.ts'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { suiteRequiring } from '../../support/requirements.ts'

const { test, beforeAll, afterAll } = suiteRequiring('C compiler', 'seccomp')
const DELAY_MS = 200
const DAY_MS = 86_400_000
let cluster: ClusterProcesses

const produce = () => cluster.broker(1).produce('t', [{ value: 1 }])
const setAll = (conditions: HostConditions) => cluster.up.forEach((id) => cluster.host(id).set(conditions))

beforeAll(async () => {
  cluster = await ClusterProcesses.startUnder({ peerRoundTripMs: 0, readMs: 0 }, 2)
  await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 1 })
  await produce()
})
afterAll(() => cluster.end())

for (const [condition, action] of Object.entries({
  syncMs: produce,
  peerRoundTripMs: () => cluster.broker(2).call('PUT', '/v1/topics/forwarded', { partitions: 1 }),
  clientRoundTripMs: () => cluster.status(1),
})) {
  test(`${condition} delays a request`, async () => {
    setAll({ [condition]: DELAY_MS })
    const startMs = performance.now()
    await action()
    setAll({ [condition]: 0 })
    expect(performance.now() - startMs).toBeGreaterThan(DELAY_MS * 0.95)
  })
}

test('a hung disk holds a write until it recovers', async () => {
  setAll({ isDiskHung: true })
  const written = produce()
  expect(await Promise.race([written, Bun.sleep(DELAY_MS).then(() => 'held')])).toBe('held')
  setAll({ isDiskHung: false })
  await written
})

test('a full disk rejects writes until it has space', async () => {
  const write = async () => (await cluster.broker(1).tryProduce('t', 'x'.repeat(100_000))).text()
  setAll({ freeBytes: 0 })
  await pollUntilTrue(Date.now() + 60_000, async () => (await write()).includes('disk-low'))
  setAll({ freeBytes: null })
  await pollUntilTrue(Date.now() + 60_000, async () => (await cluster.broker(1).tryProduce('t', 'x')).ok)
})

// A broker serves recent records from memory, so this test reads with another program.
test('readMs delays a file read', async () => {
  const program = `const file = fs.openSync(process.execPath), startMs = performance.now()
    fs.read(file, Buffer.alloc(1), 0, 1, 0, () => console.write(String(performance.now() - startMs)))`
  const host = cluster.host(3)
  host.set({ readMs: DELAY_MS })
  const { stdout } = Bun.spawn([process.execPath, '-e', program], { env: host.environment })
  expect(Number(await stdout.text())).toBeGreaterThan(DELAY_MS * 0.95)
})

test('a clock offset shifts the timestamps that a broker logs', async () => {
  const broker = cluster.broker(2)
  cluster.host(2).set({ clockOffsetMs: 2 * DAY_MS })
  process.kill(broker.pid, 'SIGTERM')
  await pollUntilTrue(Date.now() + 60_000, async () =>
    broker.output.matchAll(/"time":"(.*?)"/g).some(([, time]) => Date.parse(time) > Date.now() + DAY_MS),
  )
})
