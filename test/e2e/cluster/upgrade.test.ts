// Tests how this executable meets folders and running brokers below its oldest feature level. The golden folders cover
// the stopped brokers of every release, and test/compat/rolling-upgrade.test.ts covers an upgrade under load.

import { expect } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { NEWEST_FEATURE_LEVEL, OLDEST_FEATURE_LEVEL } from '../../../src/core/cluster/metadata/index.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { releasedBinary } from '../../support/released.ts'
import { LATEST_RELEASE, TOO_OLD_RELEASE } from '../../support/releases.ts'
import { suiteRequiring } from '../../support/requirements.ts'

const WAIT_TIMEOUT_MS = 90_000
const HOLD = ['--feature-level', 'hold']
const IDS = [1, 2, 3]

const { beforeAll, test } = suiteRequiring('git history')
let latest = ''
let tooOld = ''

beforeAll(async () => {
  latest = await releasedBinary(LATEST_RELEASE.commit)
  tooOld = await releasedBinary(TOO_OLD_RELEASE.commit)
})

const until = (condition: () => boolean | Promise<boolean>) =>
  pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => condition())
const levelOf = async (broker: BrokerProcess) =>
  (await broker.call<{ featureLevel: number }>('GET', '/v1/cluster')).featureLevel

/** Three brokers that hold their level, and the values that they have acknowledged. */
class OldCluster extends ClusterProcesses {
  readonly #values: string[] = []

  static async at(level: number, binary: string): Promise<OldCluster> {
    const cluster = new OldCluster(HOLD)
    try {
      await cluster.startBroker(1, [], binary)
      if (level > 0) await cluster.broker(1).call('POST', '/v1/cluster/upgrade', { level })
      await Promise.all([2, 3].map((id) => cluster.startBroker(id, [], binary)))
      await cluster.settled(3)
      await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 3 })
      await cluster.produce()
      return cluster
    } catch (error) {
      await cluster.end()
      throw error
    }
  }

  /** Writes one record through each running broker, and retries as a client would. */
  async produce(): Promise<void> {
    for (const id of this.up) {
      const value = `${this.#values.length} through ${id}`
      const init = { method: 'POST', body: value, headers: { 'idempotency-key': value }, proxy: '' }
      await until(async () => (await fetch(`${this.urlOf(id)}/v1/topics/t/records`, init)).ok)
      this.#values.push(value)
    }
  }

  /** Checks that every running broker is at `level`, accepts a write, and returns each acknowledged record once. */
  async expectWhole(level: number): Promise<void> {
    await this.produce()
    for (const id of this.up) {
      const broker = this.broker(id)
      let values: string[] = []
      await until(async () => {
        const { records } = await broker.call<{ records: { value: string }[] }>('GET', '/v1/topics/t/records')
        values = records.map(({ value }) => value)
        return values.length >= this.#values.length
      })
      expect([await levelOf(broker), values.sort()]).toEqual([level, this.#values.toSorted()])
    }
  }

  async stopAll(): Promise<void> {
    await Promise.all(this.up.map((id) => this.stop(id)))
  }

  /** Starts a broker that must refuse to run, and returns its output. */
  async refusalOf(id: number, binary?: string): Promise<string> {
    const broker = this.spawn(id, [], binary)
    try {
      expect(
        await Promise.race([
          broker.exited,
          broker.ready(WAIT_TIMEOUT_MS).then(
            () => 0,
            () => broker.exited,
          ),
        ]),
      ).not.toBe(0)
      return broker.output
    } finally {
      await broker.kill()
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.end()
  }
}

test.each([0, 14])('a standalone folder at level %d is raised when it is opened, even with hold', async (level) => {
  await using cleanup = new AsyncDisposableStack()
  const data = join(cleanup.adopt(createScratchFolder('levels'), ({ remove }) => remove()).folder, 'data')
  const visit = async (value: number, flags: string[], binary?: string) => {
    const broker = cleanup.adopt(await BrokerProcess.start({ data, flags, binary }), (one) => one.kill())
    if (value === 1 && level > 0) await broker.call('POST', '/v1/cluster/upgrade', { level })
    await broker.call('POST', '/v1/topics/t/records', { value })
    const { records } = await broker.call<{ records: unknown[] }>('GET', '/v1/topics/t/records')
    const seen = [await levelOf(broker), records.length]
    await broker.stop()
    return seen
  }
  expect(await visit(1, HOLD, latest)).toEqual([level, 1])
  expect(await visit(2, HOLD)).toEqual([OLDEST_FEATURE_LEVEL, 2])
  expect(await visit(3, [], latest)).toEqual([OLDEST_FEATURE_LEVEL, 3])
  expect(await visit(4, [])).toEqual([NEWEST_FEATURE_LEVEL, 4])
  const late = cleanup.adopt(BrokerProcess.spawn({ data, binary: latest }), (one) => one.kill())
  expect(await late.exited).not.toBe(0)
  expect(late.output).toContain('Upgrade Naru on this broker')
})

test.each(['latest', 'too old'])(
  'a start that is refused for its settings leaves the folder to the %s release',
  async (release) => {
    await using cleanup = new AsyncDisposableStack()
    const { folder } = cleanup.adopt(createScratchFolder('levels'), ({ remove }) => remove())
    const [data, binary] = [join(folder, 'data'), release === 'latest' ? latest : tooOld]
    const start = async () => cleanup.adopt(await BrokerProcess.start({ data, binary }), (one) => one.kill())
    const first = await start()
    await first.call('POST', '/v1/topics/t/records', { value: 1 })
    writeFileSync(join(folder, 'admin.key'), await Bun.$`${binary} key new`.quiet().text(), { mode: 0o600 })
    await first.stop()
    const flags = ['--admin-key-file', join(folder, 'admin.key')]
    const refused = cleanup.adopt(BrokerProcess.spawn({ data, flags }), (one) => one.kill())
    expect(await refused.exited).not.toBe(0)
    expect(refused.output).toContain('--admin-key-file is set, but authentication is off')
    expect(await (await start()).call('GET', '/v1/topics/t/records')).toMatchObject({ records: [{ value: 1 }] })
  },
)

test('a stopped cluster at level 0 is raised with all its records', async () => {
  await using cluster = await OldCluster.at(0, latest)
  await cluster.stopAll()
  await Promise.all(IDS.map((id) => cluster.startBroker(id)))
  await cluster.expectWhole(OLDEST_FEATURE_LEVEL)
})

test('two brokers raise a stopped cluster, and the third joins only once it is upgraded', async () => {
  await using cluster = await OldCluster.at(TOO_OLD_RELEASE.featureLevel, tooOld)
  // A broker that stops first is not needed to elect a leader.
  await cluster.stop(3)
  await cluster.produce()
  await cluster.stopAll()
  await Promise.all([1, 2].map((id) => cluster.startBroker(id)))
  await cluster.expectWhole(OLDEST_FEATURE_LEVEL)
  expect(await cluster.refusalOf(3, tooOld)).toContain('supports only levels up to 14. Upgrade Naru on this broker')
  await cluster.startBroker(3)
  await cluster.expectWhole(OLDEST_FEATURE_LEVEL)
})

test.each([0, 14])(
  'the first upgraded broker raises a running cluster from level %d, and can go back',
  async (level) => {
    await using cluster = await OldCluster.at(level, latest)
    for (const [id, binary] of [[3], [3, latest], [3], [2], [1]] as const) {
      await cluster.stop(id)
      await cluster.startBroker(id, [], binary)
      await cluster.expectWhole(OLDEST_FEATURE_LEVEL)
    }
    await until(() =>
      cluster
        .broker(2)
        .call('POST', '/v1/cluster/upgrade', {})
        .then(() => true),
    )
    await cluster.expectWhole(NEWEST_FEATURE_LEVEL)
  },
)

test('a broker among brokers that are too old names one, and its former version starts again', async () => {
  await using cluster = await OldCluster.at(TOO_OLD_RELEASE.featureLevel, tooOld)
  await cluster.stop(3)
  expect(await cluster.refusalOf(3)).toMatch(/broker [12] runs a version before 0\.11\.0.*Upgrade each broker/)
  await cluster.startBroker(3, [], tooOld)
  await cluster.expectWhole(TOO_OLD_RELEASE.featureLevel)
})

test('a controller names a broker that is too old, and leaves the level alone', async () => {
  await using cluster = await OldCluster.at(TOO_OLD_RELEASE.featureLevel, tooOld)
  // Broker 1 misses a change of the metadata, so only broker 2 can be elected by the two of them.
  await cluster.stop(1)
  await cluster.broker(2).setUp('PUT', '/v1/topics/later', {})
  await cluster.stop(3)
  await cluster.kill(2)
  const first = cluster.startBroker(1, [], tooOld)
  expect(await cluster.refusalOf(2)).toContain('broker 1 runs a version before 0.11.0')
  await Promise.all([first, ...[2, 3].map((id) => cluster.startBroker(id, [], tooOld))])
  await cluster.expectWhole(TOO_OLD_RELEASE.featureLevel)
})

test('a broker that waits for the raise names the stopped broker that blocks it', async () => {
  await using cluster = await OldCluster.at(14, latest)
  await cluster.startBroker(4, [], latest)
  await cluster.stop(4)
  // A new controller has no report from the stopped broker.
  const id = (await cluster.controller())!
  await cluster.stop(id)
  const waiting = cluster.startBroker(id)
  await until(() => /"waiting-for-brokers".*"brokers":"4".*start these brokers/.test(cluster.broker(id).output))
  await Promise.all([waiting, cluster.startBroker(4, [], latest)])
  await cluster.expectWhole(OLDEST_FEATURE_LEVEL)
})
