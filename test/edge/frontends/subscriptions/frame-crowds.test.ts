// Tests the bound on incoming WebSocket frames with large crowds, which are too slow for mutation testing.

import { expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { closed, createBroker, MIB } from './frame-rig.ts'

test('any crowd stays within the memory limit, and each client above the minimum rate finishes its frame', async () => {
  const crowd = fc.record({
    count: fc.integer({ min: 1, max: 100 }),
    bytes: fc.constantFrom(30_000, 500_000, 2 * MIB),
    bytesPerS: fc.constantFrom(20_000, 250_000, 1_000_000),
    isStalling: fc.boolean(),
  })
  const property = fc.property(fc.array(crowd, { minLength: 1, maxLength: 3 }), (crowds) => {
    const broker = createBroker(256, 100)
    const healthy = crowds.flatMap(({ count, bytes, bytesPerS, isStalling }) => {
      const clients = broker.connect(count).map((one) => one.send(bytes, bytesPerS, bytes - Number(isStalling)))
      return isStalling || bytesPerS < 65_536 ? [] : clients
    })
    const unfinished = () => healthy.filter(({ stored }) => stored === 0).length
    for (let s = 0; s < 10 || (s < 1_000 && unfinished() > 0); s++) broker.pass(1_000)
    expect(unfinished()).toBe(0)
    expect(broker.peakMib).toBeLessThan(256)
  })
  await fc.assert(property, { numRuns: 12 })
})

test('unfinished frames are bounded on a large host, where idle sockets keep their buffers', () => {
  const broker = createBroker(64_000, 0)
  const idle = broker.connect(10).map((one) => one.send(MIB))
  const stalling = broker.connect(500).map((one) => one.send(2 * MIB, 500_000, 2 * MIB - 1))
  broker.pass(30_000)
  expect(broker.peakMib).toBeLessThan(320)
  expect([closed(idle), closed(stalling) > 0]).toEqual([0, true])
})
