// Writes the golden folders of a release. Run it once for each release and commit the result.
//
//   NARU_BINARY=path/to/released/naru bun test/compat/golden/make.ts RELEASE

import { $ } from 'bun'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { SHAPES, spawnBrokers, tarballPath } from './brokers.ts'
import { writeContents } from './contents.ts'

/**
 * The broker ports. They are stored in the data folders and dialled first after a restart, so they must be outside the
 * ephemeral port range.
 */
const PORTS = [7461, 7462, 7463]

const release = process.argv.at(2)
if (release === undefined || process.env['NARU_BINARY'] === undefined) {
  throw new Error('usage: NARU_BINARY=path bun test/compat/golden/make.ts RELEASE')
}

for (const [size, end] of SHAPES) {
  const { folder, remove } = createScratchFolder('golden')
  mkdirSync(join(folder, 'archive'))
  writeFileSync(join(folder, 'secret'), 'the secret of a golden test cluster\n', { mode: 0o600 })
  const brokers = spawnBrokers(folder, size === 'one' ? PORTS.slice(0, 1) : PORTS)
  try {
    await Promise.all(brokers.map((broker) => broker.ready(60_000)))
    await pollUntilTrue(Date.now() + 60_000, async () => {
      const { voters } = await brokers[0].call<{ voters: number[] }>('GET', '/v1/cluster')
      return voters.length === brokers.length
    })
    await Bun.write(join(folder, 'manifest.json'), JSON.stringify(await writeContents(brokers[0])))
    await Promise.all(brokers.map((broker) => (end === 'stopped' ? broker.stop() : broker.kill())))
    await $`tar -C ${folder} --owner=0 --group=0 -cSf - . | gzip -9n > ${tarballPath(release, size, end)}`
  } finally {
    await Promise.all(brokers.map((broker) => broker.kill()))
    remove()
  }
}
