// A request or CLI call that the latest release accepted keeps its meaning: it gets the same status and fields, and
// stores the same records.

import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { releasedBinary } from '../support/released.ts'
import { LATEST_RELEASE } from '../support/releases.ts'
import { SKIPS_REPETITIONS } from '../support/repetitions.ts'
import { testRequiring } from '../support/requirements.ts'
import { readUnreleasedChanges } from './changelog.ts'
import { CORPUS } from './meaning/corpus.ts'
import { CORRECTIONS } from './meaning/corrections.ts'
import { findDifference, type Outcome, replay, type Target } from './meaning/replay.ts'

const CONCURRENT_CASES = 8

testRequiring('git history')(
  `the corpus means the same to release ${LATEST_RELEASE.version} and to this build`,
  async () => {
    const scratch = createScratchFolder('meaning')
    const targets: Target[] = []
    const differences: string[] = []
    let storingCount = 0
    try {
      for (const binary of [await releasedBinary(LATEST_RELEASE.commit), binaryPath()]) {
        const data = join(scratch.folder, String(targets.length))
        targets.push({ binary, broker: await BrokerProcess.start({ data, binary }) })
      }
      const pending = CORPUS.entries()
      const replayPending = async (): Promise<void> => {
        for (const [i, one] of pending) {
          const replayOn = (topic: string) => Promise.all(targets.map((target) => replay(one, topic, target)))
          const first = await replayOn(`t${i}`)
          // A queue reports no count if its partition does not respond in time, which happens on a busy machine.
          const [released, current] = JSON.stringify(first).includes('"waiting":null')
            ? await replayOn(`t${i}0000`)
            : first
          const difference = findDifference(released, current, (found) => {
            const line = `${one.name}: ${found}`
            const isCorrected = CORRECTIONS.some((correction) => correction.difference.test(line))
            if (isCorrected) differences.push(line)
            return isCorrected
          })
          if (difference !== null) differences.push(`${one.name}: ${difference}`)
          if (released.stored !== '') storingCount++
        }
      }
      await Promise.all(Array.from({ length: CONCURRENT_CASES }, replayPending))
    } finally {
      await Promise.all(targets.map(({ broker }) => broker.kill()))
      scratch.remove()
    }
    expect(differences.filter((line) => !CORRECTIONS.some(({ difference }) => difference.test(line))).sort()).toEqual(
      [],
    )
    // A sample of the corpus may lack the cases of a correction.
    if (!SKIPS_REPETITIONS)
      expect(CORRECTIONS.filter(({ difference }) => !differences.some((line) => difference.test(line)))).toEqual([])
    // Two versions also agree on a corpus that both reject.
    expect(storingCount).toBeGreaterThan(CORPUS.length / 3)
  },
  480_000,
)

test('every correction has an upgrade step in the changelog of the next version', async () => {
  const changes = await readUnreleasedChanges()
  expect(CORRECTIONS.filter(({ note }) => !changes.includes(note))).toEqual([])
})

test.each<[string, boolean, number, object, string]>([
  ['an added field', false, 200, { count: 1, detail: 'a', value: {}, more: 1 }, 'x'],
  ['other message text', false, 200, { count: 1, detail: 'b', value: {} }, 'x'],
  ['another status', true, 201, { count: 1, detail: 'a', value: {} }, 'x'],
  ['a changed field', true, 200, { count: 2, detail: 'a', value: {} }, 'x'],
  ['a removed message', true, 200, { count: 1, value: {} }, 'x'],
  ['a field added to a record value', true, 200, { count: 1, detail: 'a', value: { more: 1 } }, 'x'],
  ['other stored records', true, 200, { count: 1, detail: 'a', value: {} }, 'y'],
])('%s is a difference: %p', (_, isDifferent, status, body, stored) => {
  const lines = [{ count: 1, detail: 'a', value: {} }]
  const released: Outcome = { results: [{ status: 200, isAccepted: true, lines }], stored: 'x' }
  const current: Outcome = { results: [{ status, isAccepted: true, lines: [body] }], stored }
  expect(findDifference(released, current) !== null).toBe(isDifferent)
})
