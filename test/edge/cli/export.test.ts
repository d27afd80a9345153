// The rules: an export changes nothing in its own cluster and reproduces it in another, and the export of a cluster from
// before feature level 16 gets what that cluster gets at its upgrade.

import { afterAll, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TopicConfigPatch } from '../../../src/core/cluster/metadata/index.ts'
import { ApiClient } from '../../../src/edge/cli/api-client.ts'
import { planManifest } from '../../../src/edge/cli/apply/actions.ts'
import { listTopicNames, readClusterResources } from '../../../src/edge/cli/apply/cluster-resources.ts'
import { executePlan } from '../../../src/edge/cli/apply/execute.ts'
import { buildManifest } from '../../../src/edge/cli/apply/export.ts'
import { readManifest } from '../../../src/edge/cli/apply/manifest.ts'
import { createScratchFolder } from '../../support/broker-process.ts'
import { ErasureRig } from '../operations/erasure-rig.ts'

const { folder, remove } = createScratchFolder('export')
afterAll(remove)

const DAY_MS = 24 * 60 * 60_000
const TOPICS = {
  plain: {},
  compacted: { cleanup: 'compact' },
  jobs: { protected: 'data' },
  keys: { protected: 'data', keyIndex: 'on', archive: 'off' },
  results: { protected: 'data', keyIndex: 'on', archive: 'off' },
  month: { protected: 'data', keyIndex: 'on', archive: 'off', retentionMs: 30 * DAY_MS },
  week: {
    protected: 'data',
    keyIndex: 'on',
    archive: 'off',
    retentionMs: 7 * DAY_MS,
    retentionBytes: -1,
    cleanup: 'delete',
  },
}

class Cluster extends ErasureRig {
  readonly #api = new ApiClient({
    server: 'http://localhost',
    fetch: async (url, { method = 'GET', body }) => {
      // The simulation cannot run inside a microtask.
      const { ok, ...json } = await new Promise<ReturnType<ErasureRig['http']>>((resolve) =>
        setImmediate(() => resolve(this.http(method, url, body ? JSON.parse(body as string) : undefined))),
      )
      return Response.json(json, { status: ok ? 200 : json.status })
    },
  })

  constructor(config: TopicConfigPatch = {}, raisePolicy: 'hold' | 'lone' = 'lone') {
    super({ topicDefaults: { partitions: 1, replicationFactor: 1, config }, raisePolicy })
    this.start()
  }

  fill(): this {
    for (const [topic, config] of Object.entries(TOPICS)) this.call('PUT', `topics/${topic}`, { config })
    this.call('PUT', 'topics/jobs/queues/q', { results: 'results' })
    return this
  }

  async export(): Promise<string> {
    return JSON.stringify(buildManifest(await readClusterResources(this.#api, await listTopicNames(this.#api)), false))
  }

  /** Returns the names of the changed resources. */
  async apply(manifest: string): Promise<string[]> {
    const file = join(folder, 'naru.json')
    writeFileSync(file, manifest)
    const steps = await planManifest(this.#api, readManifest(file), () => {})
    expect(steps.flatMap(({ losses }) => losses)).toEqual([])
    await executePlan(this.#api, steps, { secretsDir: undefined, onWarning() {} })
    return steps.filter(({ action }) => action !== 'keep').map(({ resource }) => resource.name)
  }

  /** The effective settings by topic. A compacted topic is never archived. */
  get configs(): object {
    const entries = Object.keys(TOPICS).map((topic) => {
      const settings = Object.entries<{ value: unknown }>(this.call('GET', `topics/${topic}`).config)
      const config = Object.fromEntries(settings.map(([name, { value }]) => [name, value]))
      return [topic, topic === 'compacted' ? { ...config, archive: 'off' } : config]
    })
    return Object.fromEntries(entries)
  }
}

test.each<TopicConfigPatch>([
  {},
  { retentionMs: 90 * DAY_MS, idempotencyMs: 2 * DAY_MS, writerHeader: 'on' },
  { archive: 'copy', keep: 'recent' },
])('an export reproduces the topics of a cluster with the defaults %j', async (defaults) => {
  const [source, copy] = [new Cluster(defaults).fill(), new Cluster()]
  const manifest = await source.export()
  expect(await source.apply(manifest)).toEqual([])
  await copy.apply(manifest)
  expect(copy.configs).toEqual(source.configs)
  expect(await copy.export()).toBe(manifest)
})

test('a manifest stores a value that its topic only follows, because the cluster has not been upgraded', async () => {
  const cluster = new Cluster({ retentionMs: -1 }, 'hold').fill()
  expect(await cluster.apply(await cluster.export())).toContain('plain')
})

test.each(['the upgraded cluster', 'a new cluster', 'a cluster that is upgraded later'])(
  'an export from before the upgrade keeps the protected keys and jobs of %s',
  async (target) => {
    const source = new Cluster({}, 'hold').fill()
    const manifest = await source.export()
    source.call('POST', 'cluster/upgrade', {})
    const upgraded = source.configs
    expect(upgraded).toMatchObject({
      keys: { cleanup: 'keys' },
      jobs: { keep: 'queues' },
      results: { cleanup: 'delete' },
    })
    const cluster =
      target === 'the upgraded cluster' ? source : new Cluster({}, target.endsWith('later') ? 'hold' : 'lone')
    await cluster.apply(manifest)
    cluster.call('POST', 'cluster/upgrade', {})
    expect(await cluster.apply(manifest)).toEqual([])
    expect(cluster.configs).toEqual(upgraded)
  },
)

test('an export keeps a queue and a schedule paused in a new cluster, and leaves resumed ones running', async () => {
  const [source, copy] = [new Cluster(), new Cluster()]
  source.call('PUT', 'topics/t/queues/q', { paused: true })
  source.call('PUT', 'schedules/s', { topic: 't', every: '1s', record: { value: 1 } })
  source.call('POST', 'schedules/s/pause')
  const manifest = await source.export()
  await copy.apply(manifest)
  const states = () => [copy.call('GET', 'topics/t/queues/q').paused, copy.call('GET', 'schedules/s').state]
  expect(states()).toEqual([true, 'paused'])
  expect(await copy.export()).toBe(manifest)
  for (const path of ['topics/t/queues/q', 'schedules/s']) copy.call('POST', `${path}/resume`)
  expect(await copy.apply(manifest)).toEqual([])
  expect(states()).toEqual([false, 'active'])
})
