// Writes the golden folders of a release. Run it once for each release and commit the result.
//
//   bun test/compat/golden/make.ts VERSION

import { $ } from 'bun'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { releasedBinary } from '../../support/released.ts'
import { LATER_RELEASES } from '../../support/releases.ts'
import { writeBackupHistory } from './backup-history.ts'
import { SHAPES, spawnBrokers, tarballPath } from './brokers.ts'
import { writeContents } from './contents.ts'

/**
 * The broker ports. They are stored in the data folders and dialled first after a restart, so they must be outside the
 * ephemeral port range.
 */
const PORTS = [7461, 7462, 7463]

const release = LATER_RELEASES.find(({ version }) => version === process.argv.at(2))
if (release === undefined) throw new Error('pass a version that is listed in test/support/releases.ts')
const binary = await releasedBinary(release.commit)
process.env['NARU_BINARY'] = binary

for (const [size, end] of SHAPES) {
  const { folder, remove } = createScratchFolder('golden')
  mkdirSync(join(folder, 'archive'))
  writeFileSync(join(folder, 'secret'), 'the secret of a golden test cluster\n', { mode: 0o600 })
  const environment = release.featureLevel >= 8 ? { NARU_QUEUE_STATE_BYTES_MAX: '1' } : {}
  const brokers = spawnBrokers(folder, size === 'one' ? PORTS.slice(0, 1) : PORTS, environment)
  try {
    await Promise.all(brokers.map((broker) => broker.ready(60_000)))
    await pollUntilTrue(Date.now() + 60_000, async () => {
      const { voters } = await brokers[0].call<{ voters: number[] }>('GET', '/v1/cluster')
      return voters.length === brokers.length
    })
    const hasBackup = release.featureLevel >= 6 && size === 'one' && end === 'stopped'
    if (hasBackup && release.featureLevel >= 10)
      await writeBackupHistory(brokers[0], join(folder, 'backup'), release.featureLevel)
    await Bun.write(join(folder, 'manifest.json'), JSON.stringify(await writeContents(brokers, release.featureLevel)))
    if (hasBackup) await $`${binary} backup create ${join(folder, 'backup')} --server ${brokers[0].url}`.quiet()
    await Promise.all(brokers.map((broker) => (end === 'stopped' ? broker.stop() : broker.kill())))
    await $`tar -C ${folder} --owner=0 --group=0 -cSf - . | gzip -9n > ${tarballPath(release, size, end)}`
  } finally {
    await Promise.all(brokers.map((broker) => broker.kill()))
    remove()
  }
}
