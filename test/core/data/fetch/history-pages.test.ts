// Pages backwards through the matches of a filter.

import { expect, spyOn, test } from 'bun:test'
import { FetchSession } from '../../../../src/core/data/fetch/index.ts'
import { startHealthyCluster } from '../../../sim/cluster/healthy-cluster.ts'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { withLimits } from '../../../sim/small-limits.ts'
import { BrokerRig } from '../../../support/broker-rig.ts'
import { type PageRequest, readHistoryPage } from '../../../support/history-pages.ts'

const keys = new Set(['room'])

function readPage(rig: BrokerRig, count: number, before: PageRequest['before']) {
  const page = rig.run(readHistoryPage(rig.broker, { topic: 't', keys, count, before }))
  if (typeof page === 'string') throw new Error(page)
  return page
}

/** Writes batches to random partitions at different times, and returns the matching values in order. */
function fill(rig: BrokerRig, random: SimRandom, batches: number, share: number): number[] {
  const matches: number[] = []
  for (let batch = 0; batch < batches; batch++) {
    const records = Array.from({ length: random.int(1, 20) }, () =>
      random.chance(share)
        ? { key: 'room', value: `${matches.push(matches.length) - 1}` }
        : { key: 'other', value: 'x' },
    )
    rig.produce('t', records, { partition: random.int(0, 2) })
    rig.pass(2)
  }
  return matches
}

test.each([1, 500, 3_000, Infinity])(
  'pages join to the matches in order if a search may scan %d bytes',
  (LAST_MATCHES_SCAN_BYTES_MAX) =>
    withLimits({ LAST_MATCHES_SCAN_BYTES_MAX }, () => {
      let wasTruncated = false
      for (let seed = 1; seed <= 8; seed++) {
        const [rig, random] = [new BrokerRig().start().create('t', 4), new SimRandom(seed, 'pages')]
        const matches = fill(rig, random, 60, random.pick([0.02, 0.2, 1]))
        const paged: number[] = []
        for (let before: PageRequest['before'] | null; before !== null;) {
          const count = random.pick([1, 5, 50])
          const page = readPage(rig, count, before)
          expect(page.before).not.toEqual(before)
          if (!page.isTruncated) expect(page.records).toHaveLength(Math.min(count, matches.length - paged.length))
          paged.unshift(...page.records.map(({ value }) => Number(value)).sort((a, b) => a - b))
          wasTruncated ||= page.isTruncated
          before = page.before
          rig.produce('t', [{ key: 'room', value: '-1' }])
        }
        expect(paged).toEqual(matches)
      }
      expect(wasTruncated).toBe(LAST_MATCHES_SCAN_BYTES_MAX < Infinity)
    }),
)

test('the hundredth page reads about as many bytes as the first', () => {
  const rig = new BrokerRig().start().create('t', 4)
  for (let round = 0; round < 1_200; round++) {
    for (const partition of [0, 1, 2])
      rig.produce(
        't',
        Array.from({ length: 10 }, (_, n) => ({ key: partition + n === 0 ? 'room' : 'other', value: 'x'.repeat(100) })),
        { partition },
      )
    rig.pass(2)
  }
  using reads = spyOn(FetchSession.prototype, 'next')
  let before: PageRequest['before']
  const costs = Array.from({ length: 100 }, () => {
    reads.mockClear()
    before = readPage(rig, 10, before).before!
    const results = rig.run(
      Promise.all(reads.mock.results.map(async ({ value }) => value as ReturnType<FetchSession['next']>)),
    )
    return results.reduce((sum, read) => sum + (read?.bytes.length ?? 0), 0)
  })
  expect(costs[99]).toBeWithin(1, 2 * costs[0])
})

test('a trim ends the history, and a recreated topic rejects its cursor', () => {
  const rig = new BrokerRig().start().create('t')
  rig.produce(
    't',
    Array.from({ length: 9 }, () => ({ key: 'room', value: 'x' })),
  )
  const before = readPage(rig, 4, undefined).before!
  expect(before).toMatchObject([{ offset: 5, epoch: expect.any(Number) }])
  rig.run(rig.broker.trim('t', 0, 7))
  expect(readPage(rig, 4, before)).toMatchObject({ records: [], before: null })
  rig.submit({ kind: 'delete-topic', name: 't' })
  expect(() => readPage(rig.create('t'), 4, before)).toThrow('topic-recreated')
})

test('fails instead of leaving out a partition that has no leader', () => {
  const cluster = startHealthyCluster()
  const broker = cluster.brokers[0].life!.broker!
  cluster.finish(broker.submit({ kind: 'create-topic', name: 't', partitions: 3, replicationFactor: 1 }))
  cluster.pass(1_000)
  cluster.brokers[2].end(loseAllUnsynced)
  const before = [{ topicId: null, partition: 0, offset: 0, epoch: null }]
  expect(cluster.finish(readHistoryPage(broker, { topic: 't', keys, count: 1, before }))).toBe('not-leader')
  expect(cluster.finish(readHistoryPage(broker, { topic: 'missing', keys, count: 1 }))).toBe('unknown-topic')
})
