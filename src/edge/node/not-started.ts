// Why a broker was not started, for its user, and whether a supervisor should try again: the exit code says that.

import { DiskError } from '../../core/ports/index.ts'
import { StartRefused } from '../../core/quorum/index.ts'
import { StorageRefusal } from '../../core/volume/index.ts'

/** As in sysexits.h: settings have to be changed before another start is worth trying, and supervisors can be told so. */
const EX_CONFIG = 78

/** Of a setting, or what it names: another start finds it no better. */
export const UNUSABLE = { mayPass: false }

/** The broker was not started. The message is meant for the user as it is. */
export class NotStarted extends Error {
  readonly exitCode: number

  constructor(message: string, { mayPass = true }: { readonly mayPass?: boolean } = {}) {
    super(message)
    this.exitCode = mayPass ? 1 : EX_CONFIG
  }
}

/** Turns refusals that are no bug, such as a damaged or locked folder, into `NotStarted`. */
export async function orNotStarted<T>(run: () => Promise<T>): Promise<T> {
  try {
    return await run()
  } catch (error) {
    if (error instanceof StartRefused || error instanceof StorageRefusal || error instanceof DiskError)
      throw new NotStarted(error.message)
    throw error
  }
}
