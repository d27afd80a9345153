// Checks a Raft replica's folder at startup. The replica must still have everything that it acknowledged. Otherwise the
// start fails with advice for the operator.

import type { Log } from '../../storage/log/index.ts'
import { UNUSABLE_FOLDER_ADVICE } from '../../storage/volume/index.ts'
import type { RaftSnapshots } from './raft-snapshots.ts'
import type { VoteFile } from './vote-file.ts'

/** The index of the first entry of a log without a snapshot. */
export const FIRST_RAFT_INDEX = 1

/**
 * Thrown if a broker must not start on its data folder. The message includes the remedy, and the CLI prints it and
 * exits.
 */
export class StartupRefusedError extends Error {}

/**
 * Loads the vote file, or creates it if the data folder is new. An existing folder must contain a vote file. Otherwise
 * the replica could vote twice in a term.
 */
export async function openVoteFile(voteFile: VoteFile, log: Log, isFresh: boolean, forms: boolean): Promise<void> {
  const found = await voteFile.read()
  switch (found.kind) {
    case 'found':
      if (found.state.replica !== voteFile.replica)
        throw unusableFolderError(
          `the vote file in ${log.folder} belongs to replica ${found.state.replica}, but this broker is ${voteFile.replica}`,
        )
      // A broker that has joined a cluster but has not received any entries yet must not form a new cluster.
      if (isFresh && forms && found.state.vote.term !== 1)
        throw new StartupRefusedError(
          'this data directory belongs to a cluster: pass the address of one of its brokers with --seeds or --join',
        )
      return
    case 'absent':
      if (isFresh) return voteFile.create({ term: forms ? 1 : 0, votedFor: null })
      if (log.startOffset === 0)
        throw new StartupRefusedError(
          `the metadata in ${log.folder} was written by an unsupported pre-release build: start with an empty data directory`,
        )
      throw unusableFolderError(`the vote file in ${log.folder} is missing`)
    case 'damaged':
      throw unusableFolderError(`the vote file in ${log.folder} is corrupt in both of its copies`)
  }
}

/**
 * Aligns the log with the newest snapshot, so that the log continues where the snapshot ends. Without a snapshot, the
 * log starts at index 1. This is needed if the broker crashed after installing a snapshot but before resetting the log.
 */
export async function alignLogWithSnapshot(log: Log, snapshots: RaftSnapshots, folder: string): Promise<void> {
  const head = snapshots.newest
  if (head === null) {
    if (log.endOffset === 0) return log.resetTo(FIRST_RAFT_INDEX)
    if (log.startOffset <= FIRST_RAFT_INDEX) return
    throw unusableFolderError(
      `no snapshot in ${folder} can be read, and the log entries that it replaced have been deleted`,
    )
  }
  if (log.startOffset > head.index + 1)
    throw unusableFolderError(
      `the newest snapshot in ${folder} cannot be read, and the log entries that it replaced have been deleted`,
    )
  const continuesSnapshot =
    log.startOffset === head.index + 1 || (log.endOffset > head.index && log.epochAt(head.index) === head.term)
  if (!continuesSnapshot) await log.resetTo(head.index + 1)
}

export function unusableFolderError(why: string): StartupRefusedError {
  return new StartupRefusedError(`${why}; ${UNUSABLE_FOLDER_ADVICE}`)
}
