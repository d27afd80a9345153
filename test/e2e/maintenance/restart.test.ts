// Restarts one broker under applications that must not notice. `scripts/nightly maintenance` runs the long form.

import { expect, test } from 'bun:test'
import { waitUntil } from '../../support/broker-process.ts'
import { testRequiring } from '../../support/requirements.ts'
import { PLAIN_APPLICATIONS, SHIPPED_APPLICATIONS, startApplications } from './applications.ts'
import { Stage } from './stage.ts'

testRequiring('haproxy')('no application notices the restart of the controller behind HAProxy', async () => {
  await using stage = new Stage()
  stage.slowJobMs = 2_000
  // Leaves processor time for the tests that run beside this one.
  stage.sendIntervalMs = 250
  await stage.startCluster()
  await startApplications(stage, { ...SHIPPED_APPLICATIONS, ...PLAIN_APPLICATIONS })
  await stage.restart(1)
  await stage.balance()
  await stage.whenAllProgress()
  expect(await stage.finish()).toEqual([])
})

test('the restart of a standalone broker spends no attempt and repeats nothing', async () => {
  await using stage = new Stage()
  stage.slowJobMs = 3_000
  await stage.startStandalone()
  await startApplications(stage, SHIPPED_APPLICATIONS)
  await waitForSlowPush(stage)
  await stage.restartStandalone()
  await stage.whenAllProgress()
  expect(await stage.finish()).toEqual([])
})

function waitForSlowPush(stage: Stage): Promise<void> {
  const { received } = stage.tally('push')
  const next = Math.ceil((Math.max(...received) + 1) / 20) * 20
  return waitUntil(() => received.has(next))
}
