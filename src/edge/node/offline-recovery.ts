// Locks and opens the data folder of a stopped broker, and runs a quorum recovery on it.

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { type QuorumRecoveryReport, recoverQuorum } from '../../core/cluster/membership/index.ts'
import { isSegmentPath } from '../../core/storage/log/index.ts'
import { createEventLogger } from '../../core/foundation/ports/index.ts'
import { GroupCommit, JournaledDisk } from '../../core/storage/volume/index.ts'
import {
  systemClock,
  bunCodec,
  FileSystemDisk,
  createLogLineEventSink,
  cryptoRandom,
  inspectDataFolder,
  lockFolder,
  restoreFolderOwner,
} from '../host/index.ts'
import { MetricsRegistry } from '../metrics/index.ts'
import { ADDRESS_BOOK_FILES } from '../peer/index.ts'
import { StartupError, wrapStartupErrors } from './startup-error.ts'

/** Throws `StartupError` if the folder is in use or cannot be recovered. */
export async function recoverQuorumOffline(data: string, isDryRun: boolean): Promise<QuorumRecoveryReport> {
  const hasIdentity = ['identity', 'identity.copy'].some((name) => existsSync(join(data, name)))
  if (!hasIdentity || inspectDataFolder(data).kind !== 'broker')
    throw new StartupError(`${data} is not the data directory of a broker`)
  process.umask(0o077)
  const lock = lockFolder(data)
  if (lock.kind === 'held')
    throw new StartupError(`the data directory ${data} is in use by a broker (${lock.holder}): stop the broker first`)
  if (lock.kind === 'link') throw new StartupError(`${lock.path} is a symbolic link: remove it`)
  const log = createLogLineEventSink('text', (line) => void process.stderr.write(line), Date.now)
  const events = createEventLogger((level, event, fields) => {
    if (level !== 'info') log(level, event, fields)
  })
  const halt = (why: string, error: unknown): void => {
    events.error('halt', { why, error: String(error) })
    process.exit(70)
  }
  try {
    return await wrapStartupErrors(async () => {
      const dependencies = { codec: bunCodec, random: cryptoRandom, events }
      const disk = await JournaledDisk.open(new FileSystemDisk(data), dependencies, isSegmentPath)
      try {
        const commits = new GroupCommit(disk, systemClock, new MetricsRegistry(), halt)
        const context = { disk, codec: bunCodec, clock: systemClock, events, commits }
        return await recoverQuorum({ context, random: cryptoRandom, isDryRun, peerFiles: ADDRESS_BOOK_FILES })
      } finally {
        await disk.close()
      }
    })
  } finally {
    restoreFolderOwner(data)
    lock.release()
  }
}
