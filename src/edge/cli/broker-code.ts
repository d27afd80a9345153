// Loads the broker's code on demand, so that commands that only call the HTTP API start faster.

import type * as node from '../node/index.ts'
import { CommandError } from './output.ts'

type BrokerCode = Pick<typeof node, 'recoverQuorumOffline' | 'serve'>

/** Loads the broker's code and passes it to `use`. A `StartupError` is rethrown as a `CommandError`. */
export async function withLazyLoadedBrokerModule<T>(use: (code: BrokerCode) => Promise<T>): Promise<T> {
  const { recoverQuorumOffline, serve, StartupError } = await import('../node/index.ts')
  try {
    return await use({ recoverQuorumOffline, serve })
  } catch (error) {
    throw error instanceof StartupError ? new CommandError(error.message, error.exitCode) : error
  }
}
