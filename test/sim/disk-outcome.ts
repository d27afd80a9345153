// Policies for unsynced disk operations in a power loss: all are lost, all survive, or the seed decides for each.

import type { SimRandom } from './random.ts'

export type UnsyncedWriteOutcome = 'lost' | 'kept' | 'torn'

/** Decides the effect of a power loss on each unsynced operation. */
export interface PowerLossPolicy {
  write(): UnsyncedWriteOutcome
  /** Decides whether a lost write still extends the file, and whether the extension contains zeros or stale bytes. */
  growth(): 'none' | 'zeros' | 'stale'
  truncate(): Exclude<UnsyncedWriteOutcome, 'torn'>
  name(): Exclude<UnsyncedWriteOutcome, 'torn'>
  /** Decides whether one sector of a torn write survives. */
  sector(): Exclude<UnsyncedWriteOutcome, 'torn'>
}

export const loseAllUnsynced: PowerLossPolicy = {
  write: () => 'lost',
  growth: () => 'none',
  truncate: () => 'lost',
  name: () => 'lost',
  sector: () => 'lost',
}

export const keepAllUnsynced: PowerLossPolicy = {
  write: () => 'kept',
  growth: () => 'none',
  truncate: () => 'kept',
  name: () => 'kept',
  sector: () => 'kept',
}

export function randomPowerLossPolicy(random: SimRandom): PowerLossPolicy {
  const coin = () => (random.chance(0.5) ? ('kept' as const) : ('lost' as const))
  return {
    write: () => random.pick(['lost', 'kept', 'torn'] as const),
    growth: () => random.pick(['none', 'zeros', 'stale'] as const),
    truncate: coin,
    name: coin,
    sector: coin,
  }
}
