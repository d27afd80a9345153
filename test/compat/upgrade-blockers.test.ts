// While brokers of the latest release remain, an upgrade of the feature level says what holds it back.

import { expect } from 'bun:test'
import { NEWEST_FEATURE_LEVEL } from '../../src/core/cluster/metadata/index.ts'
import { pollUntilTrue, runCli } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { releasedBinary } from '../support/released.ts'
import { LATEST_RELEASE } from '../support/releases.ts'
import { testRequiring } from '../support/requirements.ts'

testRequiring('git history')(
  'the upgrade names the older brokers, although one of them is the controller',
  async () => {
    const released = await releasedBinary(LATEST_RELEASE.commit)
    await using cleanup = new AsyncDisposableStack()
    const cluster = cleanup.adopt(new ClusterProcesses(['--feature-level', 'hold']), (one) => one.end())
    await cluster.startBroker(1, [], released)
    await Promise.all([2, 3].map((id) => cluster.startBroker(id, [], released)))
    await cluster.settled(3)
    const upgrade = (id: number, ...flags: string[]) =>
      runCli(['cluster', 'upgrade', '--server', cluster.urlOf(id), ...flags])
    await pollUntilTrue(Date.now() + 60_000, async () => (await upgrade(1)).code === 0, 100)
    const { controller } = (await (await fetch(`${cluster.urlOf(1)}/v1/cluster`)).json()) as { controller: number }
    const [upgraded, other] = [1, 2, 3].filter((id) => id !== controller)
    await cluster.kill(upgraded)
    await cluster.startBroker(upgraded)
    await cluster.settled(3)

    for (const flags of [['--dry-run'], []]) {
      const { code, out, err } = await upgrade(upgraded, ...flags)
      expect({ code, out }).toEqual({ code: 1, out: '' })
      expect(err).toContain(`Not every broker supports feature level ${NEWEST_FEATURE_LEVEL}`)
      expect(err.match(/(?<=broker )\d/g)?.sort()).toEqual([controller, other].map(String).sort())
      expect((await upgrade(other, ...flags)).err).toContain(`level ${NEWEST_FEATURE_LEVEL} needs`)
    }
  },
)
