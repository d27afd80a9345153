// Tests what becomes of a job's own attempts and backoff in its dead letters.

import { expect, test } from 'bun:test'
import { FrontEndRig } from './front-end-rig.ts'

test("each dead letter keeps the job's limits, under names that no queue obeys", () => {
  const rig = new FrontEndRig().start()
  rig.http('PUT', 'topics/t/queues/q', { deadLetter: 'd' })
  rig.http('PUT', 'topics/d/queues/q', { deadLetter: 'dd', attemptsMax: 1 })
  rig.http('POST', 'topics/t/records?attemptsMax=1&backoffMs=5', { value: 1 })
  for (const [topic, copies] of [
    ['t', 'd'],
    ['d', 'dd'],
  ]) {
    const { records } = rig.http('POST', `topics/${topic}/queues/q/receive`)
    rig.http('POST', `topics/${topic}/queues/q/nack`, { receipts: [records[0].receipt] })
    rig.pass(5_000)
    const [{ headers }] = rig.http('GET', `topics/${copies}/records`).records
    expect(Object.entries(headers).filter(([name]) => /max|backoff/.test(name))).toEqual([
      ['naru-dead-attempts-max', '1'],
      ['naru-dead-backoff-ms', '5'],
    ])
  }
})
