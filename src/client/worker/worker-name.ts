// The default name under which a worker appears among the receivers of its queues.

import { limits } from '../../core/foundation/base/index.ts'

const { process } = globalThis as {
  process?: { pid?: number; getBuiltinModule?: (name: string) => { hostname?: () => string } | undefined }
}

/** Stands in for the process id in a runtime that has none. */
let randomId: string | undefined

/** Returns the host name and the process id, such as `web-1:4211`. */
export function defaultWorkerName(): string {
  const id = process?.pid ?? (randomId ??= Math.random().toString(36).slice(2, 8))
  return `${hostName()}:${id}`.replace(/[^!-~]/g, '_').slice(-limits.QUEUE_RECEIVER_NAME_CHARS_MAX)
}

function hostName(): string {
  try {
    return process?.getBuiltinModule?.('node:os')?.hostname?.() ?? 'worker'
  } catch {
    // The runtime denies access to system information.
    return 'worker'
  }
}
