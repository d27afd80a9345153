// What a start finds in the folder of a replica, and whether the replica may take part with it. Everything that it once acknowledged must
// be there; otherwise the start is refused, and the reason says what the operator can do.

import type { Log } from '../log/index.ts'
import { UNUSABLE_FOLDER_ADVICE } from '../volume/index.ts'
import type { RaftSnapshots } from './raft-snapshots.ts'
import type { VoteFile } from './vote-file.ts'

/** The index of the first entry of a log without a snapshot. */
export const FIRST_INDEX = 1

/** Why a broker must not start on this data folder, in words that say what the operator can do. The edge prints them and exits. */
export class StartRefused extends Error {}

/** A vote must be there unless the folder is fresh, for a replica without one could vote a second time in the same term. */
export async function openVote(voteFile: VoteFile, log: Log, isFresh: boolean, forms: boolean): Promise<void> {
  const found = await voteFile.read()
  switch (found.kind) {
    case 'found':
      if (found.state.replica !== voteFile.replica)
        throw refused(
          `the vote file in ${log.folder} belongs to replica ${found.state.replica}, but this broker is ${voteFile.replica}`,
        )
      // A folder that joined a cluster and has heard nothing of it yet must not form one of its own.
      if (isFresh && forms && found.state.vote.term !== 1)
        throw new StartRefused(
          'this data directory belongs to a cluster: pass the address of one of its brokers with --seeds or --join',
        )
      return
    case 'absent':
      if (isFresh) return voteFile.create({ term: forms ? 1 : 0, votedFor: null })
      if (log.startOffset === 0)
        throw new StartRefused(
          `the metadata in ${log.folder} was written by an unsupported pre-release build: start with an empty data directory`,
        )
      throw refused(`the vote file in ${log.folder} is missing`)
    case 'damaged':
      throw refused(`the vote file in ${log.folder} is corrupt in both of its copies`)
  }
}

/**
 * Makes the log continue its newest snapshot, or begin at 1 where there is none. It does not yet when a crash came between the installation
 * of a snapshot and the reset of the log.
 */
export async function beginLog(log: Log, snapshots: RaftSnapshots, folder: string): Promise<void> {
  const head = snapshots.newest
  if (head === null) {
    if (log.endOffset === 0) return log.resetTo(FIRST_INDEX)
    if (log.startOffset <= FIRST_INDEX) return
    throw refused(`no snapshot in ${folder} can be read, and the log entries that it replaced have been deleted`)
  }
  if (log.startOffset > head.index + 1)
    throw refused(
      `the newest snapshot in ${folder} cannot be read, and the log entries that it replaced have been deleted`,
    )
  const goesOn =
    log.startOffset === head.index + 1 || (log.endOffset > head.index && log.epochAt(head.index) === head.term)
  if (!goesOn) await log.resetTo(head.index + 1)
}

export function refused(why: string): StartRefused {
  return new StartRefused(`${why}; ${UNUSABLE_FOLDER_ADVICE}`)
}
