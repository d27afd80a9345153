// Loads the broker's code on demand, so that commands that only call the HTTP API start faster.

import { CommandError } from './output.ts'

type BrokerCode = typeof import('../node/index.ts')

/** Loads the broker's code and passes it to `use`. A `StartupError` is rethrown as a `CommandError`. */
export async function withBrokerCode<T>(use: (code: BrokerCode) => Promise<T>): Promise<T> {
  const code = await import('../node/index.ts')
  try {
    return await use(code)
  } catch (error) {
    throw error instanceof code.StartupError ? new CommandError(error.message, error.exitCode) : error
  }
}
