// Tests a corrupt partition that has only one replica. No other replica can take over, so its intact records must stay
// readable.

import { expect, test } from 'bun:test'
import { BrokerRig, buildFetchRequest, drainFetchSession } from '../../../support/broker-rig.ts'

test('the intact records of a corrupt partition stay readable if it has no other replica', () => {
  const rig = new BrokerRig({ isFirst: true }).start().create('t')
  for (const value of ['a', 'b', 'c']) rig.produce('t', [value])
  const [topic] = [...rig.broker.image.topics()]
  rig.run(rig.stopping())
  rig.disk = rig.disk.kill()
  const path = `topics/${topic.id}/0/${'0'.repeat(20)}.log`
  rig.disk.flip(path, Math.floor(rig.disk.contentOf(path).length / 2), 0)
  rig.start()
  for (let second = 0; second < 5; second++) {
    expect(() => rig.values('t')).toThrow('"kind":"damaged","offset":1,"nextReadableOffset":2')
    const session = rig.fetch('t', { ...buildFetchRequest('t'), start: { kind: 'offset', offset: 2 }, partition: 0 })
    expect(rig.run(drainFetchSession(session)).get(0)).toMatchObject([{ offset: 2, value: 'c' }])
    session.close()
    rig.pass(1_000)
  }
  expect(rig.complaints).toContain('log-damaged')
})

test('a partition with disk read errors rejects appends while other partitions keep working', () => {
  const rig = new BrokerRig()
  rig.start().create('bad', 1, { segmentMs: 60_000, retentionMs: 120_000 }).create('good')
  for (let minute = 0; minute < 3; minute++) {
    rig.produce('bad', [`${minute}`])
    rig.pass(61_000)
  }
  rig.restart()
  rig.onHalt = () => rig.disk.die()
  const folder = `topics/${rig.broker.image.topicNamed('bad')!.id}/0`
  for (const name of rig.disk.list(folder)) if (name.endsWith('.log')) rig.disk.refuse(`${folder}/${name}`)
  // This append needs the age of the segment to decide whether to roll it.
  rig.produce('bad', ['x'])
  rig.pass(60_000)
  expect(rig.produce('bad', ['y']).refusal?.kind).toBe('damaged')
  expect(rig.complaints).toContain('log-damaged')
  expect(rig.produce('good', ['z']).refusal).toBe(null)
  expect(rig.halts).toEqual([])
})
