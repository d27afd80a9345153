// The error for a failed broker start. Its exit code indicates whether a supervisor should retry.

import { DiskError } from '../../core/foundation/ports/index.ts'
import { StartupRefusedError } from '../../core/cluster/raft-store/index.ts'
import { StorageRefusal } from '../../core/storage/volume/index.ts'

/** The exit code for a configuration error, from sysexits.h. Supervisors can be configured not to restart after it. */
const EX_CONFIG = 78

/**
 * Options for a `StartupError` that a retry cannot fix. Use them if a setting is invalid or refers to an invalid
 * resource.
 */
export const NON_RETRYABLE_STARTUP_ERROR_OPTIONS = { mayPass: false }

/** Thrown if the broker cannot start. The message is shown to the user unchanged. */
export class StartupError extends Error {
  readonly exitCode: number

  constructor(message: string, { mayPass = true }: { readonly mayPass?: boolean } = {}) {
    super(message)
    this.exitCode = mayPass ? 1 : EX_CONFIG
  }
}

/** Calls `run` and converts expected failures, such as a corrupt data directory or a disk error, to `StartupError`. */
export async function wrapStartupErrors<T>(run: () => Promise<T>): Promise<T> {
  try {
    return await run()
  } catch (error) {
    if (error instanceof StartupRefusedError || error instanceof StorageRefusal || error instanceof DiskError)
      throw new StartupError(error.message)
    throw error
  }
}
