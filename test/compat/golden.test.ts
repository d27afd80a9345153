// Checks that this build opens data folders written by a release and that all their contents are preserved.

import { $ } from 'bun'
import { test } from 'bun:test'
import { join } from 'node:path'
import { createScratchFolder } from '../support/broker-process.ts'
import { findFreePort } from '../support/free-port.ts'
import { CAN_SET_CLOCK, fakeClockEnvironment } from '../support/fake-time.ts'
import { testRequiring } from '../support/requirements.ts'
import { SHAPES, spawnBrokers, tarballPath } from './golden/brokers.ts'
import { expectContents, expectGroups, expectWorkContinues, type Manifest } from './golden/contents.ts'

const HOUR_MS = 3_600_000
const TWO_YEARS_MS = 2 * 365 * 24 * HOUR_MS

/** Opens the folders `ageMs` after they were written. If clocks cannot be set, it opens them at their real age. */
async function openAndCheck(size: string, end: string, ageMs: number): Promise<void> {
  const { folder, remove } = createScratchFolder('golden')
  await $`tar -C ${folder} --no-same-owner -xzf ${tarballPath('0bb7eb0c', size, end)}`
  const writtenAt = Bun.file(join(folder, 'manifest.json')).lastModified
  const environment = CAN_SET_CLOCK ? fakeClockEnvironment(writtenAt + ageMs) : {}
  const hasGroups = (CAN_SET_CLOCK ? ageMs : Date.now() - writtenAt) <= 24 * HOUR_MS
  const brokers = spawnBrokers(
    folder,
    Array.from({ length: size === 'one' ? 1 : 3 }, () => findFreePort()),
    environment,
  )
  try {
    const manifest = (await Bun.file(join(folder, 'manifest.json')).json()) as Manifest
    await Promise.all(brokers.map((broker) => broker.ready(60_000)))
    for (const broker of brokers) await expectContents(broker, manifest)
    if (hasGroups) await Promise.all(brokers.map(expectGroups))
    await expectWorkContinues(brokers.at(-1)!)
  } finally {
    await Promise.all(brokers.map((broker) => broker.kill()))
    remove()
  }
}

test.each(SHAPES)(
  'the broker opens data directories written by release 0bb7eb0c with all contents intact (brokers: %s, shutdown: %s)',
  (size, end) => openAndCheck(size, end, HOUR_MS),
)

testRequiring('faketime').each(['one', 'three'])(
  'opens the data folders of release 0bb7eb0c two years after they were written (brokers: %s)',
  (size) => openAndCheck(size, 'killed', TWO_YEARS_MS),
)
