import { expect, test } from 'bun:test'
import { RecordFieldSpans } from '../../../../src/core/storage/record/index.ts'
import { BrokerRig } from '../../../support/broker-rig.ts'

const HOUR_MS = 3_600_000

test.each([
  [24 * HOUR_MS, 'nothing'],
  [24 * HOUR_MS, 'a restart'],
  [24 * HOUR_MS, 'a pause'],
  [24 * HOUR_MS, 'an update'],
  [20_000, 'nothing'],
])('a schedule with an interval of %d ms repeats no occurrence after a step back and %s', (everyMs, action) => {
  const rig = new BrokerRig()
  rig.clock.wallOffsetMs -= 70_000
  rig.start().create('t')
  const put = (missed: 'once' | 'skip'): unknown => {
    const { crons } = rig.broker.schedules
    const record = crons.encodeTemplate(rig.broker.image.topicNamed('t')!.id, new RecordFieldSpans())
    const rule = { cron: null, everyMs, timeZone: 'UTC', from: null, until: null }
    return rig.run(crons.put({ name: 's', rule, missed, topic: 't', record }))
  }
  put('once')
  rig.pass(75_000)
  rig.clock.wallOffsetMs -= 150_000
  rig.pass(45_000)
  if (action === 'a restart') rig.restart()
  if (action === 'a pause')
    for (const isPaused of [true, false]) rig.run(rig.broker.schedules.crons.pause('s', isPaused))
  if (action === 'an update') put('skip')
  rig.pass(170_000)
  // The clock has run from 70 s before midnight to 70 s after it.
  expect(rig.values('t')).toHaveLength(everyMs === 20_000 ? 7 : 1)
})
