// Tests the `set-visibility` settlement and the purge of a queue.

import { describe, expect, test } from 'bun:test'
import { QueueMachineRig, TEST_QUEUE_NAME } from './queue-machine-rig.ts'

const visibility = (leaseMs: number) => ({ kind: 'set-visibility', leaseMs }) as const

describe('set-visibility', () => {
  test('0 fails the attempt, after which the receipt works until the record is redelivered', () => {
    const rig = new QueueMachineRig().put({ backoffMs: [0] })
    const [a, b] = rig.take(2)
    for (let i = 0; i < 2; i++) expect(rig.settle([a, b], visibility(0))).toEqual([])
    expect(rig.machine.queue(TEST_QUEUE_NAME)!.totals!.failed).toBe(2)
    expect(rig.ack([a])).toEqual([])
    expect(rig.take(0)).toMatchObject([{ offset: 1, attempt: 2 }])
    expect(rig.settle([a, b], visibility(5_000))).toEqual([0, 1])
  })

  test.each([0, 60_000])('renews an expired lease without counting an attempt, with a backoff of %d ms', (backoff) => {
    const rig = new QueueMachineRig().put({ backoffMs: [backoff, 0] })
    const taken = rig.take(1)
    rig.pass(30_000)
    expect(rig.settle(taken, visibility(90_000))).toEqual([])
    rig.reload()
    rig.pass(89_999)
    expect(rig.state()).toContain('leased 1')
    rig.pass(1 + backoff)
    expect(rig.take(0)).toMatchObject([{ attempt: 2 }])
  })

  test.each([{ order: 'key' as const }, { attemptsMax: 1 }, { inFlightMax: 1 }, { paused: true }])(
    'does not renew an expired lease with the settings %j',
    (settings) => {
      const { paused, ...initial } = { paused: false, ...settings }
      const rig = new QueueMachineRig().put({ backoffMs: [60_000], ...initial })
      const taken = rig.take(1)
      rig.pass(30_000)
      rig.take(1)
      rig.ask({ kind: 'set-paused', ...TEST_QUEUE_NAME, paused })
      expect(rig.settle(taken, visibility(5_000))).toEqual([0])
    },
  )

  test('0 makes a record dead on its last attempt', () => {
    const rig = new QueueMachineRig().put({ attemptsMax: 1 })
    rig.settle(rig.take(1), visibility(0))
    expect(rig.state()).toContain('dead 1')
  })
})

describe('purge', () => {
  const purge = (end: number) => ({ kind: 'purge', ...TEST_QUEUE_NAME, ends: new Map([[0, end]]) }) as const

  test('rewinds after a data loss first, so that purged records at reused offsets are not delivered', () => {
    const rig = new QueueMachineRig().put()
    rig.take(50)
    rig.losses = [{ epoch: 3, offset: 10 }]
    rig.get(purge(20), 'moved')
    rig.get(purge(20), 'purged')
    expect(rig.take(1)).toMatchObject([{ offset: 20 }])
  })

  test('drops records in every state and deferred keys, counts nothing, and never moves a position back', () => {
    const rig = new QueueMachineRig().put({ order: 'key' })
    rig.keyOf = (offset) => Math.min(offset, 3)
    const [a, b, c] = rig.take(300)
    rig.nack([a])
    rig.nack([b], { isDead: true })
    const { totals } = rig.machine.queue(TEST_QUEUE_NAME)!
    expect(rig.get(purge(250), 'purged').isMore).toBe(false)
    expect(rig.ack([c])).toEqual([])
    expect(rig.machine.queue(TEST_QUEUE_NAME)!.view).toMatchObject({
      totals,
      places: [{ nextOffset: 300, firstHeld: null }],
    })
    expect(rig.timerCount).toBe(0)
    expect(rig.take(1)).toMatchObject([{ offset: 300, attempt: 1 }])
  })

  test('is rejected while a dead record has not been copied', () => {
    const rig = new QueueMachineRig().put({ deadLetter: 'dead' })
    rig.nack(rig.take(1), { isDead: true })
    expect(rig.get(purge(1), 'uncopied').uncopied).toBe(1)
  })

  test('delivers nothing until its last step, which a new coordinator reaches without a request', () => {
    const rig = new QueueMachineRig().put()
    for (let partition = 0; partition < 2_100; partition++) rig.take(1, { partition })
    expect(rig.get(purge(10), 'purged').isMore).toBe(true)
    rig.put({ leaseMs: 5_000 })
    rig.compact()
    rig.reload()
    expect(() => rig.take(1)).toThrow('moved')
    rig.pass(1_000)
    expect(rig.machine.views(null)[0].places.filter(({ firstHeld }) => firstHeld !== null)).toEqual([])
    expect(rig.take(1)).toMatchObject([{ offset: 10 }])
  })
})
