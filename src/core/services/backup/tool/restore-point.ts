// Chooses the point that a restore uses. An interrupted restore must continue with the point that it began with, even
// if the location has gained newer points since.

import { type BackupCluster, BackupError, type BackupToolContext, UnfinishedRestoreError } from './context.ts'
import { pointsOf } from './history.ts'
import { RestoreRun } from './restore-run.ts'
import { openBackup, openPoint } from './verify.ts'

interface PreparedRestore {
  readonly run: RestoreRun
  readonly preview: Awaited<ReturnType<RestoreRun['prepare']>>
}

/** `point` is the id or the time that the user has chosen. */
export async function prepareRestore(
  context: BackupToolContext,
  cluster: BackupCluster,
  { point, keepExpired = false }: { readonly point?: string | number; readonly keepExpired?: boolean },
): Promise<PreparedRestore> {
  const newest = await openBackup(context)
  const prepare = async (wanted?: string | number): Promise<PreparedRestore> => {
    const run = new RestoreRun(context, cluster, await openPoint(context, newest, wanted), keepExpired)
    return { run, preview: await run.prepare(newest) }
  }
  try {
    return await prepare(point)
  } catch (error) {
    if (!(error instanceof UnfinishedRestoreError)) throw error
    const { pointId } = error
    const unfinished = `this cluster has an unfinished restore of point ${pointId}`
    if (!pointsOf(newest).some(({ id }) => id === pointId))
      throw new BackupError(
        `${unfinished}, which is not in ${context.files.location}. If the restore began from this location, a later ` +
          'backup has dropped that point. Pause the backups, and restore into a new cluster',
      )
    if (point !== undefined)
      throw new BackupError(`${unfinished}. Pass --point ${pointId} to continue it, or restore into a new cluster`)
    context.warn(`continuing the unfinished restore of point ${pointId}, although the location has a newer point`)
    return prepare(pointId)
  }
}
