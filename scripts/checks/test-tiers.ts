// Decides which test files each tier of `scripts/test` runs.

/** The tiers, from the smallest to the largest. Each tier includes the ones before it. */
const TIERS = ['quick', 'default', 'full'] as const
export type Tier = (typeof TIERS)[number]

/** The parts of a tier that can run separately. */
export const PARTS = ['static', 'unit', 'cluster', 'other', 'openapi'] as const
export type Part = (typeof PARTS)[number]

/** A file of unit tests is fast if it took at most this long. */
export const FAST_UNIT_FILE_MS_MAX = 2_000

/**
 * Returns true if `tier` runs a test file. `durationMs` is the file's entry in test/timings.json. A unit test without an
 * entry counts as fast, so that a new test runs until it is known to be slow.
 */
export function isInTier(tier: Tier, file: string, durationMs = 0): boolean {
  return TIERS.indexOf(findSmallestTier(file, durationMs)) <= TIERS.indexOf(tier)
}

function findSmallestTier(file: string, durationMs: number): Tier {
  if (file.endsWith('/smoke.test.ts')) return 'default'
  if (isSimulation(file) || needsExecutable(file)) return 'full'
  return durationMs <= FAST_UNIT_FILE_MS_MAX ? 'quick' : 'full'
}

export function isSimulation(file: string): boolean {
  return file.startsWith('test/sim/')
}

/** Returns true for the unit tests that use a simulated clock, disk and network. */
export function usesVirtualHost(file: string): boolean {
  return /^test\/(core|edge\/(wire|frontends\/(kafka|subscriptions)))\//.test(file)
}

export function needsExecutable(file: string): boolean {
  return /^test\/(client|compat|conformance|e2e)\//.test(file)
}

/**
 * Returns the test files for a path relative to the repository. A path in `test` selects the files under it. A path in
 * `src` selects those of the nearest folder that `test` mirrors.
 */
export function selectByPath(files: readonly string[], path: string): string[] {
  const under = (prefix: string): string[] => files.filter((file) => `${file}/`.startsWith(`${prefix}/`))
  const [root, ...folders] = path.split('/')
  if (root !== 'src') return under(path)
  for (let depth = folders.length; depth > 0; depth--) {
    const found = under(['test', ...folders.slice(0, depth)].join('/'))
    if (found.length > 0) return found
  }
  return []
}
