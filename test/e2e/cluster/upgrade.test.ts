// Tests rolling upgrades and downgrades between this executable and the release that predates feature levels. Every
// step is reversible until the feature level is raised. After that, the older executable exits with an explanation.

import { expect } from 'bun:test'
import { join } from 'node:path'
import { NEWEST_FEATURE_LEVEL } from '../../../src/core/cluster/metadata/index.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { releasedBinary, stopReleasedBroker } from '../../support/released.ts'
import { FIRST_RELEASE } from '../../support/releases.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { SKIPS_REPETITIONS } from '../../support/repetitions.ts'

const WAIT_TIMEOUT_MS = 90_000
let olderBinary = ''

const { beforeAll, test } = suiteRequiring('git history')

beforeAll(async () => {
  olderBinary = await releasedBinary(FIRST_RELEASE.commit)
})

interface UpgradeResponse {
  status: number
  body: {
    code?: string
    featureLevel: number
    was: number
    brokers?: { broker: number; featureLevel: number | null }[]
  }
}

async function upgrade(broker: BrokerProcess, body: object = {}): Promise<UpgradeResponse> {
  const init = {
    method: 'POST',
    body: JSON.stringify(body),
    headers: { 'content-type': 'application/json' },
    proxy: '',
  }
  const response = await fetch(`${broker.url}/v1/cluster/upgrade`, init)
  return { status: response.status, body: (await response.json()) as UpgradeResponse['body'] }
}

// test/compat/rolling-upgrade.test.ts does this with a released executable.
test.skipIf(SKIPS_REPETITIONS)(
  'a rolling upgrade and downgrade loses no records, and the old version is rejected once the feature level is raised',
  async () => {
    const cluster = new ClusterProcesses()
    const kept: string[] = []
    try {
      await cluster.startBroker(1, [], olderBinary)
      await Promise.all([cluster.startBroker(2, [], olderBinary), cluster.startBroker(3, [], olderBinary)])
      await cluster.settled(3)
      await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 2 })
      const produce = async (): Promise<void> => {
        for (const id of cluster.up) {
          const value = `${kept.length} through ${id}`
          // The topic's leader may be the broker that is restarting, so retry as a client would.
          await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
            const init = { method: 'POST', body: value, headers: { 'idempotency-key': value }, proxy: '' }
            return (await fetch(`${cluster.urlOf(id)}/v1/topics/t/records`, init)).ok
          })
          kept.push(value)
        }
      }
      const runsOlder = new Set([1, 2, 3])
      const replace = async (id: number, binary?: string): Promise<void> => {
        await (runsOlder.has(id) ? stopReleasedBroker(cluster.broker(id)) : cluster.stop(id))
        await cluster.startBroker(id, [], binary)
        if (binary === olderBinary) runsOlder.add(id)
        else runsOlder.delete(id)
        await cluster.settled(3)
        await produce()
      }
      await produce()
      await replace(3)
      await replace(3, olderBinary)
      for (const id of [3, 2]) await replace(id)

      const early = await upgrade(cluster.broker(3))
      // A controller on the older version does not support the upgrade command, so the request times out.
      if ((await cluster.controller()) === 1) expect(early.status).toBe(504)
      else expect(early).toMatchObject({ status: 409, body: { code: 'upgrade-conflict', brokers: [{ broker: 1 }] } })

      await replace(1)
      await pollUntilTrue(
        Date.now() + WAIT_TIMEOUT_MS,
        async () => (await upgrade(cluster.broker(2), { dryRun: true })).status === 200,
      )
      expect((await cluster.broker(2).call<UpgradeResponse['body']>('GET', '/v1/cluster')).featureLevel).toBe(0)
      expect(await upgrade(cluster.broker(2))).toMatchObject({
        status: 200,
        body: { featureLevel: NEWEST_FEATURE_LEVEL, was: 0 },
      })
      for (const id of cluster.up) {
        await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
          return (
            (await cluster.broker(id).call<UpgradeResponse['body']>('GET', '/v1/cluster')).featureLevel ===
            NEWEST_FEATURE_LEVEL
          )
        })
      }
      await produce()

      await cluster.broker(3).stop()
      const refused = cluster.spawn(3, [], olderBinary)
      expect(await refused.exited).not.toBe(0)
      expect(refused.output).toContain('run the same version of naru')
      await cluster.startBroker(3)
      await cluster.settled(3)

      const { records } = await cluster.broker(3).call<{ records: { value: string }[] }>('GET', '/v1/topics/t/records')
      expect(records.map(({ value }) => value).sort()).toEqual(kept.toSorted())
    } finally {
      await cluster.end()
    }
  },
)

test('a standalone broker upgrades to the newest feature level at startup unless --feature-level is hold', async () => {
  const { folder, remove } = createScratchFolder('levels')
  const data = join(folder, 'data')
  const levelOf = async (broker: BrokerProcess): Promise<number> =>
    (await broker.call<UpgradeResponse['body']>('GET', '/v1/cluster')).featureLevel
  try {
    const first = await BrokerProcess.start({ data, binary: olderBinary })
    await first.call('POST', '/v1/topics/t/records', { value: 1 })
    await first.stop()
    const holding = await BrokerProcess.start({ data, flags: ['--feature-level', 'hold'] })
    expect(await levelOf(holding)).toBe(0)
    await holding.call('POST', '/v1/topics/t/records', { value: 2 })
    await holding.stop()
    const back = await BrokerProcess.start({ data, binary: olderBinary })
    await back.call('POST', '/v1/topics/t/records', { value: 3 })
    await back.stop()
    const raised = await BrokerProcess.start({ data })
    expect(await levelOf(raised)).toBe(NEWEST_FEATURE_LEVEL)
    const { records } = await raised.call<{ records: { value: number }[] }>('GET', '/v1/topics/t/records')
    expect(records.map(({ value }) => value)).toEqual([1, 2, 3])
    await raised.stop()
    const late = BrokerProcess.spawn({ data, binary: olderBinary })
    expect(await late.exited).not.toBe(0)
    expect(late.output).toContain('feature-level-raised')
  } finally {
    remove()
  }
})
