// Identifies the current boot of the host. If the boot id is unchanged, the page cache has survived any process
// restarts.

import { readFileSync } from 'node:fs'

/** Returns the kernel's boot id, or null if the platform does not provide one. */
export function readBootId(): string | null {
  try {
    return readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
  } catch {
    return null
  }
}
