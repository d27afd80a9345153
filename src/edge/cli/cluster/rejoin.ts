// `naru rejoin --as-new`: renames a data directory that has lost acknowledged data. The broker must never again use
// that directory to vote or to serve requests. After `naru cluster replace`, the broker rejoins with an empty
// directory.

import { chownSync, existsSync, lstatSync, mkdirSync, readFileSync, realpathSync, renameSync, statSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import type { Command } from 'commander'
import { checkFolderAccess, inspectDataFolder, lockFolder, restoreFolderOwner } from '../../host/index.ts'
import { CommandError, print } from '../output.ts'

export function addRejoinCommand(program: Command): void {
  program
    .command('rejoin')
    .description('move an unusable data directory aside, so that the broker can rejoin with an empty one')
    .requiredOption('--data <folder>', 'data directory of a stopped broker')
    .requiredOption('--as-new', 'rejoin with an empty data directory; the old one is renamed, not deleted')
    .addHelpText('after', '\nExample:\n  naru rejoin --as-new --data three')
    .action(({ data }: { data: string }) => rejoin(data))
}

/**
 * Renames the data directory and creates an empty one at its path. The directory lock is held during the rename, so
 * that no broker can start on it. Nothing is deleted, because the operator may still need the data.
 */
async function rejoin(given: string): Promise<void> {
  const data = findDataFolder(given)
  const lock = lockFolder(data)
  if (lock.kind === 'held') throw new CommandError(`the data directory ${data} is in use by a broker (${lock.holder})`)
  if (lock.kind === 'link') throw new CommandError(`${lock.path} is a symbolic link: remove it`)
  const nodeId = readNodeId(data)
  const aside = unusedName(data)
  try {
    renameSync(data, aside)
  } catch (error) {
    restoreFolderOwner(data)
    const why = error instanceof Error ? error.message : String(error)
    throw new CommandError(`${data} cannot be renamed: ${why}. Move its contents elsewhere manually`)
  } finally {
    lock.release()
  }
  mkdirSync(data, { mode: 0o700 })
  // If root runs this command, the broker's user must still own the directory.
  const { uid, gid } = statSync(aside)
  if (process.geteuid?.() === 0) chownSync(data, uid, gid)
  restoreFolderOwner(aside)
  const id = nodeId ?? 'ID'
  await print(`${data} is now empty. Its previous contents are in ${aside}.

If this broker belongs to a cluster, start it with its usual --node-id and --seeds (or --join), and run:

  naru cluster replace ${id} --server http://HOST:PORT

The broker then copies its replicas from the other brokers.
`)
}

/** Returns the directory to rename. A link must stay, or the broker would go on to write to the link's own disk. */
function findDataFolder(given: string): string {
  if (!existsSync(given)) throw new CommandError(`the data directory ${given} does not exist`)
  const isIndirect = lstatSync(resolve(given)).isSymbolicLink() || ['.', '..'].includes(basename(given))
  const data = isIndirect ? realpathSync(given) : given
  const contents = inspectDataFolder(data)
  // The files of another user cannot be inspected.
  const error = contents.kind === 'broker' ? null : checkFolderAccess(data)
  if (error !== null) throw new CommandError(`cannot write to the data directory ${data}: ${error}`)
  if (contents.kind === 'foreign')
    throw new CommandError(`${contents.description}, so nothing was moved. Pass the broker's own --data`)
  return data
}

/** Reads the node ID from the data directory's identity file or its copy. Returns null if neither is readable. */
function readNodeId(data: string): number | null {
  for (const name of ['identity', 'identity.copy']) {
    try {
      const nodeId: unknown = JSON.parse(readFileSync(join(data, name), 'utf8').split('\n')[0]).nodeId
      if (typeof nodeId === 'number') return nodeId
    } catch {
      // Try the copy, which may still be intact.
    }
  }
  return null
}

/** Returns an unused path next to the data directory, so that the rename stays on one volume. */
function unusedName(data: string): string {
  const folder = data.replace(/[/\\]+$/, '')
  for (let i = 1; ; i++) {
    const name = `${folder}.aside-${i}`
    if (!existsSync(name)) return name
  }
}
