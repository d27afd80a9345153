// Detects whether the previous broker process may have lost unsynced writes. Writes can be lost only if the process did
// not shut down cleanly and the host has rebooted since, because the page cache survives a process crash.
//
// While a cluster broker runs, the file `running` contains the host's boot id, which changes at each reboot.
//
// This matters only for topics with `flush: os`, which acknowledge unsynced writes, and only if another replica can
// take over.

import { isBugInjected } from '../../foundation/base/index.ts'
import { type Disk, DiskError } from '../../foundation/ports/index.ts'

const PATH = 'running'
const BYTES_MAX = 256

export class CleanShutdownMarker {
  readonly #disk: Disk
  readonly #bootId: string | null
  /** Whether all writes of the previous process have survived. */
  readonly wasClean: boolean

  /** `bootId` is null if the host does not provide one. */
  constructor(disk: Disk, bootId: string | null) {
    this.#disk = disk
    this.#bootId = bootId
    const isCounted = NARU_INJECT_BUGS && isBugInjected('count-unclean-clean')
    this.wasClean = isCounted || !disk.exists(PATH) || (bootId !== null && this.#stored() === bootId)
  }

  #stored(): string {
    const file = this.#disk.open(PATH, 'read')
    try {
      const bytes = new Uint8Array(Math.min(file.size(), BYTES_MAX))
      file.read(bytes, 0)
      return new TextDecoder().decode(bytes)
    } catch (error) {
      if (error instanceof DiskError) return ''
      throw error
    } finally {
      file.close()
    }
  }

  /**
   * Durably writes the marker file for this process. Call it before acknowledging any write, but only after the
   * controller has been informed whether the previous shutdown was clean. The call overwrites the previous marker, so
   * an earlier call followed by a crash would lose that information.
   */
  async begin(): Promise<void> {
    const file = this.#disk.open(PATH, 'create')
    try {
      file.truncate(0)
      file.write(new TextEncoder().encode(this.#bootId ?? ''), 0)
      await this.#disk.sync([file])
      await this.#disk.syncFolder('')
    } finally {
      file.close()
    }
  }

  /** Removes the marker file. Call it after all files are synced and closed. */
  async end(): Promise<void> {
    this.#disk.remove(PATH)
    await this.#disk.syncFolder('')
  }
}
