// Decides which test files each tier of `scripts/test` runs.

/** The tiers, from the smallest to the largest. Each tier includes the ones before it. */
const TIERS = ['quick', 'default', 'full'] as const
export type Tier = (typeof TIERS)[number]

/** The parts of a tier that can run separately. */
export const PARTS = ['static', 'unit', 'cluster', 'other', 'openapi'] as const
export type Part = (typeof PARTS)[number]

/** The default tier runs a simulation or a test of the executable only if its file took at most this long. */
export const DEFAULT_TIER_FILE_MS_MAX = 5_000

/**
 * Returns true if `tier` runs a test file. `durationMs` is the file's entry in test/timings.json. A file without an
 * entry is in the default tier, so that a new test runs until it is known to be slow.
 */
export function isInTier(tier: Tier, file: string, durationMs = 0): boolean {
  const smallest =
    !isSimulation(file) && !needsExecutable(file)
      ? 'quick'
      : durationMs <= DEFAULT_TIER_FILE_MS_MAX
        ? 'default'
        : 'full'
  return TIERS.indexOf(smallest) <= TIERS.indexOf(tier)
}

export function needsExecutable(file: string): boolean {
  return /^test\/(client|compat|conformance|e2e)\//.test(file)
}

function isSimulation(file: string): boolean {
  return file.startsWith('test/sim/')
}
