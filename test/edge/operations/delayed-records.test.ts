// Tests delayed records sent with an Idempotency-Key. The records are stored outside the transaction that records the
// key, so they can exist even if that transaction does not commit.

import { expect, test } from 'bun:test'
import { RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { ScheduledRecordBuffer } from '../../../src/core/services/schedules/index.ts'
import { scheduleDelayedRecords, BodyMemoryBudget, DeadlineList, Intake } from '../../../src/edge/operations/index.ts'
import { BrokerRig, buildProduceRequest, buildIdempotencyKey } from '../../support/broker-rig.ts'

const createIntake = () => new Intake(new BodyMemoryBudget(new DeadlineList()), null)

test.each([0, 120_000])(
  'a delayed record is stored once if the transaction for its Idempotency-Key aborts and the client retries after %p ms',
  (laterMs) => {
    const rig = new BrokerRig().start().create('t')
    const { transactions } = rig.broker
    const value = new TextEncoder().encode('remind me')
    const spans = Object.assign(new RecordFieldSpans(), { value, valueEnd: value.length })
    const send = (): object => {
      const request = buildProduceRequest('t', { idempotency: buildIdempotencyKey('once') })
      const later = { delayMs: 60_000, deliverAt: null, scheduleId: null }
      const kept = scheduleDelayedRecords(rig.broker, createIntake(), request, later, value, (sink) => {
        sink.add(spans, value, 0, value.length)
        return 'raw'
      })
      return rig.run(kept)
    }
    const end = transactions.end.bind(transactions)
    transactions.end = async (coordinator, ask) => {
      await end(coordinator, { ...ask, isCommitted: false, result: null, waitMs: 0 })
      return end(coordinator, ask)
    }
    expect(send()).toMatchObject({ code: 'outcome-unknown', outcome: 'unknown' })
    transactions.end = end
    rig.pass(laterMs)
    expect(send()).toMatchObject({ count: 1, replayed: false })
    expect(send()).toMatchObject({ count: 1, replayed: true })
    rig.pass(120_000)
    expect(rig.values('t')).toEqual(['remind me'])
  },
)

test.each([
  ['all batches', Infinity],
  ['the first two batches', 2],
])(
  'if a multi-batch request is retried after some of its delayed records were delivered, each record is delivered once (stored before the retry: %s)',
  (_, partsKept) => {
    const rig = new BrokerRig().start().create('t')
    const { schedules } = rig.broker
    const values = Array.from({ length: 12 }, (_, i) => String(i).padEnd(10_000))
    const send = (): object => {
      const request = buildProduceRequest('t', { idempotency: buildIdempotencyKey('once') })
      const kept = scheduleDelayedRecords(rig.broker, createIntake(), request, null, new Uint8Array(1), (sink) => {
        for (const [i, text] of values.entries()) {
          const value = new TextEncoder().encode(text)
          const spans = Object.assign(new RecordFieldSpans(), { value, valueEnd: value.length })
          sink.addDelayed!(spans, { delayMs: i === 1 || i === 4 ? 1_000 : 60_000, deliverAt: null, scheduleId: null })
        }
        return 'records'
      })
      return rig.run(kept)
    }
    const keep = schedules.schedule.bind(schedules)
    schedules.schedule = async (topicId, { parts }) => {
      await keep(topicId, Object.assign(new ScheduledRecordBuffer(), { parts: parts.slice(0, partsKept) }))
      return { kind: 'unknown-outcome' }
    }
    expect(send()).toMatchObject({ outcome: 'unknown' })
    schedules.schedule = keep
    rig.pass(5_000)
    expect(send()).toMatchObject({ count: values.length, replayed: false })
    rig.pass(120_000)
    expect(rig.values('t').map(Number)).toEqual([1, 4, 0, 2, 3, 5, 6, 7, 8, 9, 10, 11])
  },
)
