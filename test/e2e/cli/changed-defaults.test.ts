// Restarts a broker with other topic defaults.

import { afterAll, expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'

const { folder, remove } = createScratchFolder('defaults')
afterAll(remove)

test('before the upgrade, a restart with a shorter default retention is reported once, for the topics that inherit it', async () => {
  const reports = []
  for (const retentionMs of [86_400_000, 3_600_000, 3_600_000]) {
    const broker = await BrokerProcess.start({
      data: folder,
      flags: ['--feature-level', 'hold', '--topic-defaults', `retentionMs=${retentionMs}`],
    })
    try {
      const stored = () =>
        Bun.file(`${folder}/topic-defaults`)
          .json()
          .catch(() => ({}))
      await waitUntil(async () => (await stored()).retentionMs === retentionMs)
      await broker.call('PUT', '/v1/topics/inherits')
      await broker.call('PUT', '/v1/topics/own', { config: { retentionMs: 86_400_000 } })
      let health = ''
      await waitUntil(async () => {
        health = JSON.stringify(await broker.call('GET', '/v1/health'))
        return health.includes('harmful-change') === broker.output.includes('harmful-change')
      })
      reports.push([
        broker.output.includes('harmful-change'),
        health.match(/(?<=--topic-defaults has changed topic )\w+/g),
      ])
    } finally {
      await broker.kill()
    }
  }
  expect(reports).toEqual([
    [false, null],
    [true, ['inherits']],
    [false, null],
  ])
})

test.each([
  ['lone', 604_800_000],
  ['hold', -1],
])(
  'with --feature-level %s, a start without the flag leaves the retention of a topic alone',
  async (policy, ofNewTopic) => {
    const scratch = createScratchFolder('defaults')
    const retentions = []
    try {
      for (const [topic, defaults] of [
        ['old', ['--topic-defaults', 'retentionMs=-1']],
        ['new', []],
      ] as const) {
        const broker = await BrokerProcess.start({
          data: scratch.folder,
          flags: ['--feature-level', policy, ...defaults],
        })
        try {
          await waitUntil(() => Bun.file(`${scratch.folder}/topic-defaults`).size > 0)
          await broker.call('PUT', `/v1/topics/${topic}`)
          for (const name of new Set(['old', topic]))
            retentions.push((await (await fetch(`${broker.url}/v1/topics/${name}`)).json()).config.retentionMs.value)
        } finally {
          await broker.kill()
        }
      }
    } finally {
      scratch.remove()
    }
    expect(retentions).toEqual([-1, -1, ofNewTopic])
  },
)
